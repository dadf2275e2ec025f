//! SET CONSTRAINTS, and what is left to be checked when a transaction ends.

use super::Session;
use crate::statement::without_hidden_values;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::Database;

impl Session {
    /// SET CONSTRAINTS: all of them if none are named. Those that wait no longer are checked at once.
    pub(super) async fn set_constraints(
        &mut self,
        names: &[(Option<String>, String)],
        deferred: bool,
    ) -> Result<()> {
        self.ensure_transaction()?;
        let watch = self.watch();
        let mut ctx = self.context(&watch, true)?;
        let database = ctx.txn.database();
        let path = ctx.settings.search_path();
        if names.is_empty() {
            ctx.pending.modes().set_all(deferred);
        }
        for (schema, name) in names {
            for constraint in named(&database, schema.as_deref(), name, &path)? {
                ctx.pending.modes().set(constraint, deferred);
            }
        }
        if deferred {
            return Ok(());
        }
        let modes = ctx.pending.modes().clone();
        ctx.pending.call_in(|referrer| {
            let table = database.tables.get(&referrer.table);
            let key =
                table.and_then(|table| table.foreign_keys().find(|(it, _)| it.id == referrer.constraint));
            key.is_none_or(|(constraint, key)| !modes.is_deferred(constraint.id, key))
        });
        let checked = async {
            ctx.txn.begin_statement().await?;
            crate::dml::settle(&mut ctx).await.map_err(|error| without_hidden_values(&ctx, error))
        };
        Box::pin(checked).await
    }

    /// Checks the foreign keys that were left for the end of the transaction. It is rolled back if one is violated.
    pub(super) async fn check_deferred(&mut self) -> Result<()> {
        if !self.transaction.pending.has_deferred() || self.transaction.txn.is_none() {
            return Ok(());
        }
        let watch = self.watch();
        let mut ctx = self.context(&watch, true)?;
        let checked = async {
            ctx.txn.begin_statement().await?;
            crate::dml::settle_transaction(&mut ctx).await.map_err(|error| without_hidden_values(&ctx, error))
        };
        let checked = Box::pin(checked).await;
        if checked.is_err() {
            self.rollback().await;
        }
        checked
    }
}

/// The foreign keys of a name, in the first schema that has one.
fn named(database: &Database, schema: Option<&str>, name: &str, path: &[String]) -> Result<Vec<u32>> {
    let schemas: Vec<&str> = match schema {
        Some(schema) => vec![schema],
        None => path.iter().map(String::as_str).collect(),
    };
    for schema in schemas {
        let id = database.schemas.values().find(|it| it.name == schema).map(|it| it.id);
        let tables = database.tables.values().filter(|table| Some(table.schema) == id);
        let constraints = tables.flat_map(|table| &table.constraints).filter(|it| it.name == name);
        let found: Vec<_> = constraints.collect();
        if found.is_empty() {
            continue;
        }
        return found
            .into_iter()
            .map(|constraint| match &constraint.kind {
                quiver_cluster::ConstraintKind::ForeignKey(key) if key.deferrable => Ok(constraint.id),
                _ => {
                    let message = format!("constraint \"{name}\" is not deferrable");
                    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
                }
            })
            .collect();
    }
    Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}
