//! Keeps the objects of a database consistent with a DDL statement that has just run. The statement changes only the objects that it
//! names. The database is then compared with its earlier version: an object that has lost something it needs makes the statement fail, or
//! is dropped under CASCADE, and a definition whose names would now mean something else is printed again.
//!
//! | file | job |
//! |---|---|
//! | `altered.rs` | What the statement has changed, and which definitions that may concern |
//! | `descriptions.rs` | The names of objects in messages |
//! | `definitions.rs` | Follows the change with each text |
//! | `references.rs` | Finds the dependents that refer to a dropped object by its id |
//! | `cascade.rs` | Refuses the statement, or drops the dependents |
//! | `record.rs` | Resolves new definitions to ids, and locks their objects |
//! | `earlier.rs` | Follows the changes since a backup or a moment of the past |
//! | `indexes.rs` | Rebuilds the indexes whose functions or row types have changed |
//! | `view_domains.rs` | Takes the domains that a replaced view has lost from the views above it |

mod altered;
mod cascade;
mod definitions;
mod descriptions;
mod earlier;
mod indexes;
mod record;
mod references;
mod view_domains;

pub(crate) use earlier::{adopt_definitions, redirect_sequences};
pub(super) use record::record;

use altered::Altered;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_catalog::Database;
use quiver_parser::ddl::{AttributeChange, Ddl, ObjectStatement, RoutineStatement, TableAction, TypeChange};
use quiver_pg_catalog::dependencies::Change;
use std::sync::Arc;

/// What a statement means for the objects that depend on those that it changes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Intent {
    /// Whether the statement specifies CASCADE.
    pub cascade: bool,
    pub renames_attribute: bool,
}

impl Intent {
    pub(super) const CASCADE: Intent = Intent { cascade: true, renames_attribute: false };

    pub(super) fn of(statement: &Ddl) -> Intent {
        let cascade = match statement {
            Ddl::Drop(drop) => drop.cascade,
            Ddl::DropOwned { cascade, .. }
            | Ddl::SchemaObject(ObjectStatement::Drop { cascade, .. })
            | Ddl::Routine(RoutineStatement::Drop { cascade, .. }) => *cascade,
            Ddl::AlterRelation(alter) => alter.actions.iter().any(|it| {
                matches!(
                    it,
                    TableAction::DropColumn { cascade: true, .. }
                        | TableAction::DropConstraint { cascade: true, .. }
                )
            }),
            Ddl::AlterType(_, TypeChange::Attributes(changes)) => {
                return Intent {
                    cascade: changes
                        .iter()
                        .any(|it| matches!(it, AttributeChange::Drop { cascade: true, .. })),
                    renames_attribute: matches!(changes[..], [AttributeChange::Rename(..)]),
                };
            }
            _ => false,
        };
        Intent { cascade, renames_attribute: false }
    }
}

/// Follows a statement with everything that depends on its objects. `before` is the database as the statement found it.
pub(super) async fn follow(
    ctx: &mut StatementContext<'_>,
    intent: Intent,
    before: &Arc<Database>,
) -> Result<()> {
    let mut dropped = Vec::new();
    // A dropped dependent can have dependents of its own. Texts are rewritten only once nothing more is dropped.
    loop {
        super::schema_objects::statistics::drop_orphans(ctx).await?;
        let now = ctx.txn.database();
        let change = Change { before, now: &now, renames_attribute: intent.renames_attribute };
        let altered = Altered::by(ctx.txn.statement_edits(), &change);
        if altered.is_empty() {
            break;
        }
        let mut lost = references::lost(ctx, before, &change, &altered)?;
        let edits = definitions::follow(ctx, before, &change, &altered, &mut lost)?;
        if !lost.is_empty() {
            dropped.extend(Box::pin(cascade::drop_all(ctx, before, lost, &altered, intent.cascade)).await?);
        } else if !edits.is_empty() {
            ctx.txn.edit(edits).await?;
        } else {
            break;
        }
    }
    if !dropped.is_empty() {
        ctx.notices.push(super::constraint::foreign_key::cascades(dropped));
    }
    super::text_search::renew_indexes(ctx, before).await?;
    indexes::renew(ctx, before).await?;
    view_domains::follow(ctx, before).await?;
    record(ctx, before).await?;
    let edits = cascade::orphaned_comments(ctx, before);
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}
