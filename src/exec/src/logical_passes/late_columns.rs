//! Fetches long values after a `LIMIT`, so that joins, groups, windows and sorts do not copy them for the rows that it discards.
//! Without a limit, they are fetched after the groups of `GROUP BY` a primary key, after a random sample, and after a filter on a
//! window function.
//!
//! Until then, such a column keeps its name and position, but holds the id of its row.
//!
//! ```text
//! Limit                    FetchColumns: docs.embedding
//!   Sort                     Limit
//!     Join          =>         Sort
//!       docs                     Join
//!       tags                       Projection: row id AS embedding
//!                                    docs
//!                                  tags
//! ```

use super::passed_columns::{among_inputs, columns, over, source};
use crate::QueryContext;
use crate::context::Statement;
use crate::expressions::distances::is_distance;
use crate::expressions::effects::may_change;
use crate::expressions::subqueries::subquery_of;
use crate::operators::fetch_columns::{FetchColumns, FetchedColumn, Order};
use crate::plan_nodes::locks_rows;
use crate::scan::table::{CollectionTable, ROW_COLUMN, unique_column};
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::settings::RuleSet;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchema, internal_err};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{
    Aggregate, Expr, Extension, FetchType, LogicalPlan, Projection, SkipType, Sort, TableScan,
};
use quiver_base::ColumnId;
use quiver_catalog::{Index, IndexMethod};
use quiver_functions::SAMPLED_BY_SEED;
use std::sync::Arc;

/// The most rows that are fetched late. Each may need a block of its own.
const FETCHED_ROWS_MAX: usize = 4_096;
/// The table must have at least this many rows, and this many for each row of the limit.
const TABLE_ROWS_MIN: usize = 1_000;
const TABLE_ROWS_PER_FETCHED: usize = 8;
/// From this offset on, even a plain scan or sort discards enough rows.
const SKIPPED_ROWS_MIN: usize = 64;

/// Rewrites the optimised plan of a whole statement.
pub(crate) fn fetched_late(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    // A gateway keeps no copy of what query nodes read, and the recheck of a locked row has other leaves than tables.
    let statement = state.config().get_extension::<QueryContext>();
    let statement = statement.filter(|it| it.methods.rules == RuleSet::All && it.query_nodes.is_none());
    let Some(statement) = statement else { return Ok(plan) };
    let discards_rows = |node: &LogicalPlan| {
        Ok(page_of(node).is_some() || is_grouped(node) || is_sample(node) || filters_window(node))
    };
    // A search reads the columns of only the rows that it has found.
    let searches = |node: &LogicalPlan| {
        let visited = node.apply_expressions(|expr| Ok(if is_search_key(expr) { Stop } else { Continue }));
        Ok(visited? == Stop)
    };
    if !plan.exists(discards_rows)? || plan.exists(searches)? || locks_rows(&plan) {
        return Ok(plan);
    }
    rewritten(plan, Above::default(), statement.as_ref()).data()
}

/// The operators above a node that may pass a demand down to its scans, which a fetch would stop.
#[derive(Clone, Copy, Default)]
struct Above {
    limit: bool,
    join: bool,
}

/// Puts a fetch above the topmost nodes that gain by it.
fn rewritten(node: LogicalPlan, above: Above, statement: &dyn Statement) -> Result<Transformed<LogicalPlan>> {
    let new = match page_of(&node) {
        Some((skipped, rows)) => {
            let is_copied = |path: &[Place<'_>]| {
                skipped >= SKIPPED_ROWS_MIN || path.iter().any(|it| copies_rows(it.0) || sorts_all_rows(it.0))
            };
            with_fetch(&node, late_columns(&node, rows, is_copied, statement), Order::OfInput)?
        }
        None if above.limit => None,
        None if let LogicalPlan::Projection(list) = &node
            && is_grouped(&list.input) =>
        {
            return without_unread_keys(node, statement)?
                .transform_data(|node| node.map_children(|it| rewritten(it, above, statement)));
        }
        None if is_grouped(&node) => {
            with_fetch(&node, late_columns(&node, 0, |_| true, statement), Order::OfTable)?
        }
        None if above.join => None,
        None if is_sample(&node) => {
            with_fetch(&node, late_columns(&node, 0, |_| true, statement), Order::OfInput)?
        }
        None if filters_window(&node) => {
            let mut columns = late_columns(&node, 0, |_| true, statement);
            // Many rows may pass, in any order. Only local vectors can be read one by one at no extra cost.
            columns.retain(|it| {
                fixed_width(node.schema().field(it.reference).data_type()).is_some()
                    && statement.unrecorded_snapshots(&it.table).is_ok_and(|shards| shards[0].is_local())
            });
            with_fetch(&node, columns, Order::OfInput)?
        }
        None => None,
    };
    let is_limit = matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Sort(Sort { fetch: Some(_), .. }));
    let above = Above { limit: above.limit || is_limit, join: above.join || node.inputs().len() > 1 };
    match new {
        Some(new) => Ok(Transformed::yes(new)),
        None => node.map_children(|input| rewritten(input, above, statement)),
    }
}

/// The rows that a node skips and returns, if it has a limit.
fn page_of(node: &LogicalPlan) -> Option<(usize, usize)> {
    let page = match node {
        LogicalPlan::Sort(sort) => (0, sort.fetch?),
        LogicalPlan::Limit(limit) => match (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?) {
            (SkipType::Literal(skip), FetchType::Literal(fetch)) => (skip, fetch?),
            _ => return None,
        },
        _ => return None,
    };
    (page.1 <= FETCHED_ROWS_MAX).then_some(page)
}

/// Whether a node is an aggregate with several keys, or its `HAVING`.
fn is_grouped(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Aggregate(groups) => groups.group_expr.len() > 1,
        // A projection restores the keys that are grouped in another form, such as `jsonb`.
        LogicalPlan::Filter(filter) => match filter.input.as_ref() {
            LogicalPlan::Projection(list) => is_grouped(&list.input),
            input => is_grouped(input),
        },
        _ => false,
    }
}

/// Whether an expression gives random values and has no effects.
fn is_random(expr: &Expr) -> bool {
    let is_seeded =
        |part: &Expr| Ok(matches!(part, Expr::ScalarFunction(call) if call.name() == SAMPLED_BY_SEED));
    (expr.is_volatile() || expr.exists(is_seeded).unwrap_or(false)) && !may_change(expr)
}

/// Whether a node takes a random sample of a table's rows.
fn is_sample(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    let mut input = filter.input.as_ref();
    while let LogicalPlan::SubqueryAlias(alias) = input {
        input = &alias.input;
    }
    matches!(input, LogicalPlan::TableScan(_)) && is_random(&filter.predicate)
}

/// Whether a node sorts by a random or computed key, for which no index and no bound lets the scan skip a row.
fn sorts_all_rows(node: &LogicalPlan) -> bool {
    let LogicalPlan::Sort(sort) = node else { return false };
    let Some(first) = sort.expr.first() else { return false };
    let (key, rows) = match (sort.input.as_ref(), first.expr.try_as_col()) {
        (LogicalPlan::Projection(list), Some(column)) => {
            let Some(at) = list.schema.maybe_index_of_column(column) else { return false };
            (list.expr[at].clone().unalias(), list.input.as_ref())
        }
        (input, _) => (first.expr.clone(), input),
    };
    let operands = key.column_refs();
    let is_computed = key.try_as_col().is_none() && !operands.is_empty();
    is_random(&key)
        || is_computed && operands.into_iter().all(|it| is_scanned_in_full(it, rows) == Some(true))
}

/// Whether an operand of a sort key comes straight from a table in which no index can serve that key or a filter.
fn is_scanned_in_full(operand: &Column, rows: &LogicalPlan) -> Option<bool> {
    let path = path_of(rows, rows.schema().maybe_index_of_column(operand)?)?;
    let (LogicalPlan::TableScan(scan), at) = *path.last()? else { return None };
    let provider = source_as_provider(&scan.source).ok()?;
    let table = &provider.downcast_ref::<CollectionTable>()?.table;
    let id = |name: &str| table.columns.iter().find(|it| !it.dropped && it.name == name).map(|it| it.id);
    let operand = id(scan.projected_schema.field(at).name())?;
    let filtered = scan.filters.iter().flat_map(|filter| filter.column_refs());
    let filtered: Vec<ColumnId> = filtered.map(|column| id(&column.name)).collect::<Option<_>>()?;
    let may_serve = |index: &Index| {
        let texts = index.columns.iter().filter_map(|key| key.expression.as_ref()).chain(&index.predicate);
        let mut read =
            index.columns.iter().map(|key| key.column).chain(texts.flat_map(|it| it.columns.iter().copied()));
        read.any(|it| filtered.contains(&it) || it == operand && index.method == IndexMethod::BTree)
    };
    let is_limited = path.iter().any(|it| matches!(it.0, LogicalPlan::Limit(_) | LogicalPlan::Sort(_)));
    Some(!is_limited && !table.indexes.iter().any(may_serve))
}

/// Whether a node filters the rows of a window, as `row_number() = 1` does.
fn filters_window(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    match filter.input.as_ref() {
        // A projection drops the keys of the window that the query does not select.
        LogicalPlan::Projection(list) => matches!(*list.input, LogicalPlan::Window(_)),
        input => matches!(input, LogicalPlan::Window(_)),
    }
}

/// The long columns of a node that nothing below it reads, among those whose paths pass a test.
fn late_columns(
    node: &LogicalPlan,
    rows: usize,
    is_wanted: impl Fn(&[Place<'_>]) -> bool,
    statement: &dyn Statement,
) -> Vec<FetchedColumn> {
    let may_be_long = |at: &usize| {
        fixed_width(node.schema().field(*at).data_type()).is_none_or(|bytes| bytes > VARYING_BYTES)
    };
    let late = |at| {
        let path = path_of(node, at).filter(|path| is_wanted(path))?;
        let (LogicalPlan::TableScan(scan), column) = *path.last()? else { return None };
        let is_unread = |_: &FetchedColumn| path.windows(2).all(|step| only_passes(step[0], step[1]));
        long_column(scan, column, at, rows, statement).filter(is_unread)
    };
    (0..node.schema().fields().len()).filter(may_be_long).filter_map(late).collect()
}

/// A node with some of its columns fetched above it; `None` if there are none.
fn with_fetch(node: &LogicalPlan, fetched: Vec<FetchedColumn>, order: Order) -> Result<Option<LogicalPlan>> {
    if fetched.is_empty() {
        return Ok(None);
    }
    let positions: Vec<usize> = fetched.iter().map(|column| column.reference).collect();
    let fetch = FetchColumns::new(with_row_ids(node, &positions)?, fetched, order, node.schema())?;
    let rows = LogicalPlan::Extension(Extension { node: Arc::new(fetch) });
    let (mut list, own) = (columns(node.schema()), columns(rows.schema()));
    for (at, value) in positions.into_iter().zip(own.into_iter().skip(list.len())) {
        let (table, field) = node.schema().qualified_field(at);
        list[at] = value.alias_qualified(table.cloned(), field.name());
    }
    Ok(Some(LogicalPlan::Projection(Projection::try_new(list, Arc::new(rows))?)))
}

/// A projection over groups, with row ids in place of the long keys that it drops.
fn without_unread_keys(list: LogicalPlan, statement: &dyn Statement) -> Result<Transformed<LogicalPlan>> {
    let groups = list.inputs()[0];
    let unread = late_columns(groups, 0, |path| readers(&list, path[0]) == 0, statement);
    let positions: Vec<usize> = unread.iter().map(|column| column.reference).collect();
    if positions.is_empty() {
        return Ok(Transformed::no(list));
    }
    let groups = with_row_ids(groups, &positions)?;
    over(list, vec![groups]).map(Transformed::yes)
}

fn is_search_key(expr: &Expr) -> bool {
    let is_fusion = |part: &Expr| Ok(matches!(part, Expr::WindowFunction(call) if call.fun.name() == "rrf"));
    is_distance(expr) || expr.exists(is_fusion).unwrap_or(true)
}

/// Whether a node copies, holds or rejects more rows than a limit above it needs.
fn copies_rows(node: &LogicalPlan) -> bool {
    matches!(
        node,
        LogicalPlan::Join(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Filter(_)
    )
}

/// A node and the position of a column in its result.
type Place<'a> = (&'a LogicalPlan, usize);

/// The places through which a column comes from a table, from the top down.
fn path_of(plan: &LogicalPlan, at: usize) -> Option<Vec<Place<'_>>> {
    let mut path = vec![(plan, at)];
    while let Some(&(node, at)) = path.last().filter(|(node, _)| !matches!(node, LogicalPlan::TableScan(_))) {
        let (side, at) = source_in_rows(node, at)?;
        path.push((node.inputs()[side], at));
    }
    Some(path)
}

/// As [`source`], and also through the nodes that hold rows.
fn source_in_rows(node: &LogicalPlan, at: usize) -> Option<(usize, usize)> {
    match node {
        LogicalPlan::Sort(_) | LogicalPlan::Limit(_) => Some((0, at)),
        LogicalPlan::Window(window) => (at < window.input.schema().fields().len()).then_some((0, at)),
        LogicalPlan::Aggregate(groups) if !matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => {
            among_inputs(node, groups.group_expr.get(at)?.try_as_col()?)
        }
        _ => source(node, at),
    }
}

/// Whether a node would return the same rows if a column of its input held row ids.
fn only_passes((node, own): Place<'_>, column: Place<'_>) -> bool {
    match (node, readers(node, column)) {
        (LogicalPlan::Projection(_), readers) => readers == 1,
        (LogicalPlan::Aggregate(groups), readers) => readers == 1 && has_key_of_row(node, groups, own),
        (_, readers) => readers == 0,
    }
}

/// The number of a node's expressions that may read a column of its input.
fn readers(node: &LogicalPlan, (input, at): Place<'_>) -> usize {
    let column = Column::from(input.schema().qualified_field(at));
    let reads = |part: &Expr| {
        Ok(part.try_as_col() == Some(&column)
            || subquery_of(part).is_some_and(|it| !it.outer_ref_columns.is_empty()))
    };
    node.expressions().iter().filter(|expr| expr.exists(reads).unwrap_or(true)).count()
}

/// Whether groups are told apart by a unique key of the row from which one of their keys comes.
fn has_key_of_row(node: &LogicalPlan, groups: &Aggregate, at: usize) -> bool {
    // A shared plan can be both sides of a join, so the sides are compared, and not the nodes.
    let sides = |path: &[Place<'_>]| -> Vec<_> {
        path.iter().map(|(node, at)| source_in_rows(node, *at).map(|(side, _)| side)).collect()
    };
    let Some(own) = path_of(node, at) else { return false };
    (0..groups.group_expr.len()).filter(|key| *key != at).filter_map(|key| path_of(node, key)).any(|key| {
        matches!(key.last(), Some((LogicalPlan::TableScan(scan), column))
            if unique_column(scan, scan.projected_schema.field(*column).name()) == Some(true))
            && sides(&key) == sides(&own)
    })
}

/// The column at a position of a scan, if its values are long and its table is large enough for a limit of `rows`.
fn long_column(
    scan: &TableScan,
    at: usize,
    reference: usize,
    rows: usize,
    statement: &dyn Statement,
) -> Option<FetchedColumn> {
    let provider = source_as_provider(&scan.source).ok()?;
    let (provider, field) = (provider.downcast_ref::<CollectionTable>()?, scan.projected_schema.field(at));
    // A row id does not tell its shard.
    let table = Some(&provider.table).filter(|it| !it.is_partitioned() && it.shards.len() == 1)?;
    let column = table.columns.iter().find(|it| !it.dropped && it.name == *field.name())?.id;
    let (table_rows, long_bytes) = provider.size(statement, |name| name == field.name())?;
    let bytes = fixed_width(field.data_type()).unwrap_or(long_bytes);
    let is_large = table_rows >= TABLE_ROWS_MIN.max(rows * TABLE_ROWS_PER_FETCHED);
    (bytes > VARYING_BYTES && is_large).then(|| FetchedColumn {
        table: table.clone(),
        column,
        reference,
        bytes,
    })
}

/// A plan whose columns at some positions hold the ids of the rows from which they come.
fn with_row_ids(plan: &LogicalPlan, positions: &[usize]) -> Result<LogicalPlan> {
    if let LogicalPlan::TableScan(scan) = plan {
        return scan_with_row_ids(scan, positions);
    }
    let sources: Vec<_> = positions.iter().filter_map(|at| source_in_rows(plan, *at)).collect();
    let input = |(side, input): (usize, &LogicalPlan)| {
        let own: Vec<usize> = sources.iter().filter(|it| it.0 == side).map(|it| it.1).collect();
        if own.is_empty() { Ok(input.clone()) } else { with_row_ids(input, &own) }
    };
    let inputs = plan.inputs().into_iter().enumerate().map(input).collect::<Result<_>>()?;
    let mut node = plan.clone();
    if let LogicalPlan::Projection(list) = &mut node {
        // The metadata of an alias would give the ids the SQL type of the values.
        for at in positions {
            if let Expr::Alias(alias) = &mut list.expr[*at] {
                alias.metadata = None;
            }
        }
    }
    over(node, inputs)
}

fn scan_with_row_ids(scan: &TableScan, positions: &[usize]) -> Result<LogicalPlan> {
    let provider = source_as_provider(&scan.source)?;
    let Some(CollectionTable { table, .. }) = provider.downcast_ref() else {
        return internal_err!("a column is fetched from a relation that is not a table");
    };
    let source = provider_as_source(CollectionTable::new(table.clone(), true));
    let (all, mut list) = (source.schema(), columns(&scan.projected_schema));
    let row_id = Expr::Column(Column::new(Some(scan.table_name.clone()), ROW_COLUMN));
    let mut projection = Vec::new();
    for (at, (table, field)) in scan.projected_schema.iter().enumerate() {
        if positions.contains(&at) {
            list[at] = row_id.clone().alias_qualified(table.cloned(), field.name());
        } else if field.name() != ROW_COLUMN {
            projection.push(all.index_of(field.name())?);
        }
    }
    projection.push(all.index_of(ROW_COLUMN)?);
    let schema = DFSchema::try_from_qualified_schema(scan.table_name.clone(), &all.project(&projection)?)?;
    let scan = TableScan {
        source,
        projection: Some(projection),
        projected_schema: Arc::new(schema),
        ..scan.clone()
    };
    Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(LogicalPlan::TableScan(scan)))?))
}
