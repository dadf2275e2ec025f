//! The system columns `tableoid`, `ctid`, `xmin` and `xmax`.

use super::columns::seen_from_within;
use super::scope::{Relation, Source, XMAX_COLUMN};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{boxed, untyped};
use crate::bind::types::casts::labelled;
use datafusion::logical_expr::{Case, Expr, lit};
use quiver_base::{Error, Result, SqlType};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN, TABLE_COLUMN};
use quiver_functions::{TUPLE_ID, fixed, quote_ident};

impl Analyzer<'_> {
    /// The value of a system column, if the relation has one of this name.
    pub(super) fn system_column(
        &self,
        distance: usize,
        relation: &Relation,
        name: &str,
    ) -> Option<Result<Expr>> {
        let hidden = |name| relation.find(name).next().map(|at| Expr::Column(relation.column(at)));
        let value = match (name, &relation.source) {
            ("tableoid", _) if let Some(column) = hidden(TABLE_COLUMN) => Ok(column),
            ("tableoid", Source::Table(table)) if table.is_partitioned() => return None,
            ("tableoid", Source::Table(table)) => self.oid_of(relation, table.id.to_string()),
            ("tableoid", _) => self.oid_of(relation, stored_name(relation)?),
            // pgAdmin reads it to notice changes, and works with a constant.
            ("xmin", _)
                if relation.stored.is_some()
                    && !matches!(relation.source, Source::Table(_) | Source::View(_)) =>
            {
                self.in_found_rows(relation, untyped("1"))
            }
            ("xmin", Source::Table(_)) => match hidden(SHARD_COLUMN).zip(hidden(ROW_COLUMN)) {
                Some((shard, row)) => Ok(version_number(shard, row)),
                None => Err(Error::unsupported("xmin in this clause")),
            },
            ("xmax", _) if let Some(column) = hidden(XMAX_COLUMN) => Ok(column),
            ("xmax", Source::Table(_)) => self.in_found_rows(relation, untyped("0")),
            ("ctid", Source::Table(table)) => match hidden(SHARD_COLUMN).zip(hidden(ROW_COLUMN)) {
                Some((shard, row)) => {
                    let leaves = self.binder.database.leaves(table);
                    let shards = leaves.iter().map(|it| it.shards.len()).max().unwrap_or(1);
                    Ok(fixed().get(TUPLE_ID)?.call(vec![shard, row, lit(shards as i64)]))
                }
                None => Err(Error::unsupported("ctid in this clause")),
            },
            _ => return None,
        };
        if let Some(used) = relation.used {
            self.binder.reads.requirements.select_system_column(used);
        }
        Some(if distance == 0 {
            value
        } else {
            value.and_then(|it| seen_from_within(it, self.level(distance)))
        })
    }

    fn oid_of(&self, relation: &Relation, name: String) -> Result<Expr> {
        self.in_found_rows(relation, self.typing().cast(untyped(name), &SqlType::Regclass)?)
    }

    /// A constant as an oid, or NULL where an outer join has found no row of the relation.
    fn in_found_rows(&self, relation: &Relation, constant: Expr) -> Result<Expr> {
        let oid = self.typing().cast(constant, &SqlType::Oid)?;
        let Some(witness) = relation.never_null().filter(|_| relation.is_nullable) else { return Ok(oid) };
        let is_found = Expr::Column(relation.column(witness)).is_not_null();
        Ok(labelled(Expr::Case(Case::new(None, vec![(boxed(is_found), boxed(oid))], None)), &SqlType::Oid))
    }
}

/// A number that differs between the versions of a row, because each version has a row id of its own. The shards begin far apart,
/// since a row can move between them. PostgreSQL reserves the transaction ids below 3.
fn version_number(shard: Expr, row: Expr) -> Expr {
    let start = shard % lit(1_i64 << 20) * lit(2_654_435_761_i64);
    labelled((start + row) % lit(i64::from(u32::MAX) - 2) + lit(3_i64), &SqlType::Oid)
}

/// The name of a table or a system relation as regclass reads it.
fn stored_name(relation: &Relation) -> Option<String> {
    let stored = relation.stored.as_ref().filter(|_| !matches!(relation.source, Source::View(_)))?;
    Some(match &stored.schema {
        Some(schema) => format!("{}.{}", quote_ident(schema), quote_ident(&stored.name)),
        None => quote_ident(&stored.name),
    })
}
