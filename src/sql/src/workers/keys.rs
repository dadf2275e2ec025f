//! Describes the local columns of a table, and writes the statements with which workers change rows by their keys.

use quiver_base::{Result, TableId};
use quiver_catalog::{Trigger, TriggerFiring};
use quiver_functions::quote_ident;
use quiver_wire::outgoing::{Outgoing, Parameter};

/// A column of a local table.
#[derive(Clone, Debug)]
pub(super) struct LocalColumn {
    pub(super) name: String,
    /// Its type as SQL, without a domain or a modifier. An explicit cast to `varchar(n)` would cut a value that an assignment refuses.
    pub(super) ty: String,
    pub(super) declared_type: String,
    pub(super) is_generated: bool,
    pub(super) is_in_primary_key: bool,
}

/// Reads the columns of a table in the session's transaction, which may have added some.
pub(super) async fn local_columns(session: &mut Outgoing, table: TableId) -> Result<Vec<LocalColumn>> {
    // Values are cast to the type below all domains, because a cast to a domain over `varchar(n)` would cut them.
    let sql = format!(
        "WITH RECURSIVE types (number, id) AS (
             SELECT attnum, atttypid FROM pg_catalog.pg_attribute WHERE attrelid = {0}
             UNION ALL SELECT number, typbasetype FROM types JOIN pg_catalog.pg_type t ON t.oid = id WHERE typtype = 'd')
         SELECT attname, pg_catalog.format_type(id, -1), pg_catalog.format_type(atttypid, atttypmod), attgenerated <> '',
                attnum IN (SELECT pg_catalog.unnest(conkey) FROM pg_catalog.pg_constraint WHERE conrelid = {0} AND contype = 'p')
         FROM pg_catalog.pg_attribute JOIN types ON number = attnum JOIN pg_catalog.pg_type t ON t.oid = id
         WHERE attrelid = {0} AND typtype <> 'd' AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
        table.0
    );
    let column = |row: Vec<Option<String>>| {
        let [name, ty, declared_type, generated, key] =
            <[_; 5]>::try_from(row).ok()?.map(Option::unwrap_or_default);
        Some(LocalColumn {
            name,
            ty,
            declared_type,
            is_generated: generated == "t",
            is_in_primary_key: key == "t",
        })
    };
    Ok(session.query(&sql).await?.rows.into_iter().filter_map(column).collect())
}

/// Whether a trigger fires in a worker's session.
pub(super) fn fires_in_replica(trigger: &Trigger) -> bool {
    matches!(trigger.firing, TriggerFiring::Always | TriggerFiring::Replica)
}

/// Values that a statement joins with the rows of the table `t`.
pub(super) struct Keyed<'a> {
    /// The expression of each column's value.
    pub(super) values: Vec<String>,
    /// The relation with the values, unless they are those of one row.
    pub(super) source: Option<String>,
    /// The condition that a row of `t` has one of the keys.
    pub(super) condition: String,
    pub(super) parameters: Vec<Parameter<'a>>,
}

impl<'a> Keyed<'a> {
    /// Each row has a value for each column. The first `keys` columns identify it.
    pub(super) fn new(columns: &[&LocalColumn], keys: usize, rows: &[Vec<Option<&'a [u8]>>]) -> Keyed<'a> {
        let (numbered, is_single) = (|| (1..).zip(columns), rows.len() == 1);
        let value = |(at, column): (usize, &&LocalColumn)| match is_single {
            true => format!("${at}::{}", column.ty),
            false => format!("c.v{at}::{}", column.ty),
        };
        let values: Vec<String> = numbered().map(value).collect();
        let equal = columns
            .iter()
            .zip(&values)
            .take(keys)
            .map(|(it, value)| format!("t.{} = {value}", quote_ident(&it.name)));
        let mut conditions: Vec<String> = equal.collect();
        let (mut source, mut parameters) = (None, Vec::new());
        if is_single {
            parameters.extend(rows[0].iter().map(|value| Parameter::Text(*value)));
        } else {
            // These let the scan look the rows up by their keys.
            let listed = numbered().take(keys).filter(|(_, it)| !it.ty.ends_with(']'));
            conditions.extend(
                listed.map(|(at, it)| {
                    format!("t.{} = ANY (${at}::text[]::{}[])", quote_ident(&it.name), it.ty)
                }),
            );
            let list =
                |item: fn(usize) -> String| (1..=columns.len()).map(item).collect::<Vec<_>>().join(", ");
            source = Some(format!(
                "pg_catalog.unnest({}) c ({})",
                list(|at| format!("${at}::text[]")),
                list(|at| format!("v{at}"))
            ));
            parameters.extend(
                (0..columns.len()).map(|at| Parameter::Texts(rows.iter().map(|row| row[at]).collect())),
            );
        }
        Keyed { values, source, condition: conditions.join(" AND "), parameters }
    }

    /// The end of a statement: the source after a keyword or a comma, and the condition.
    pub(super) fn clauses(&self, keyword: &str) -> String {
        let source = self.source.as_ref().map(|source| format!("{keyword} {source}")).unwrap_or_default();
        format!("{source} WHERE {}", self.condition)
    }
}
