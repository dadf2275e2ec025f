//! ALTER DEFAULT PRIVILEGES.

use super::grant::{Request, object_kind};
use super::names::Names;
use super::shared_objects::role_oid;
use super::{access, denied, invalid_grant};
use crate::outcome::Outcome;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_catalog::{CatalogEdit, ObjectKind, Privileges, Securable};
use quiver_parser::ddl::DefaultPrivileges;
use quiver_parser::folded;
use std::sync::Arc;

/// Runs ALTER DEFAULT PRIVILEGES.
pub(crate) async fn alter_default_privileges(
    ctx: &mut StatementContext<'_>,
    statement: &DefaultPrivileges,
) -> Result<Outcome> {
    let (access, kind) = (access(ctx), object_kind(statement.kind));
    let request = Request::new(ctx, &statement.action, statement.kind, Privileges::NONE)?;
    if !request.columns.is_empty() {
        return Err(invalid_grant("default privileges cannot be set for columns"));
    }
    let mut roles = statement.roles.iter().map(|role| role_oid(ctx, role)).collect::<Result<Vec<_>>>()?;
    if !roles.iter().all(|role| access.has_privileges_of(*role)) {
        return Err(denied("permission denied to change default privileges"));
    }
    if roles.is_empty() {
        roles.push(access.role());
    }
    let mut schemas = Vec::from_iter(statement.schemas.is_empty().then_some(0));
    for name in &statement.schemas {
        if let Securable::Schema(id) = Names::new(ctx, &access).schema(&folded(name))?.securable {
            schemas.push(id);
        }
        if kind == ObjectKind::Schema {
            return Err(invalid_grant("cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS"));
        }
    }
    let (database, mut edits) = (access.database(), Vec::new());
    for role in roles {
        for schema in schemas.iter().copied() {
            let mut acl = database.defaults(role, schema, kind);
            request.apply(&access, &mut acl, role, role, request.whole.unwrap_or(kind.all_privileges()))?;
            let changed =
                Some(acl.sorted()).filter(|acl| *acl != database.initial_defaults(role, schema, kind));
            let key = Securable::Defaults { role, schema, kind };
            edits.push(CatalogEdit::PutAcl(database.id, key, changed.map(Arc::new)));
        }
    }
    ctx.txn.edit(edits).await?;
    Ok(Outcome::Done("ALTER DEFAULT PRIVILEGES".to_owned()))
}
