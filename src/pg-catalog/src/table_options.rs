//! The contents of [`Table::options`], and how `pg_class` and `pg_attribute` show them.
//!
//! Besides the table's storage parameters, the list holds its replica identity and the storage settings of its columns. Their
//! keys contain a space, which no parameter name does. Every released version keeps unknown keys, so these settings need no
//! format of their own.

use super::context::CatalogContext;
use crate::context::rows::Cell;
use quiver_base::{ColumnId, SqlType};
use quiver_catalog::{EXPIRATION_OPTION, Index, KeyColumn, PARTITION_KEY_OPTION, Table};
use quiver_types::catalog::fixed;
use quiver_types::oids;

/// The option of a table under which its letter for `relreplident` is kept, unless that is the default.
pub const REPLICA_IDENTITY: &str = "replica identity";
/// The option that identifies the index of `REPLICA IDENTITY USING INDEX` by its columns, which clones and restores keep.
pub const REPLICA_IDENTITY_KEY: &str = "replica identity key";
/// The column setting that holds the letter for `attstorage`.
pub const STORAGE: &str = "storage";
/// The column setting that holds the letter for `attcompression`.
pub const COMPRESSION: &str = "compression";
/// The column setting that holds `attstattarget`.
pub const STATISTICS: &str = "statistics";

const N_DISTINCT: &str = "n_distinct";

/// The key of a column's setting or parameter. With an empty name it is the prefix of all keys of the column.
pub fn column_key(column: ColumnId, name: &str) -> String {
    format!("column {} {name}", column.0)
}

/// The `typstorage` of a type, which says how PostgreSQL stores large values.
pub fn type_storage(ty: &SqlType) -> &'static str {
    if let SqlType::Enum(_) = ty {
        return "p";
    }
    let oid = oids::type_oid(ty).to_string();
    let table = fixed().tables.get("pg_type");
    let found = table.and_then(|table| {
        let row = table.rows.iter().find(|row| table.value(row, "oid") == Some(&oid))?;
        table.value(row, "typstorage")
    });
    found.unwrap_or("x")
}

/// An array of `name=value`, or NULL if there are no options.
pub(super) fn shown<'a>(options: impl IntoIterator<Item = &'a (String, String)>) -> Cell {
    let texts: Vec<String> = options.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    if texts.is_empty() { Cell::Null } else { Cell::Texts(texts) }
}

/// Whether an option of a table or an index must go into a comment, because the client is pg_dump and PostgreSQL does not have
/// the option.
pub(super) fn is_commented(context: &CatalogContext, name: &str) -> bool {
    ["shards", "quantization", EXPIRATION_OPTION, PARTITION_KEY_OPTION].contains(&name)
        && context.settings.with("application_name", |it| it == "pg_dump")
}

/// `reloptions` of a table.
pub(super) fn storage_parameters(context: &CatalogContext, table: &Table) -> Cell {
    shown(table.options.iter().filter(|(name, _)| !name.contains(' ') && !is_commented(context, name)))
}

/// `relreplident` of a table.
pub(super) fn replica_identity(table: &Table) -> &str {
    value_of(&table.options, REPLICA_IDENTITY).unwrap_or("d")
}

/// The value of [`REPLICA_IDENTITY_KEY`] for an index.
pub fn replica_identity_key(index: &Index) -> String {
    index.columns.iter().map(|key| key.column.0.to_string()).collect::<Vec<_>>().join(" ")
}

/// The index of a table for which `indisreplident` is true.
pub(super) fn replica_identity_index(table: &Table) -> Option<&Index> {
    let key = value_of(&table.options, REPLICA_IDENTITY_KEY).filter(|_| replica_identity(table) == "i")?;
    let is_plain =
        |index: &Index| index.predicate.is_none() && index.columns.iter().all(|key| key.expression.is_none());
    table.indexes.iter().find(|index| {
        index.unique && index.deferral.is_never() && is_plain(index) && replica_identity_key(index) == key
    })
}

fn value_of<'a>(options: &'a [(String, String)], key: &str) -> Option<&'a str> {
    options.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

/// The storage settings and parameters of one column, by their names. Columns of views have none.
#[derive(Debug, Default)]
pub(super) struct ColumnSettings {
    options: Vec<(String, String)>,
    /// Whether the column belongs to a partition.
    pub(super) is_inherited: bool,
}

impl ColumnSettings {
    pub(super) fn of(context: &CatalogContext, table: &Table, column: ColumnId) -> ColumnSettings {
        let prefix = column_key(column, "");
        let own =
            |(key, value): &(String, String)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone()));
        let mut options: Vec<_> = table.options.iter().filter_map(own).collect();
        // pg_dump quotes the options of a table, but prints those of a column as they are. So the first column carries the
        // table's options in a comment after its own `n_distinct`, whose default is 0.
        if table.columns.iter().find(|it| !it.dropped).is_some_and(|it| it.id == column) {
            let comment = quiver_parser::for_quiver_only(
                "), SET (",
                table.options.iter().filter(|(name, _)| is_commented(context, name)),
                "",
            );
            if !comment.is_empty() {
                let value = options
                    .iter()
                    .position(|(name, _)| name == N_DISTINCT)
                    .map_or_else(|| "0".to_owned(), |at| options.remove(at).1);
                options.push((N_DISTINCT.to_owned(), value + &comment));
            }
        }
        ColumnSettings { options, is_inherited: table.partition_of.is_some() }
    }

    pub(super) fn of_key(key: &KeyColumn) -> ColumnSettings {
        let parameters = key.class_parameters.iter().flat_map(|(_, parameters)| parameters.clone());
        let target = key.statistics.clone().map(|target| (STATISTICS.to_owned(), target));
        ColumnSettings { options: parameters.chain(target).collect(), is_inherited: false }
    }

    /// `attstorage`.
    pub(super) fn storage(&self, ty: &SqlType) -> Cell {
        value_of(&self.options, STORAGE).unwrap_or_else(|| type_storage(ty)).into()
    }

    /// `attcompression`.
    pub(super) fn compression(&self) -> Cell {
        value_of(&self.options, COMPRESSION).unwrap_or_default().into()
    }

    /// `attstattarget`.
    pub(super) fn statistics(&self) -> Cell {
        value_of(&self.options, STATISTICS).and_then(|target| target.parse().ok()).unwrap_or(-1_i32).into()
    }

    /// `attoptions`.
    pub(super) fn parameters(&self) -> Cell {
        shown(
            self.options
                .iter()
                .filter(|(name, _)| ![STORAGE, COMPRESSION, STATISTICS].contains(&name.as_str())),
        )
    }
}
