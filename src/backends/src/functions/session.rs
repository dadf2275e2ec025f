//! Functions that report on the session and the server, such as `version()`, `current_setting()` and `pg_backend_pid()`.

use super::sequence::wait;
use crate::{SessionInfo, set_role};
use arrow::array::{
    Array, ArrayRef, BooleanArray, Int32Array, Int64Array, ListBuilder, StringArray, StringBuilder,
};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Access, Database, Privileges, Securable, TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME};
use quiver_cluster::Cluster;
use quiver_functions::{Args, Function};
use quiver_settings::{SetScope, Settings};
use quiver_types::CastStyle;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The session state that functions can read.
#[derive(Debug)]
pub struct FunctionContext {
    /// The replica. A query or data node has none.
    pub cluster: Option<Arc<Cluster>>,
    /// The calling session.
    pub session: Arc<SessionInfo>,
    /// The session's settings.
    pub settings: Settings,
    /// The session's database, including the DDL of the current transaction.
    pub database: Arc<Database>,
    /// The schemas in which unqualified names are looked up.
    pub search_path: Vec<String>,
    /// The session's text formats for values.
    pub style: Arc<CastStyle>,
}

/// The cancellation flag of the statement that calls a function. It is fetched when the function runs, because a prepared
/// statement is bound during one statement and executed during another.
pub(super) struct Cancel(Arc<AtomicBool>);

impl Cancel {
    /// Returns the flag of the statement that the session is running now.
    pub(super) fn of(session: &SessionInfo) -> Cancel {
        Cancel(session.interrupt.flag())
    }

    fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) {
            return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
        }
        Ok(())
    }

    /// Waits until the statement is cancelled, and returns the error.
    pub(super) async fn happens(&self) -> Error {
        loop {
            if let Err(error) = self.check() {
                return error;
            }
            tokio::time::sleep(CANCEL_STEP).await;
        }
    }
}

/// How often a waiting function checks for cancellation.
const CANCEL_STEP: Duration = Duration::from_millis(20);

impl FunctionContext {
    /// The replica. A query or data node binds only index expressions, whose immutable functions never ask for it.
    pub fn cluster(&self) -> &Arc<Cluster> {
        self.cluster.as_ref().expect("only a replica runs functions that are not immutable")
    }

    /// Fails unless the current role is a superuser or has been granted the function with this oid, which PUBLIC may not call at first.
    pub(super) fn require_grant(&self, oid: u32, name: &str) -> Result<()> {
        let access = self.access();
        let granted = access.database().acls.get(&Securable::Function(oid));
        let mut items = granted.iter().flat_map(|acl| &acl.items);
        let is_granted = items
            .any(|it| it.privileges.contains(Privileges::EXECUTE) && access.has_privileges_of(it.grantee));
        if access.is_superuser() || is_granted {
            return Ok(());
        }
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for function {name}")))
    }

    /// The privileges of the current role. A cached plan outlives SET ROLE and REVOKE, so a function asks for them when it runs.
    pub(super) fn access(&self) -> Access {
        self.settings.access().unwrap_or_else(|| {
            let catalog = self.cluster().catalog();
            Access::new(catalog.clone(), self.database.clone(), self.settings.current_role(&catalog))
        })
    }

    /// The existing schemas that the setting `search_path` lists, each once. The temporary schema need not exist if it comes first,
    /// because the next new object creates it.
    fn schemas(&self) -> Vec<String> {
        let mut schemas: Vec<String> = Vec::new();
        for listed in self.search_path.iter().filter(|name| *name != TEMPORARY_SCHEMA_NAME) {
            let is_temporary = listed == TEMPORARY_ALIAS;
            let name = if is_temporary { TEMPORARY_SCHEMA_NAME } else { listed.as_str() };
            let exists = self.database.schema_named(listed).is_some() || (is_temporary && schemas.is_empty());
            if exists && !schemas.iter().any(|it| it == name) {
                schemas.push(name.to_owned());
            }
        }
        schemas
    }
}

/// An array with `text` in every row.
pub(super) fn constant(args: &Args<'_>, text: &str) -> ArrayRef {
    Arc::new(StringArray::from(vec![text; args.rows()]))
}

fn fixed(name: &str, ty: SqlType, text: String) -> Function {
    Function::new(name, Volatility::Stable, ty, move |args| Ok(constant(args, &text)))
}

/// A function that returns a role's name. It reads the name when it runs, because a prepared statement outlives SET ROLE.
fn user(name: &str, context: &FunctionContext, of: fn(&Settings) -> String) -> Function {
    let settings = context.settings.clone();
    Function::new(name, Volatility::Stable, SqlType::Name, move |args| Ok(constant(args, &of(&settings))))
}

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let session = &context.session;
    let pid = session.pid;
    let follows = context.settings.is_on("in_hot_standby");
    let mut list = vec![
        fixed("version", SqlType::Text, version()),
        fixed("current_database", SqlType::Name, session.database.clone()),
        fixed("current_catalog", SqlType::Name, session.database.clone()),
        Function::new("pg_backend_pid", Volatility::Stable, SqlType::Int4, move |args| {
            Ok(Arc::new(Int32Array::from(vec![pid; args.rows()])))
        }),
        current_schema(context),
        current_schemas(context),
        current_setting(context, Volatility::Volatile),
        set_config(context),
        sleep(context),
        Function::new("pg_typeof", Volatility::Stable, SqlType::Regtype, |args| {
            let oid = match args.ty(0) {
                SqlType::Unknown => 705,
                ty => quiver_types::oids::told_oid(ty),
            };
            Ok(Arc::new(Int64Array::from(vec![i64::from(oid); args.rows()])))
        }),
        transaction_id(context, "txid_current"),
        transaction_id(context, "pg_current_xact_id"),
        Function::new("pg_is_in_recovery", Volatility::Stable, SqlType::Bool, move |args| {
            Ok(Arc::new(BooleanArray::from(vec![follows; args.rows()])))
        }),
        Function::new("gen_random_uuid", Volatility::Volatile, SqlType::Uuid, |args| {
            random_uuids(args.rows())
        }),
    ];
    let own = session.clone();
    list.push(Function::new("current_query", Volatility::Volatile, SqlType::Text, move |args| {
        Ok(constant(args, &own.current_query()))
    }));
    // Statistics are shared at once and always read afresh, so there is nothing to flush and no snapshot to discard.
    for name in ["pg_stat_clear_snapshot", "pg_stat_force_next_flush"] {
        list.push(Function::new(name, Volatility::Volatile, SqlType::Void, |args| Ok(constant(args, ""))));
    }
    list.extend(address_and_port(["inet_client_addr", "inet_client_port"], session.client));
    list.extend(address_and_port(["inet_server_addr", "inet_server_port"], session.server));
    for name in ["current_user", "user", "current_role"] {
        list.push(user(name, context, Settings::current_user));
    }
    list.push(user("session_user", context, Settings::session_user));
    list.push(quiver_functions::array_of_nothing());
    list
}

/// The two functions that describe one end of the connection.
fn address_and_port([address, port]: [&str; 2], end: Option<SocketAddr>) -> [Function; 2] {
    [
        Function::new(address, Volatility::Stable, SqlType::Inet, move |args| {
            let address = end.map(|end| end.ip().to_string());
            let texts: ArrayRef = Arc::new(StringArray::from(vec![address; args.rows()]));
            quiver_types::from_text(&texts, &SqlType::Inet, &CastStyle::utc())
        }),
        Function::new(port, Volatility::Stable, SqlType::Int4, move |args| {
            Ok(Arc::new(Int32Array::from(vec![end.map(|end| i32::from(end.port())); args.rows()])))
        }),
    ]
}

/// txid_current() and pg_current_xact_id().
fn transaction_id(context: &Arc<FunctionContext>, name: &'static str) -> Function {
    let context = context.clone();
    Function::new(name, Volatility::Stable, SqlType::Int8, move |args| {
        let transaction = context.session.transaction();
        let id = transaction.id_if_assigned().map_or_else(|| wait(transaction.id()), Ok)?;
        Ok(Arc::new(Int64Array::from(vec![id; args.rows()])))
    })
}

/// Random version 4 uuids.
pub(crate) fn random_uuids(rows: usize) -> Result<ArrayRef> {
    let values = (0..rows).map(|_| uuid::Uuid::new_v4().into_bytes());
    Ok(Arc::new(arrow::array::FixedSizeBinaryArray::try_from_iter(values).or_else(|error| match rows {
        0 => Ok(arrow::array::FixedSizeBinaryArray::new_null(16, 0)),
        _ => Err(error),
    })?))
}

fn version() -> String {
    format!("PostgreSQL 16.14 (Quiver {}) on {}", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH)
}

fn current_schema(context: &Arc<FunctionContext>) -> Function {
    let first = context.schemas().into_iter().next();
    Function::new("current_schema", Volatility::Stable, SqlType::Name, move |args| {
        Ok(Arc::new(StringArray::from(vec![first.as_deref(); args.rows()])))
    })
}

fn current_schemas(context: &Arc<FunctionContext>) -> Function {
    let schemas = context.schemas();
    let unlisted: Vec<&str> = [TEMPORARY_SCHEMA_NAME, "pg_catalog"]
        .into_iter()
        .filter(|name| *name != TEMPORARY_SCHEMA_NAME || context.search_path.iter().any(|it| it == name))
        .filter(|name| !schemas.iter().any(|it| it == name))
        .collect();
    Function::new(
        "current_schemas",
        Volatility::Stable,
        SqlType::Array(Box::new(SqlType::Name)),
        move |args| {
            let implicit = args.bool(0)?;
            let item = Arc::new(SqlType::Name.field("item", true));
            let mut out = ListBuilder::new(StringBuilder::new()).with_field(item);
            for row in 0..args.rows() {
                if implicit.is_valid(row) && implicit.value(row) {
                    unlisted.iter().for_each(|name| out.values().append_value(name));
                }
                schemas.iter().for_each(|name| out.values().append_value(name));
                out.append(true);
            }
            Ok(Arc::new(out.finish()))
        },
    )
}

pub(super) fn current_setting(context: &Arc<FunctionContext>, volatility: Volatility) -> Function {
    let context = context.clone();
    let show = move |name: &str| match name.eq_ignore_ascii_case("quiver.session_token") {
        // The statement's read snapshot covers everything that its session has seen, and this node has applied it.
        true => Ok(context.cluster().read_snapshots().seen_now(context.session.database_id).to_token()),
        false => context.settings.show(name),
    };
    Function::new("current_setting", volatility, SqlType::Text, move |args| {
        let names = args.text(0)?;
        let missing_ok = if args.count() > 1 { Some(args.bool(1)?) } else { None };
        let mut out = StringBuilder::new();
        for row in 0..args.rows() {
            if names.is_null(row) || missing_ok.as_ref().is_some_and(|ok| ok.is_null(row)) {
                out.append_null();
                continue;
            }
            match show(names.value(row)) {
                Ok(value) => out.append_value(value),
                Err(error) => match &missing_ok {
                    Some(ok) if ok.value(row) => out.append_null(),
                    _ => return Err(error),
                },
            }
        }
        Ok(Arc::new(out.finish()))
    })
}

fn set_config(context: &Arc<FunctionContext>) -> Function {
    let context = context.clone();
    Function::new("set_config", Volatility::Volatile, SqlType::Text, move |args| {
        let settings = &context.settings;
        let (names, values, local) = (args.text(0)?, args.text(1)?, args.bool(2)?);
        let mut out = StringBuilder::new();
        for row in 0..args.rows() {
            if names.is_null(row) {
                return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"));
            }
            let scope = match local.is_valid(row) && local.value(row) {
                true => SetScope::Local,
                false => SetScope::Session,
            };
            let (name, value) = (names.value(row), values.is_valid(row).then(|| values.value(row)));
            out.append_value(match (name.to_ascii_lowercase().as_str(), value) {
                ("role", _) => {
                    set_role(&context.cluster().catalog(), settings, value, scope)?;
                    settings.show(name)?
                }
                ("transaction_isolation" | "transaction_read_only", _) => {
                    settings.set_mode_in_query(name, value.unwrap_or_default())?
                }
                // NULL means RESET. Only `set` refuses to change the session's identity.
                (lower, None) if !matches!(lower, "is_superuser" | "session_authorization") => {
                    settings.refuse_unprivileged(name)?;
                    settings.reset(name, scope)?;
                    settings.show(name)?
                }
                _ => settings.set(name, value.unwrap_or_default(), scope)?,
            });
        }
        Ok(Arc::new(out.finish()))
    })
}

/// Sleeps in short steps, so that a cancelled statement wakes up.
fn sleep(context: &Arc<FunctionContext>) -> Function {
    let session = context.session.clone();
    Function::new("pg_sleep", Volatility::Volatile, SqlType::Void, move |args| {
        let (seconds, cancel) = (args.float8(0)?, Cancel::of(&session));
        for row in 0..seconds.len() {
            let total = Duration::try_from_secs_f64(if seconds.is_valid(row) {
                seconds.value(row).max(0.0)
            } else {
                0.0
            })
            .unwrap_or(Duration::from_secs(86_400));
            let start = Instant::now();
            quiver_exec::off_the_runtime(|| -> Result<()> {
                while start.elapsed() < total {
                    cancel.check()?;
                    std::thread::sleep((total - start.elapsed().min(total)).min(CANCEL_STEP));
                }
                Ok(())
            })?;
        }
        Ok(constant(args, ""))
    })
}
