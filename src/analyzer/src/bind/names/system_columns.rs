//! The system columns `tableoid`, `ctid` and `xmax`.

use super::columns::seen_from_within;
use super::scope::{Relation, Source, XMAX_COLUMN};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};
use quiver_exec::TABLE_COLUMN;
use quiver_functions::quote_ident;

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
            ("tableoid", Source::Table(table)) => self.oid_of(table.id.to_string()),
            ("tableoid", _) => self.oid_of(stored_name(relation)?),
            ("xmax", _) if let Some(column) = hidden(XMAX_COLUMN) => Ok(column),
            ("xmax", Source::Table(_)) => self.typing().cast(untyped("0"), &SqlType::Oid),
            _ => return None,
        };
        Some(if distance == 0 {
            value
        } else {
            value.and_then(|it| seen_from_within(it, self.level(distance)))
        })
    }

    fn oid_of(&self, name: String) -> Result<Expr> {
        let typing = self.typing();
        typing.cast(typing.cast(untyped(name), &SqlType::Regclass)?, &SqlType::Oid)
    }
}

/// The name of a table or a system relation as regclass reads it.
fn stored_name(relation: &Relation) -> Option<String> {
    let stored = relation.stored.as_ref().filter(|_| !matches!(relation.source, Source::View(_)))?;
    Some(match &stored.schema {
        Some(schema) => format!("{}.{}", quote_ident(schema), quote_ident(&stored.name)),
        None => quote_ident(&stored.name),
    })
}
