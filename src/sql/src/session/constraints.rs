//! SET CONSTRAINTS, and what is left to be checked when a transaction ends.

use super::Session;
use crate::statement::without_hidden_values;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{ConstraintKind, Database};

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
        ctx.pending.call_in_triggers();
        let checked = async {
            ctx.txn.begin_statement().await?;
            crate::dml::settle(&mut ctx).await.map_err(|error| without_hidden_values(&ctx, error))
        };
        Box::pin(checked).await
    }

    /// Runs the checks and triggers that were left for the end of the transaction. It is rolled back if one is violated.
    pub(super) async fn check_deferred(&mut self) -> Result<()> {
        if self.transaction.txn.as_ref().is_none_or(|txn| {
            !self.transaction.pending.has_deferred() && txn.tables_with_deferred_keys().next().is_none()
        }) {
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

/// The oids of the foreign keys, constraint triggers and indexes of unique keys with a name, in the first schema that has one.
fn named(database: &Database, schema: Option<&str>, name: &str, path: &[String]) -> Result<Vec<u32>> {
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
                    ConstraintKind::PrimaryKey { index } | ConstraintKind::Unique { index } => table
                        .indexes
                        .iter()
                        .any(|it| it.id == *index && !it.deferral.is_never())
                        .then_some(index.0),
                    ConstraintKind::Check { .. } => None,
                }
            }));
            found.extend(
                table
                    .triggers
                    .iter()
                    .filter(|it| it.name == name)
                    .filter_map(|it| Some((!it.constraint?.is_never()).then_some(it.oid))),
            );
        }
        if !found.is_empty() {
            let message = format!("constraint \"{name}\" is not deferrable");
            return found
                .into_iter()
                .collect::<Option<_>>()
                .ok_or_else(|| Error::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    }
    Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}
