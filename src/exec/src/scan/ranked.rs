//! Uses the gin index of a tsvector to find the rows that a sort by `ts_rank` or `ts_rank_cd` needs. The sort key is evaluated on the
//! lexemes that the index restores, and the sort above the scan still ranks the few resulting rows itself.

use super::CollectionScanExec;
use super::in_order::Found;
use crate::expressions::columns::same;
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::plan_nodes::Expression;
use crate::scan::filter::{Predicate, gin_index};
use crate::scan::index_conditions::literal;
use crate::scan::term_conditions::tsquery;
use arrow::array::{Array, AsArray, BinaryArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalSortExpr, ScalarFunctionExpr};
use quiver_base::{Error, IndexId, Result, ShardId, SqlType};
use quiver_storage::{BestRanks, FirstRows, LookupDef, LookupKind, RowFilter, Snapshot, TableLayout};
use quiver_text::Query;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The bits of a normalization that divide by the length of a document or by its number of lexemes, which the index does not restore.
const BY_LENGTH: i32 = 1 | 2 | 8 | 16;

/// The first rows by a key that may be a rank.
#[derive(Debug)]
pub(super) struct Ranking {
    /// The key, over the table.
    key: Expression,
    unknowns: Unknowns,
    descending: bool,
    rows: usize,
    with_ties: bool,
}

/// A key with the values of one execution, which depends on nothing but the query's lexemes in an indexed tsvector.
struct IndexedRank {
    index: LookupDef,
    query: Query,
    /// The key, over rows whose only column is the tsvector.
    key: Expression,
}

impl CollectionScanExec {
    /// The needed rows, if they are the first by a rank that one of the table's indexes may have.
    pub(super) fn ranking_of(&self, needed: &FirstRows<PhysicalSortExpr>) -> Option<Arc<Ranking>> {
        let has_index = self.layout.as_ref()?.lookups.iter().any(|def| def.kind == LookupKind::Lexemes);
        let is_top_k = needed.group_by.is_empty() && needed.rows < usize::MAX;
        if !has_index || !is_top_k || self.lookup.is_some() || self.predicate.is_none() {
            return None;
        }
        let first = needed.order_by.first()?;
        let key = self.over_table(first.expr.clone())?;
        let is_rank = key.exists(|part| Ok(rank_call(part).is_some())).ok()?
            && key.data_type(&self.table_schema).ok()?.is_floating();
        let (unknowns, with_ties) =
            (Unknowns::of(&key).ok()?, needed.has_more_keys || needed.order_by.len() > 1);
        let (descending, rows) = (first.options.descending, needed.rows);
        is_rank.then(|| Arc::new(Ranking { key, unknowns, descending, rows, with_ties }))
    }

    /// Looks up the best rows, and perhaps more. Returns `None` if no index can find them.
    pub(super) fn find_best(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
    ) -> Option<Found> {
        let (ranking, filter) = (self.ranking.as_ref()?, filter?);
        let IndexedRank { index, query, key } = self.indexed_rank(layout)?;
        let rank = |vectors: &BinaryArray| ranks(&key, vectors, ranking.descending);
        let wanted =
            BestRanks { index, query: &query, rank: &rank, rows: ranking.rows, with_ties: ranking.with_ties };
        let rows = shards.iter().map(|(_, snapshot)| snapshot.best_ranked(layout, filter, &wanted));
        // The key may fail on a row that the filter rejects. If an error is real, the full scan raises it again.
        Some(Found { index: Some(index.id), rows: rows.collect::<Result<Option<_>>>().ok()?? })
    }

    /// The index from which the ranks are computed, as far as is known when the scan is planned.
    pub(super) fn ranking_index(&self) -> Option<IndexId> {
        let layout = self.layout.as_ref()?;
        let index = self.indexed_rank(layout)?.index;
        self.predicate.as_ref()?.known()?.lexemes(layout).map(|_| index.id)
    }

    fn indexed_rank(&self, layout: &TableLayout) -> Option<IndexedRank> {
        let Ranking { key, unknowns, .. } = self.ranking.as_deref()?;
        let key = unknowns.resolve(key, &self.table_schema).ok()?;
        let (mut operands, mut is_restored): (Option<(Expression, Expression)>, bool) = (None, true);
        let replaced = key.transform_down(|part| {
            let Some((call, at)) = rank_call(&part) else {
                is_restored &= !part.is::<Column>();
                return Ok(Transformed::no(part));
            };
            let mut args = call.args().to_vec();
            let (vector, query) = operands.get_or_insert_with(|| (args[at].clone(), args[at + 1].clone()));
            let ignores_length = |flags: &Expression| {
                matches!(literal(flags), Some(ScalarValue::Int32(Some(flags))) if flags & BY_LENGTH == 0)
            };
            is_restored &= same(vector, &args[at])
                && same(query, &args[at + 1])
                && args[..at].iter().all(|weights| literal(weights).is_some())
                && args.get(at + 2).is_none_or(ignores_length);
            args[at] = Arc::new(Column::new("vector", 0));
            Ok(Transformed::new(part.with_new_children(args)?, true, TreeNodeRecursion::Jump))
        });
        let (key, (vector, query)) = (replaced.ok().filter(|_| is_restored)?.data, operands?);
        let index = gin_index(&vector, LookupKind::Lexemes, layout, &Predicate::ids(&self.table_columns))?;
        // A query from the FROM clause is constant, but need not be a literal.
        let query = collect_columns(&query).is_empty().then(|| without_rows(&query).ok())??;
        Some(IndexedRank { index, query: tsquery(&query)?, key })
    }
}

/// A call of a ranking function, with the position of its tsvector. The query follows the tsvector, and weights may precede it.
fn rank_call(expr: &Expression) -> Option<(&ScalarFunctionExpr, usize)> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let at = match call.args() {
        _ if !matches!(call.name(), "ts_rank" | "ts_rank_cd") => return None,
        [_, _] => 0,
        [first, _, _] => usize::from(matches!(literal(first), Some(ScalarValue::List(_)))),
        [_, _, _, _] => 1,
        _ => return None,
    };
    Some((call, at))
}

/// The key of each tsvector, as a number that is greater for the rows that come first.
fn ranks(key: &Expression, vectors: &BinaryArray, descending: bool) -> Result<Vec<f64>> {
    let unknown = || Error::internal("the index does not determine a rank");
    // The rank of an empty tsvector differs from that of one which merely lacks the query's lexemes.
    if vectors.iter().flatten().any(|vector| quiver_text::Vector::new(vector).is_empty()) {
        return Err(unknown());
    }
    let schema = Arc::new(Schema::new(vec![SqlType::Tsvector.field("vector", true)]));
    let batch = RecordBatch::try_new(schema, vec![Arc::new(vectors.clone())])?;
    let keys =
        key.evaluate(&batch).and_then(|keys| keys.into_array(vectors.len())).map_err(from_datafusion)?;
    let ordered =
        |key: Option<f64>| key.filter(|key| !key.is_nan()).map(|key| if descending { key } else { -key });
    cast(&keys, &DataType::Float64)?
        .as_primitive::<Float64Type>()
        .iter()
        .map(|key| ordered(key).ok_or_else(unknown))
        .collect()
}
