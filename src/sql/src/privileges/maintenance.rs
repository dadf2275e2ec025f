//! Authorises VACUUM, ANALYZE, REINDEX and CHECKPOINT.

use super::authorize::Check;
use super::{access, denied};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlState};
use quiver_catalog::{PredefinedRole, Securable, Table};
use quiver_parser::MaintenanceCommand;
use quiver_parser::ddl::ObjectKind;
use quiver_wire::notice::Notice;

/// Raises 42501 unless the current role may run the statement. VACUUM and ANALYZE ask [`may_maintain`] for each table instead.
pub(crate) fn authorize_maintenance(ctx: &StatementContext<'_>, command: &MaintenanceCommand) -> Result<()> {
    let access = access(ctx);
    let (mut check, database) = (Check::new(ctx, &access), access.database());
    match command {
        MaintenanceCommand::Vacuum { tables, .. } | MaintenanceCommand::Analyze(tables) => {
            tables.iter().try_for_each(|name| check.names.usable(name).map(drop))
        }
        MaintenanceCommand::Checkpoint => {
            if database.open_access || access.has_privileges_of(PredefinedRole::CHECKPOINT) {
                return Ok(());
            }
            Err(denied("permission denied to execute CHECKPOINT command").with_detail(
                "Only roles with privileges of the \"pg_checkpoint\" role may execute this command.",
            ))
        }
        MaintenanceCommand::Reindex { kind, name, .. } => match (kind.as_str(), name) {
            ("TABLE", Some(name)) => check.own_named(ObjectKind::Table, name),
            ("INDEX", Some(name)) => check.own_named(ObjectKind::Index, name),
            ("SCHEMA", Some(name)) => check.own_named(ObjectKind::Schema, name),
            _ if check.manages_database() => Ok(()),
            _ => Err(denied(format!("must be owner of database {}", database.name))),
        },
    }
}

/// Whether the current role owns the table or the database. If not, the client is warned that `verb` skips the table.
pub(crate) fn may_maintain(ctx: &mut StatementContext<'_>, table: &Table, verb: &str) -> bool {
    let access = access(ctx);
    let is_allowed = access.has_privileges_of(access.database().owner)
        || access.database().protected(Securable::Relation(table.id)).is_some_and(|it| access.may_alter(&it));
    if !is_allowed {
        let message = format!("permission denied to {verb} \"{}\", skipping it", table.name);
        ctx.notices.push(Notice::warning(SqlState::WARNING, message));
    }
    is_allowed
}
