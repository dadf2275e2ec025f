//! A query without ORDER BY returns the rows of a sorted subquery in that order, also if it joins them.
//!
//! SQL does not promise this, but PostgreSQL's plans usually give it, and programs rely on it: they join the result of a search
//! with other tables, or put a LIMIT around a function that ends with ORDER BY. The engine reorders rows in joins and drops the
//! sort below them. The subquery's keys are therefore carried up as hidden columns, and the outer query sorts by them. Rows that
//! have an order without a sort, such as those of a function, are numbered for this purpose (`positions.rs`).

use super::positions::{
    Position, has_few_rows, has_lookup, joins_by_key, lateral_query, may_become_join, reads_table,
};
use super::set_returning::has_set;
use super::sorting::SortKey;
use super::targets::Targets;
use crate::bind::build::{alias, calls_only_stable, columns, filter, has_subquery, join, project, subquery};
use crate::bind::types::keys::check_order;
use arrow::datatypes::FieldRef;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, TableReference};
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, Join, JoinType, Limit, LogicalPlan, Window};
use quiver_base::{Result, SqlType};
use quiver_types::{from_datafusion, is_vector_like};
use std::sync::Arc;

/// Begins the names of the hidden columns. No name in a statement is this long.
const KEY: &str = "value by which the subquery that the row comes from is sorted, at position";

/// A plan with a hidden column for each key of the sorted subquery in it.
struct Carried {
    plan: LogicalPlan,
    /// The subquery's keys, for their directions.
    keys: Vec<Sort>,
    /// The names of the hidden columns.
    names: Vec<String>,
    /// Whether the rows pass an operator that may reorder them.
    may_reorder: bool,
    /// Set if the key is the position of a row in its source.
    position: Option<Position>,
    /// Whether a join may have repeated a row.
    is_joined: bool,
    /// The number of joins that pair each row with all rows of their other side. Sorting those would be costly, above all under a
    /// LIMIT.
    products: usize,
}

/// The kind of order that is looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Sort,
    /// The keys of DISTINCT ON. Only aggregates look for this order, because every join with such a query would need a sort for
    /// it.
    DistinctKeys,
    Position,
}

impl Carried {
    /// The order of a plan's rows, if it has to be restored for the query above that computes `exprs`. `is_needed` decides that
    /// for the order of a sort.
    fn of(
        rows: &LogicalPlan,
        exprs: &[Expr],
        is_needed: impl Fn(&Carried) -> bool,
    ) -> Result<Option<Carried>> {
        if let Some(sorted) = carried(rows, Origin::Sort, false)? {
            return Ok(Some(sorted).filter(is_needed));
        }
        let numbered = carried(rows, Origin::Position, false)?;
        let is_kept = |it: &Carried| it.products == 0 && (it.may_reorder || exprs.iter().any(has_lookup));
        numbered.filter(is_kept).map(Carried::stable).transpose()
    }

    /// Adds a last key that keeps the copies of a row in their order, because the engine's sort is not stable.
    fn stable(self) -> Result<Carried> {
        if !self.is_joined {
            return Ok(self);
        }
        let last = numbered(&self.plan, Position::Listed)?;
        let (keys, names) = ([self.keys, last.keys].concat(), [self.names, last.names].concat());
        Ok(Carried { plan: last.plan, keys, names, ..self })
    }

    fn into_order(self, targets: &mut Targets) -> (LogicalPlan, Vec<SortKey>) {
        let Carried { plan, keys, names, .. } = self;
        let order = keys.iter().zip(targets.exprs.len()..).map(|(key, target)| SortKey::like(key, target));
        let order = order.collect();
        targets.exprs.extend(key_columns(&plan, &names));
        (plan, order)
    }
}

/// The rows of FROM and WHERE, and the order that they inherit if the engine would not keep it by itself. Its keys are added to
/// `targets`.
pub(super) fn inherited_order(
    rows: LogicalPlan,
    targets: &mut Targets,
    has_limit: bool,
) -> Result<(LogicalPlan, Vec<SortKey>)> {
    // The filter of a correlated subquery becomes a join too.
    let is_correlated = || matches!(&rows, LogicalPlan::Filter(it) if it.predicate.contains_outer());
    // A filter with a function stays above the subquery's sort, which could then not use an index for the limit.
    let has_function = || matches!(&rows, LogicalPlan::Filter(it) if calls_only_stable(&it.predicate));
    let is_needed = |it: &Carried| {
        it.may_reorder
            || targets.exprs.iter().any(|it| has_subquery(it) || has_limit && has_set(it))
            || has_limit && (is_correlated() || has_function())
    };
    Ok(match Carried::of(&rows, &targets.exprs, is_needed)? {
        Some(carried) => carried.into_order(targets),
        None => (rows, Vec::new()),
    })
}

/// Whether rows have an order that the subqueries of some targets would lose.
pub(super) fn loses_order(rows: &LogicalPlan, targets: &Targets) -> Result<bool> {
    Ok(targets.exprs.iter().any(has_lookup) && Carried::of(rows, &targets.exprs, |_| true)?.is_some())
}

/// The rows of a window, and the order in which it returns them. Its key is added to `targets`.
pub(super) fn order_of_window(
    rows: &LogicalPlan,
    targets: &mut Targets,
) -> Result<(LogicalPlan, Vec<SortKey>)> {
    Ok(numbered(rows, Position::Listed)?.into_order(targets))
}

/// Rows with the keys of their inherited order as hidden columns, and the order by these. `calls` are the functions that take
/// them.
pub(super) fn with_sort_keys(rows: &LogicalPlan, calls: &[Expr]) -> Result<Option<(LogicalPlan, Vec<Sort>)>> {
    let carried = match carried(rows, Origin::DistinctKeys, false)? {
        None => Carried::of(rows, calls, |_| true)?,
        by_keys => by_keys,
    };
    Ok(carried.map(|Carried { plan, keys, names, .. }| {
        let order =
            keys.iter().zip(key_columns(&plan, &names)).map(|(key, column)| key.with_expr(column)).collect();
        (plan, order)
    }))
}

/// Whether a column is such a hidden one.
pub(super) fn is_sort_key(column: &str) -> bool {
    column.starts_with(KEY)
}

/// Has the engine run a sorted lateral subquery for each row in turn, so that a LIMIT around the join can stop it early.
pub(super) fn with_sort_kept(plan: LogicalPlan) -> LogicalPlan {
    match matches!(below_lists(&plan), LogicalPlan::Sort(_)) {
        true => LogicalPlan::Limit(Limit { skip: None, fetch: None, input: Arc::new(plan) }),
        false => plan,
    }
}

/// The first node of a plan that is not a select list.
fn below_lists(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Projection(list) => below_lists(&list.input),
        other => other,
    }
}

fn key_columns(plan: &LogicalPlan, names: &[String]) -> Vec<Expr> {
    plan.schema().iter().filter(|(_, field)| names.contains(field.name())).map(Expr::from).collect()
}

/// Builds a node again over an input that has the hidden columns of these names.
type Rebuild<'a> = &'a dyn Fn(LogicalPlan, &[String]) -> Result<LogicalPlan>;

/// The names for some hidden columns. The rows may already have those of a subquery further in.
fn key_names(sides: &[&LogicalPlan], count: usize) -> Vec<String> {
    let is_free = |name: &String| !sides.iter().any(|it| it.schema().has_column_with_unqualified_name(name));
    (0..).map(|at| format!("{KEY} {at}")).filter(is_free).take(count).collect()
}

fn numbered(rows: &LogicalPlan, position: Position) -> Result<Carried> {
    let names = key_names(&[rows], 1);
    // DataFusion cannot plan the same call in two windows, so this one differs from the query's own `row_number() OVER ()`.
    let number = row_number_udwf().as_ref().clone().with_aliases([KEY]).call(Vec::new()).alias(&names[0]);
    let plan =
        LogicalPlan::Window(Window::try_new(vec![number], Arc::new(rows.clone())).map_err(from_datafusion)?);
    let keys = key_columns(&plan, &names).into_iter().map(|key| key.sort(true, false)).collect();
    Ok(Carried {
        plan,
        keys,
        names,
        may_reorder: false,
        position: Some(position),
        is_joined: false,
        products: 0,
    })
}

fn with_distinct_keys(first: &DistinctOn) -> Result<Carried> {
    let keys: Vec<Sort> = first.sort_expr.iter().flatten().take(first.on_expr.len()).cloned().collect();
    let names = key_names(&[&first.input, &LogicalPlan::Distinct(Distinct::On(first.clone()))], keys.len());
    let hidden = keys.iter().zip(&names).map(|(key, name)| key.expr.clone().alias(name));
    let outputs = first.select_expr.iter().cloned().chain(hidden).collect();
    let with_keys =
        DistinctOn::try_new(first.on_expr.clone(), outputs, first.sort_expr.clone(), first.input.clone());
    let plan = LogicalPlan::Distinct(Distinct::On(with_keys.map_err(from_datafusion)?));
    Ok(Carried { plan, keys, names, may_reorder: false, position: None, is_joined: false, products: 0 })
}

/// A join with a sorted lateral query, in the order of a nested loop: by the left row, and then by the keys of that query.
///
/// Numbers for the left rows would keep conditions from reaching their tables. Unless those rows come from a list, the values
/// that the query reads of them therefore stand for their position.
fn with_lateral_order(pair: &Join, is_limited: bool) -> Result<Option<Carried>> {
    let (LogicalPlan::SubqueryAlias(named), Some(query)) = (pair.right.as_ref(), lateral_query(&pair.right))
    else {
        return Ok(None);
    };
    let is_paired = pair.on.is_empty() && matches!(pair.join_type, JoinType::Inner | JoinType::Left);
    if !is_paired || query.max_rows() == Some(1) {
        return Ok(None);
    }
    let Some(inner) = carried(query, Origin::Sort, true)? else { return Ok(None) };
    let left = match carried(&pair.left, Origin::Sort, is_limited)? {
        // The engine runs a query with a LIMIT or without a table for each row in turn.
        None if matches!(below_lists(query), LogicalPlan::Limit(_)) || !reads_table(query) => {
            return Ok(None);
        }
        None => carried(&pair.left, Origin::Position, is_limited)?,
        sorted => sorted,
    };
    let is_lateral = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Subquery(_)));
    let read = match &left {
        Some(listed) if listed.position.is_some() && !listed.is_joined => Vec::new(),
        // The rows of another lateral query may have an order for which there are no keys.
        None if pair.left.exists(is_lateral).map_err(from_datafusion)? => return Ok(None),
        _ => keys_read(query, &pair.left),
    };
    let (left, mut keys, mut names) = match left {
        Some(Carried { plan, keys, names, .. }) => (plan, keys, names),
        None => (pair.left.as_ref().clone(), Vec::new(), Vec::new()),
    };
    let free = key_names(&[&left, &inner.plan], read.len() + inner.names.len());
    let of_right = &free[read.len()..];
    let with_keys = |rows: LogicalPlan, own: Vec<Expr>, keys: Vec<Expr>, names: &[String]| {
        project(
            rows,
            own.into_iter().chain(keys.into_iter().zip(names).map(|(key, name)| key.alias(name))).collect(),
        )
    };
    let inner_keys = key_columns(&inner.plan, &inner.names);
    let right = with_keys(inner.plan, columns(query), inner_keys, of_right)?;
    let right = alias(LogicalPlan::Subquery(subquery(right)), named.alias.clone())?;
    let pairs = join(left, pair.join_type, right, pair.filter.clone())?;
    // Hidden columns are found in the order of the schema, so those of the right side move behind the new ones.
    let (own, last): (Vec<Expr>, Vec<Expr>) = columns(&pairs)
        .into_iter()
        .partition(|it| it.try_as_col().is_none_or(|it| !of_right.contains(&it.name)));
    keys.extend(read.iter().map(|it| it.clone().sort(true, false)).chain(inner.keys));
    let plan = with_keys(pairs, own, [read, last].concat(), &free)?;
    names.extend(free);
    Ok(Some(Carried { plan, keys, names, may_reorder: true, position: None, is_joined: false, products: 0 }))
}

/// The columns of some rows that a lateral query reads, as far as they are cheap to sort by.
fn keys_read(query: &LogicalPlan, rows: &LogicalPlan) -> Vec<Expr> {
    let read = query.all_out_ref_exprs();
    let is_read = |column: &Column| {
        read.iter().any(|it| matches!(it, Expr::OuterReferenceColumn(_, it) if it == column))
    };
    let is_plain =
        |ty: SqlType| !ty.arrow_type().is_nested() && !is_vector_like(&ty) && check_order(&ty).is_ok();
    let is_key = |it: &(Option<&TableReference>, &FieldRef)| {
        is_read(&Column::from(*it)) && SqlType::of_field(it.1).is_some_and(is_plain)
    };
    rows.schema().iter().filter(is_key).map(Expr::from).collect()
}

/// Follows the rows of a plan down to the first node whose order they can have. `is_limited`: a LIMIT above chooses among them.
fn carried(plan: &LogicalPlan, origin: Origin, is_limited: bool) -> Result<Option<Carried>> {
    let over = |input: &LogicalPlan, may_reorder: bool, node: Rebuild<'_>| {
        let is_limited = is_limited || matches!(plan, LogicalPlan::Limit(_));
        let Some(below) = carried(input, origin, is_limited)? else { return Ok(None) };
        Ok(Some(Carried {
            plan: node(below.plan, &below.names)?,
            may_reorder: may_reorder || below.may_reorder,
            ..below
        }))
    };
    let reorders = |expr: &Expr| if origin == Origin::Sort { has_subquery(expr) } else { has_lookup(expr) };
    match plan {
        _ if origin == Origin::Position
            && let Some(position) = Position::of(plan) =>
        {
            numbered(plan, position).map(Some)
        }
        LogicalPlan::Sort(sort) if origin == Origin::Sort => {
            let rows = if is_limited || sort.fetch.is_some() { plan } else { &sort.input };
            let names = key_names(&[rows], sort.expr.len());
            let keys = sort.expr.iter().zip(&names).map(|(key, name)| key.expr.clone().alias(name));
            let plan = project(rows.clone(), columns(rows).into_iter().chain(keys).collect())?;
            Ok(Some(Carried {
                plan,
                keys: sort.expr.clone(),
                names,
                may_reorder: false,
                position: None,
                is_joined: false,
                products: 0,
            }))
        }
        LogicalPlan::Distinct(Distinct::On(first)) if origin == Origin::DistinctKeys => {
            with_distinct_keys(first).map(Some)
        }
        LogicalPlan::Limit(limit) => over(&limit.input, false, &|input, _| {
            Ok(LogicalPlan::Limit(Limit { input: Arc::new(input), ..limit.clone() }))
        }),
        LogicalPlan::SubqueryAlias(it) => over(&it.input, false, &|input, _| alias(input, it.alias.clone())),
        LogicalPlan::Filter(it) => {
            let rows =
                over(&it.input, reorders(&it.predicate), &|input, _| filter(input, it.predicate.clone()))?;
            // The condition of a join may stand in WHERE.
            let keys = joins_by_key(&it.predicate);
            Ok(rows.map(|rows| Carried { products: rows.products.saturating_sub(keys), ..rows }))
        }
        LogicalPlan::Projection(list) => {
            over(&list.input, list.expr.iter().any(reorders), &|input, names| {
                let outputs = list.expr.iter().cloned().chain(key_columns(&input, names)).collect();
                project(input, outputs)
            })
        }
        LogicalPlan::Join(it)
            if origin == Origin::Sort
                && let Some(both) = with_lateral_order(it, is_limited)? =>
        {
            Ok(Some(both))
        }
        LogicalPlan::Join(it) if it.on.is_empty() && origin != Origin::DistinctKeys => {
            let joined = |left, right| join(left, it.join_type, right, it.filter.clone());
            // PostgreSQL keeps the order of an array in a lateral join, but usually not in any other.
            let is_kept = |side: &Carried| side.position != Some(Position::Listed);
            let lateral = lateral_query(&it.right);
            let may_reorder = origin == Origin::Sort || lateral.is_none_or(may_become_join);
            let by_left = match it.join_type {
                JoinType::Inner | JoinType::Left => {
                    over(&it.left, may_reorder, &|left, _| joined(left, (*it.right).clone()))?
                }
                _ => None,
            };
            let found = match (by_left.filter(|left| is_kept(left) || lateral.is_some()), it.join_type) {
                (None, JoinType::Inner | JoinType::Right) => {
                    over(&it.right, true, &|right, _| joined((*it.left).clone(), right))?.filter(is_kept)
                }
                (found, _) => found,
            };
            let is_by_key = it.filter.as_ref().is_some_and(|on| joins_by_key(on) > 0)
                || lateral.is_some_and(|query| !may_become_join(query) || has_few_rows(query));
            Ok(found.map(|rows| Carried {
                is_joined: true,
                products: rows.products + usize::from(!is_by_key),
                ..rows
            }))
        }
        _ => Ok(None),
    }
}
