//! `pg_cancel_backend` and `pg_terminate_backend`, which stop another session, and `pg_reload_conf`, which reloads the server's
//! configuration.

use super::FunctionContext;
use super::sequence::wait;
use crate::{Stop, is_superuser, stop_anywhere};
use arrow::array::BooleanArray;
use datafusion::logical_expr::Volatility;
use futures::FutureExt;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::PredefinedRole;
use quiver_functions::Function;
use std::sync::Arc;

/// The oid of pg_reload_conf in pg_proc.
const PG_RELOAD_CONF: u32 = 2_621;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    vec![
        signal(context, "pg_cancel_backend", Stop::Cancel),
        signal(context, "pg_terminate_backend", Stop::Terminate),
        reload_conf(context),
    ]
}

/// `pg_reload_conf`, which has the same effect as `kill -HUP`.
fn reload_conf(context: &Arc<FunctionContext>) -> Function {
    let context = context.clone();
    Function::new("pg_reload_conf", Volatility::Volatile, SqlType::Bool, move |args| {
        context.require_grant(PG_RELOAD_CONF, "pg_reload_conf")?;
        // SAFETY: a signal to this process, which listens for it.
        let is_sent = unsafe { libc::kill(libc::getpid(), libc::SIGHUP) } == 0;
        Ok(Arc::new(BooleanArray::from(vec![is_sent; args.rows()])))
    })
}

fn signal(context: &Arc<FunctionContext>, name: &str, stop: Stop) -> Function {
    let context = context.clone();
    Function::new(name, Volatility::Volatile, SqlType::Bool, move |args| {
        let pids = args.int8(0)?;
        let sent = pids.iter().map(|pid| pid.map(|pid| send(&context, pid, stop)).transpose());
        Ok(Arc::new(sent.collect::<Result<BooleanArray>>()?))
    })
}

/// Signals a session and returns whether it exists. Fails with 42501 if the current role may not signal it.
fn send(context: &FunctionContext, pid: i64, stop: Stop) -> Result<bool> {
    let backends = context.session.backends.upgrade();
    let found = i32::try_from(pid).ok().and_then(|pid| backends?.find(pid));
    let Some(other) = found else {
        context.session.warn(format!("PID {pid} is not a PostgreSQL backend process"));
        return Ok(false);
    };
    let access = context.access();
    let is_of_superuser = is_superuser(access.catalog(), other.role);
    // With open access a session may also signal those of its login role after SET ROLE, as in the releases without privileges.
    let is_own = access.has_privileges_of(other.role)
        || (access.database().open_access && other.role == context.session.role);
    let may_signal = is_own || access.has_privileges_of(PredefinedRole::SIGNAL_BACKEND);
    if !access.is_superuser() && (is_of_superuser || !may_signal) {
        let (what, doing) = match stop {
            Stop::Cancel => ("cancel query", "query is being canceled"),
            Stop::Terminate | Stop::TransactionTimeout => {
                ("terminate process", "process is being terminated")
            }
        };
        let detail = match is_of_superuser {
            true => "Only roles with the SUPERUSER attribute may signal roles with the SUPERUSER attribute."
                .into(),
            false => format!(
                "Only roles with privileges of the role whose {doing} or with privileges of the \"pg_signal_backend\" role may do so."
            ),
        };
        let message = format!("permission denied to {what}");
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_detail(detail));
    }
    wait(stop_anywhere(context.cluster(), &other, stop).map(Ok))?;
    Ok(true)
}
