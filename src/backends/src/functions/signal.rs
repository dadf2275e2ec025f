//! pg_cancel_backend and pg_terminate_backend: one session stops another. pg_reload_conf: the server reads its configuration again.

use super::FunctionContext;
use super::sequence::wait;
use crate::{Stop, stop_anywhere};
use arrow::array::BooleanArray;
use datafusion::logical_expr::Volatility;
use futures::FutureExt;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::Function;
use std::sync::Arc;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    vec![
        signal(context, "pg_cancel_backend", Stop::Cancel),
        signal(context, "pg_terminate_backend", Stop::Terminate),
        reload_conf(context),
    ]
}

/// pg_reload_conf: as `kill -HUP` does.
fn reload_conf(context: &Arc<FunctionContext>) -> Function {
    let context = context.clone();
    Function::new("pg_reload_conf", Volatility::Volatile, SqlType::Bool, move |args| {
        if !context.settings.is_on("is_superuser") {
            let message = "permission denied for function pg_reload_conf";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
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

/// Whether there is such a session; 42501 if it is somebody else's.
fn send(context: &FunctionContext, pid: i64, stop: Stop) -> Result<bool> {
    let backends = context.session.backends.upgrade();
    let found = i32::try_from(pid).ok().and_then(|pid| backends?.find(pid));
    let Some(other) = found else {
        context.session.warn(format!("PID {pid} is not a PostgreSQL backend process"));
        return Ok(false);
    };
    if other.role != context.session.role && !context.settings.is_on("is_superuser") {
        let (what, doing) = match stop {
            Stop::Cancel => ("cancel query", "query is being canceled"),
            Stop::Terminate | Stop::TransactionTimeout => {
                ("terminate process", "process is being terminated")
            }
        };
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to {what}"))
            .with_detail(format!("Only roles with privileges of the role whose {doing} may do so.")));
    }
    wait(stop_anywhere(&context.cluster, &other, stop).map(Ok))?;
    Ok(true)
}
