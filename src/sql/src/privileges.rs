//! The statements that change privileges, and the authorisation of all utility statements.
//!
//! Every DDL statement needs an [`Authorization`]. `authorize` checks the objects that a statement names before it locks or reads
//! anything, and has to list every kind of statement. `effects` then checks the catalog edits that the statement made, which covers the
//! objects that it creates, moves or reaches indirectly.

mod authorize;
mod defaults;
mod effects;
mod grant;
mod maintenance;
mod names;
mod open_access;
mod owned;
mod routines;
pub(crate) mod shared_objects;

pub(crate) use defaults::alter_default_privileges;
pub(crate) use grant::grant;
pub(crate) use maintenance::{authorize_maintenance, may_maintain};
pub(crate) use open_access::tightening_edits;
pub(crate) use owned::{DropOwned, dependents_of_role, reassign_owned};
pub(crate) use routines::{existing_routine, find_routine};

use authorize::Authority;
use names::Names;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Access;
use quiver_parser::admin::RoleSpec;
use quiver_parser::ddl::Ddl;

/// The permission to start a DDL statement.
#[must_use = "the statement's edits are checked by `finish`"]
pub(crate) struct Authorization {
    /// The privileges of the current role before the statement.
    before: Access,
    authority: Authority,
    /// The number of catalog edits that were made before the statement.
    done: usize,
}

impl Authorization {
    /// Raises 42501 unless the current role may run the statement on the objects that it names.
    pub(crate) fn begin(ctx: &StatementContext<'_>, statement: &Ddl) -> Result<Authorization> {
        see_catalog(ctx);
        let (before, done) = (access(ctx), ctx.txn.statement_edits().len());
        // A session outlives its role, and must not leave objects without an owner behind.
        shared_objects::role_oid(ctx, &RoleSpec::Current)?;
        let authority = authorize::statement(ctx, &before, statement)?;
        Ok(Authorization { before, authority, done })
    }

    /// Checks the catalog edits that the statement has made.
    pub(crate) async fn finish(self, ctx: &mut StatementContext<'_>, statement: &Ddl) -> Result<()> {
        let Authorization { before, authority, done } = self;
        let edits = ctx.txn.statement_edits().get(done..).unwrap_or_default();
        effects::check(
            statement,
            authority,
            &Names::new(ctx, &before),
            &ctx.txn.access(before.role()),
            edits,
        )?;
        if let Ddl::CreateExtension(_) = statement {
            let database = ctx.txn.database();
            if database.extensions != before.database().extensions && !database.open_access {
                ctx.txn.edit(open_access::extension_grants(&database)).await?;
            }
        }
        see_catalog(ctx);
        Ok(())
    }
}

/// The privileges of the current role.
pub(crate) fn access(ctx: &StatementContext<'_>) -> Access {
    ctx.txn.access(ctx.current_role())
}

/// Brings the search path up to date, because the statements of a DO block share one snapshot and may change privileges on schemas.
pub(crate) fn see_catalog(ctx: &StatementContext<'_>) {
    ctx.settings.see_catalog(&ctx.txn.catalog(), ctx.session.database_id);
}

/// An insufficient-privilege error (42501).
pub(crate) fn denied(message: impl Into<String>) -> Error {
    Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// An invalid-grant-operation error (0LP01).
pub(crate) fn invalid_grant(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_GRANT_OPERATION, message)
}
