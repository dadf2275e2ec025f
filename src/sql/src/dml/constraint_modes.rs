//! SET CONSTRAINTS, for sessions and for the bodies of routines.

use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{ConstraintKind, Database, Table};

/// Sets the mode of the named constraints, or of all if none is named. Those that become immediate are checked now.
pub(crate) async fn set_constraints(
    ctx: &mut StatementContext<'_>,
    names: &[(Option<String>, String)],
    deferred: bool,
) -> Result<()> {
    let database = ctx.txn.database();
    let path = ctx.settings.search_path();
    if names.is_empty() {
        ctx.pending.modes().set_all(deferred);
    }
    for (schema, name) in names {
        let found = named(&database, schema.as_deref(), name, &path)?;
        if deferred && found.contains(&None) {
            let message = format!("constraint \"{name}\" is not deferrable");
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        for constraint in found.into_iter().flatten() {
            ctx.pending.modes().set(constraint, deferred);
        }
    }
    if deferred {
        return Ok(());
    }
    let modes = ctx.pending.modes().clone();
    ctx.pending.call_in(|referrer| {
        if let Some((_, index)) = super::exclusions::find(&database, referrer) {
            return !modes.defers([index.id.0], index.deferral);
        }
        let table = database.tables.get(&referrer.table);
        let key = table.and_then(|table| table.foreign_keys().find(|(it, _)| it.id == referrer.constraint));
        key.is_none_or(|(constraint, key)| !modes.is_deferred(constraint.id, key))
    });
    super::triggers::call_in_deferred(ctx)?;
    ctx.txn.begin_statement().await?;
    super::settle(ctx).await
}

/// The oids of the foreign keys, constraint triggers and indexes of constraints with a name, in the first schema that has one.
/// `None` stands for a constraint that is not deferrable.
fn named(database: &Database, schema: Option<&str>, name: &str, path: &[String]) -> Result<Vec<Option<u32>>> {
    let schemas: Vec<&str> = match schema {
        Some(schema) => vec![schema],
        None => path.iter().map(String::as_str).collect(),
    };
    for schema in schemas {
        let id = database.schema_named(schema).map(|it| it.id);
        let mut found = Vec::new();
        for table in database.tables.values().filter(|table| Some(table.schema) == id) {
            found.extend(table.constraints.iter().filter(|it| it.name == name).map(|constraint| {
                match &constraint.kind {
                    ConstraintKind::ForeignKey(key) => key.deferrable.then_some(constraint.id),
                    ConstraintKind::PrimaryKey { index }
                    | ConstraintKind::Unique { index }
                    | ConstraintKind::Exclusion { index } => table
                        .indexes
                        .iter()
                        .any(|it| it.id == *index && !it.deferral.is_never())
                        .then_some(index.0),
                    ConstraintKind::Check { .. } => None,
                }
            }));
            for (constraint, _) in table.foreign_keys().filter(|(it, key)| it.name == name && key.deferrable)
            {
                found.extend(inherited_copies(database, table, constraint.id).into_iter().map(Some));
            }
            found.extend(
                table
                    .triggers
                    .iter()
                    .filter(|it| it.name == name)
                    .filter_map(|it| Some((!it.constraint?.is_never()).then_some(it.oid))),
            );
        }
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}

/// The oids of the copies that partitions have of a foreign key. They can have other names, and be in other schemas.
fn inherited_copies(database: &Database, table: &Table, constraint: u32) -> Vec<u32> {
    let mut copies = Vec::new();
    for partition in database.partitions(table.id) {
        let mut own = partition.foreign_keys().map(|(it, _)| it.id);
        if let Some(copy) = own.find(|id| partition.parent_constraint(*id) == Some(constraint)) {
            copies.push(copy);
            copies.extend(inherited_copies(database, partition, copy));
        }
    }
    copies
}
