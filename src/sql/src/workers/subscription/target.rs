//! Matches the columns of a published table with those of the local one, and follows the changes that can be followed.
//!
//! The publisher sends no DDL. A change shows only when it describes a table anew, and is found by comparing with the last description.

use super::progress::Shape;
use super::{Apply, RESYNC};
use crate::ddl::qualified_name;
use crate::publisher::{RemoteColumn, quoted};
use crate::workers::keys::{LocalColumn, local_columns};
use crate::workers::runs_untrusted_code;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::SubscribedTable;
use quiver_functions::quote_literal;

const VARCHAR_OID: u32 = 1043;

impl Apply<'_> {
    /// Returns the name of the local table as SQL, and the local column for each published one. `copied` are the publisher's columns if
    /// all rows are about to be copied.
    pub(super) async fn match_columns(
        &mut self,
        table: &SubscribedTable,
        oid: u32,
        shape: Shape,
        copied: Option<&[RemoteColumn]>,
    ) -> Result<(String, Vec<LocalColumn>)> {
        let (name, mut local) = (self.local_name(table)?, local_columns(&mut self.local, table.table).await?);
        let known = self.progress.shapes.get(&table.id).cloned();
        let was = |name: &str| known.iter().flatten().find(|(known, ..)| known == name);
        for column @ (column_name, ..) in &shape {
            let own = local.iter().find(|it| it.name == *column_name);
            let subject =
                format!("column \"{column_name}\" of table \"{}.{}\"", table.source.1, table.source.2);
            match own {
                Some(own) if own.is_generated => {
                    return Err(stopped(format!("published {subject} is a generated column here"))
                        .with_hint("Use ALTER TABLE ... DROP EXPRESSION, or leave the column out of the publication."));
                }
                // A longer varchar changes no value, and a value that does not fit is refused when it comes. Other types would round it.
                Some(own)
                    if was(column_name).is_some_and(|old| {
                        old.1 != column.1 || (old.2 != column.2 && column.1 != VARCHAR_OID)
                    }) =>
                {
                    let remote = self.remote_column(oid, column_name, &subject).await?;
                    let wanted = remote
                        .local_type(&self.worker.host.database()?, &mut Vec::new())
                        .unwrap_or_else(|| "text".to_owned());
                    // Beside an untyped NULL, a domain becomes its base type.
                    let base_type = |ty: &str| format!("pg_catalog.pg_typeof(COALESCE(NULL::{ty}, NULL))");
                    let same =
                        format!("SELECT 1 WHERE {} = {}", base_type(&wanted), base_type(&own.declared_type));
                    let holds_all =
                        modifier(&own.declared_type).is_none_or(|it| Some(it) == modifier(&remote.ty));
                    if !holds_all || self.local.query(&same).await?.count == 0 {
                        return Err(stopped(format!(
                            "{subject} has changed its type to {} on the publisher",
                            remote.ty
                        ))
                        .with_hint(format!("Change it here with the same ALTER TABLE ... TYPE. {RESYNC}")));
                    }
                }
                Some(_) => {}
                None if !self.worker.subscription.is_on("create_tables") => {
                    return Err(stopped(format!("published {subject} does not exist here")).with_hint(
                        "Add it with ALTER TABLE, or set the option create_tables of the subscription.",
                    ));
                }
                None => {
                    let mut gone =
                        known.iter().flatten().filter(|(old, ..)| shape.iter().all(|(new, ..)| new != old));
                    if let Some((old, ..)) = gone.find(|(old, ..)| local.iter().any(|it| it.name == *old)) {
                        return Err(stopped(format!("{subject} has appeared while column \"{old}\" has gone"))
                            .with_hint("If the column was renamed on the publisher, rename it here. Otherwise drop the old one here."));
                    }
                    match copied.and_then(|all| all.iter().find(|it| it.name == *column_name)) {
                        Some(remote) => self.add_column(&name, remote, None).await?,
                        None => {
                            let remote = self.remote_column(oid, column_name, &subject).await?;
                            if remote.may_be_filled || was(column_name).is_some() {
                                return Err(stopped(format!("the values of {subject} in the existing rows are not known"))
                                    .with_hint(format!("If they are NULL or a constant, add the column here with ALTER TABLE. {RESYNC}")));
                            }
                            self.add_column(&name, &remote, remote.missing.as_deref()).await?;
                        }
                    }
                    local = local_columns(&mut self.local, table.table).await?;
                }
            }
        }
        let columns = shape.iter().filter_map(|(name, ..)| local.iter().find(|it| it.name == *name).cloned());
        let mut columns: Vec<LocalColumn> = columns.collect();
        // A primary key identifies the publisher's rows only if all its columns are published.
        let key_length = |columns: &[LocalColumn]| columns.iter().filter(|it| it.is_in_primary_key).count();
        if key_length(&columns) < key_length(&local) {
            columns.iter_mut().for_each(|column| column.is_in_primary_key = false);
        }
        if columns.len() < shape.len() {
            return Err(stopped(format!("table {name} lacks a published column")));
        }
        if known.as_ref() != Some(&shape) {
            self.progress.set_shape(&mut self.local, table.id, shape).await?;
        }
        Ok((name, columns))
    }

    /// The name of the local table as SQL, if the worker may write to it.
    pub(super) fn local_name(&self, table: &SubscribedTable) -> Result<String> {
        let (catalog, database) = (self.worker.host.shared.cluster.catalog(), self.worker.host.database()?);
        let Some(local) = database.tables.get(&table.table) else {
            let message =
                format!("the local table for \"{}.{}\" has been dropped", table.source.1, table.source.2);
            return Err(Error::new(SqlState::UNDEFINED_TABLE, message)
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."));
        };
        if !self.worker.subscription.is_on("run_as_owner") && runs_untrusted_code(&catalog, &database, local)
        {
            let message = format!(
                "writing to table \"{}\" may run the functions of other roles as a superuser",
                local.name
            );
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(
                "If you trust these roles, run ALTER SUBSCRIPTION ... SET (run_as_owner = true).",
            ));
        }
        Ok(qualified_name(&database, local))
    }

    async fn remote_column(&mut self, table: u32, name: &str, subject: &str) -> Result<RemoteColumn> {
        let found = self
            .questions()
            .await?
            .columns_where(table, &format!("a.attname = {}", quote_literal(name)))
            .await?;
        found.into_iter().next().ok_or_else(|| {
            stopped(format!("{subject} has changed, and no longer exists on the publisher"))
                .with_hint(format!("Add or change it here with ALTER TABLE. {RESYNC}"))
        })
    }

    /// Adds a column, which has `value` in the existing rows.
    async fn add_column(&mut self, table: &str, column: &RemoteColumn, value: Option<&str>) -> Result<()> {
        let (mut statements, name) = (Vec::new(), quoted(&column.name));
        let ty = column
            .local_type(&self.worker.host.database()?, &mut statements)
            .unwrap_or_else(|| "text".to_owned());
        statements.push(format!(
            "ALTER TABLE {table} ADD {name} {ty} DEFAULT {}",
            value.map_or("NULL".to_owned(), quote_literal)
        ));
        statements.push(format!("ALTER TABLE {table} ALTER {name} DROP DEFAULT"));
        for sql in statements {
            // The transaction may have created a type or its schema for an earlier column.
            let may_exist = sql.starts_with("CREATE");
            let guarded =
                format!("BEGIN {sql}; EXCEPTION WHEN duplicate_object OR duplicate_schema THEN NULL; END");
            self.local
                .query(&if may_exist { format!("DO {}", quote_literal(&guarded)) } else { sql })
                .await?;
        }
        Ok(())
    }
}

/// The text between the parentheses of a type's name.
fn modifier(ty: &str) -> Option<&str> {
    Some(ty.split_once('(')?.1.split_once(')')?.0)
}

fn stopped(message: String) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
