//! Removes the values of rows from the errors of violated constraints, if the current role may not read these values.

use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, SqlState};
use quiver_catalog::{Database, Privileges, Table};
use quiver_pg_catalog::live_columns;

/// The error as the current role may see it.
pub(crate) fn without_hidden_values(ctx: &StatementContext<'_>, error: Error) -> Error {
    let has_values = matches!(
        error.state(),
        SqlState::NOT_NULL_VIOLATION
            | SqlState::CHECK_VIOLATION
            | SqlState::UNIQUE_VIOLATION
            | SqlState::EXCLUSION_VIOLATION
            | SqlState::FOREIGN_KEY_VIOLATION
    );
    let (true, Some(_), Some(schema), Some(name)) =
        (has_values, error.detail(), error.schema(), error.table())
    else {
        return error;
    };
    let access = ctx.txn.access(ctx.current_role());
    let database = access.database();
    let table = database.schema_named(schema).and_then(|schema| database.table_named(schema.id, name));
    let is_readable = |(table, columns): (&Table, Vec<ColumnId>)| {
        !access.is_restricted_on(table)
            && access.require_on_columns(table.id, &columns, Privileges::SELECT).is_ok()
    };
    // A whole row of a partition can also be read through its parents.
    let shows_row = matches!(error.state(), SqlState::NOT_NULL_VIOLATION | SqlState::CHECK_VIOLATION);
    let mut parents = table.filter(|_| shows_row).into_iter().flat_map(|table| database.ancestors(table));
    if access.is_superuser()
        || parents.any(|parent| shown_columns(database, parent, &error).is_some_and(is_readable))
        || table.and_then(|table| shown_columns(database, table, &error)).is_some_and(is_readable)
    {
        return error;
    }
    let mut plain = Error::new(error.state(), error.message()).with_table(schema, name);
    if error.state() == SqlState::FOREIGN_KEY_VIOLATION {
        let parent = table.and_then(|table| shown_parent(database, table, &error));
        plain = plain.with_detail(match parent.filter(|_| !is_about_parent(&error)) {
            Some(parent) => format!("Key is not present in table \"{}\".", parent.name),
            None => format!("Key is still referenced from table \"{name}\"."),
        });
    }
    if error.state() == SqlState::EXCLUSION_VIOLATION {
        let is_new = error.message().starts_with("could not create");
        plain = plain.with_detail(if is_new {
            "Key conflicts exist."
        } else {
            "Key conflicts with existing key."
        });
    }
    if let Some(column) = error.column() {
        plain = plain.with_column(column);
    }
    match error.constraint() {
        Some(constraint) => plain.with_constraint(constraint),
        None => plain,
    }
}

/// The table and the columns whose values the detail of an error about `table` shows.
fn shown_columns<'a>(
    database: &'a Database,
    table: &'a Table,
    error: &Error,
) -> Option<(&'a Table, Vec<ColumnId>)> {
    let live = live_columns(table).into_iter().map(|column| column.id);
    match error.state() {
        SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION => {
            let index = table.indexes.iter().find(|index| Some(index.name.as_str()) == error.constraint())?;
            Some((table, live.filter(|id| index.reads(*id) && !index.include.contains(id)).collect()))
        }
        SqlState::FOREIGN_KEY_VIOLATION => {
            let (_, key) =
                table.foreign_keys().find(|(it, _)| Some(it.name.as_str()) == error.constraint())?;
            Some(match is_about_parent(error) {
                true => (database.tables.get(&key.table)?, key.referenced.clone()),
                false => (table, key.columns.clone()),
            })
        }
        _ => Some((table, live.collect())),
    }
}

/// The table that the violated foreign key refers to.
fn shown_parent<'a>(database: &'a Database, table: &Table, error: &Error) -> Option<&'a Table> {
    let (_, key) = table.foreign_keys().find(|(it, _)| Some(it.name.as_str()) == error.constraint())?;
    database.tables.get(&key.table).map(AsRef::as_ref)
}

/// Whether a foreign key was violated by a change of the table that it refers to.
fn is_about_parent(error: &Error) -> bool {
    error.message().starts_with("update or delete")
}
