//! GROUP BY, aggregates and HAVING. An expression is grouped if it equals a key after analysis. Where the primary key of a table
//! is among the keys, its other columns have one value in a group and may be used as well.

use super::input_order::numbered_for;
use super::set_returning::{has_set, lift_sets};
use super::targets::Targets;
use super::totals::with_grand_total;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{
    UniqueNames, boxed, call, collect, column, columns, computed_once, contains, filter, is_written_alike,
    position_among, project, replace, subquery_of,
};
use crate::bind::clause::Clause;
use crate::bind::names::scope::{PRESENT_COLUMN, Relation, Source};
use crate::bind::types::casts::without_text_label;
use crate::bind::types::keys;
use datafusion::common::Column;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::functions_aggregate::expr_fn::{count, first_value};
use datafusion::logical_expr::{Aggregate, Case, Expr, GroupingSet, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast::{self, GroupByExpr};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::ConstraintKind;
use quiver_functions::{equality_key, group_value, grouping_key, typed_as};
use quiver_types::from_datafusion;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The maximum numbers of grouping sets and of CUBE elements, as in PostgreSQL.
const SETS_MAX: usize = 4_096;
const CUBE_MAX: usize = 12;

/// The grouping sets of a GROUP BY, each a list of targets. A plain GROUP BY has one set.
type Sets = Vec<Vec<usize>>;

fn too_many_sets() -> Error {
    Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        format!("too many grouping sets present (maximum {SETS_MAX})"),
    )
}

fn is_aggregate(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(_))
}

impl Analyzer<'_> {
    /// Analyses GROUP BY into grouping sets. Returns `None` if there is no GROUP BY.
    pub(super) fn group_by(&mut self, clause: &GroupByExpr, targets: &mut Targets) -> Result<Option<Sets>> {
        let items = match clause {
            GroupByExpr::Expressions(items, modifiers) if modifiers.is_empty() => items,
            GroupByExpr::All(modifiers) if modifiers.is_empty() => {
                let is_computed = |part: &Expr| is_aggregate(part) || matches!(part, Expr::WindowFunction(_));
                let keys =
                    (1..=targets.names.len()).filter(|at| !contains(&targets.exprs[at - 1], is_computed));
                let keys: Vec<_> =
                    keys.map(|at| ast::Expr::value(ast::Value::Number(at.to_string(), false))).collect();
                return Ok(Some(vec![self.group_keys(&keys, targets)?]));
            }
            other => return Err(Error::unsupported(other.to_string())),
        };
        let mut all: Sets = vec![Vec::new()];
        let is_distinct = items.first().is_some_and(quiver_parser::is_distinct_marker);
        for item in &items[usize::from(is_distinct)..] {
            let sets = self.sets_of(item, targets)?;
            if all.len() * sets.len() > SETS_MAX {
                return Err(too_many_sets());
            }
            all = all.iter().flat_map(|one| sets.iter().map(|set| [one.as_slice(), set].concat())).collect();
        }
        if is_distinct {
            let mut seen = HashSet::new();
            all.retain(|set| seen.insert(set.iter().copied().collect::<BTreeSet<_>>()));
        }
        Ok((!items.is_empty()).then_some(all))
    }

    fn sets_of(&mut self, item: &ast::Expr, targets: &mut Targets) -> Result<Sets> {
        let mut parts = |lists: &[Vec<ast::Expr>]| {
            lists.iter().map(|keys| self.group_keys(keys, targets)).collect::<Result<Sets>>()
        };
        Ok(match item {
            ast::Expr::GroupingSets(sets) => parts(sets)?,
            ast::Expr::Rollup(lists) if lists.len() >= SETS_MAX => return Err(too_many_sets()),
            ast::Expr::Rollup(lists) => {
                let parts = parts(lists)?;
                (0..=parts.len()).rev().map(|end| parts[..end].concat()).collect()
            }
            ast::Expr::Cube(lists) if lists.len() > CUBE_MAX => {
                return Err(Error::new(
                    SqlState::TOO_MANY_COLUMNS,
                    format!("CUBE is limited to {CUBE_MAX} elements"),
                ));
            }
            ast::Expr::Cube(lists) => {
                let parts = parts(lists)?;
                let subset = |bits: usize| {
                    (0..parts.len())
                        .filter(|at| bits >> at & 1 == 1)
                        .flat_map(|at| parts[at].clone())
                        .collect()
                };
                (0..1 << parts.len()).rev().map(subset).collect()
            }
            ast::Expr::Tuple(keys) => vec![self.group_keys(keys, targets)?],
            key => vec![self.group_keys(std::slice::from_ref(key), targets)?],
        })
    }

    fn group_keys(&mut self, written: &[ast::Expr], targets: &mut Targets) -> Result<Vec<usize>> {
        let key = |key| {
            let (at, _) = self.target_of(key, targets, Clause::GroupBy)?;
            let expr = &targets.exprs[at];
            // An output column was analysed as a part of the select list, which allows more.
            if contains(expr, is_aggregate) || self.reads_passed_aggregate(expr, 0) {
                Clause::GroupBy.allow_aggregate()?;
            }
            if contains(expr, |part| matches!(part, Expr::WindowFunction(_))) {
                Clause::GroupBy.allow_window()?;
            }
            keys::check_equality(&self.typing().of(expr)?)?;
            Ok(at)
        };
        written.iter().map(key).collect()
    }

    /// The groups of a plan that pass HAVING. Afterwards the targets read the keys and aggregates of these groups.
    pub(super) fn grouped(
        &self,
        input: LogicalPlan,
        sets: Sets,
        mut having: Option<Expr>,
        targets: &mut [Expr],
    ) -> Result<LogicalPlan> {
        let mut keys: Vec<Expr> = Vec::new();
        // Two output columns with the same expression are separate keys if a grouping set may omit one of them.
        let (has_sets, mut key_targets) = (sets.len() > 1, Vec::new());
        let mut key_of = |target: usize| {
            let key = without_text_label(targets[target].clone());
            let is_same = |(known, other): (&usize, &Expr)| *known == target || !has_sets && *other == key;
            key_targets.iter().zip(&keys).position(is_same).unwrap_or_else(|| {
                keys.push(key);
                key_targets.push(target);
                keys.len() - 1
            })
        };
        let mut sets: Sets = sets.into_iter().map(|set| set.into_iter().map(&mut key_of).collect()).collect();
        for set in &mut sets {
            let mut seen = HashSet::new();
            set.retain(|key| seen.insert(*key));
        }
        // A part that reads columns is grouped if it repeats a key, although their volatile subqueries have different names.
        // The arguments of an aggregate are computed apart from the keys.
        if !self.volatile_subqueries.is_empty() {
            for expr in targets.iter_mut().chain(&mut having) {
                replace(expr, |part| {
                    if is_aggregate(part) {
                        return Some(part.clone());
                    }
                    let equal = keys.iter().find(|key| *key == part);
                    let is_repeated = |key: &&Expr| key.any_column_refs() && is_written_alike(key, part);
                    equal.or_else(|| keys.iter().find(is_repeated)).cloned()
                })?;
            }
        }

        // `calls` holds the parts of the targets that the aggregates replace, in the same order.
        let mut calls = Vec::new();
        let (results, mut passed): (Vec<Column>, Vec<Expr>) =
            self.scope.passed_aggregates.iter().cloned().unzip();
        targets.iter().chain(&having).chain(&passed).for_each(|expr| collect(expr, is_aggregate, &mut calls));
        let mut aggregates = calls.clone();
        for (column, is_in_subquery) in self.ungrouped(targets.iter().chain(&having).chain(&passed), &keys) {
            if results.contains(&column) {
                continue;
            }
            let is_in_all_sets = |key: &Expr| sets.iter().all(|set| set.iter().any(|at| keys[*at] == *key));
            let (relation, at) =
                self.scope.owner(&column).ok_or_else(|| Error::internal("a column is not in scope"))?;
            // The whole row of an outer-joined relation may be read if all its columns are keys. Its hidden column then needs no
            // key.
            let is_presence = column.name == PRESENT_COLUMN;
            if !is_presence {
                let key = primary_key_among(relation, is_in_all_sets).filter(|_| !sets.is_empty());
                let (table, key) = key.ok_or_else(|| not_grouped(relation, at, is_in_subquery))?;
                self.binder.note_key(table, key);
            }
            let column = Expr::Column(column);
            if is_in_subquery || !is_presence && keys::can_group(&self.typing().of(&column)?) {
                sets.iter_mut().for_each(|set| set.push(keys.len()));
                keys.push(column);
            } else {
                aggregates.push(first_value(column.clone(), Vec::new()));
                calls.push(column);
            }
        }

        let (mut plan, key_values, call_values) = self.aggregation(input, &keys, sets, aggregates)?;
        let is_constant = |expr: &Expr| matches!(expr, Expr::Literal(..) | Expr::Placeholder(_));
        let key_value =
            |part: &Expr| keys.iter().position(|key| key == part).map(|at| key_values[at].clone());
        let mut position = position_among(&calls);
        let mut value = |part: &Expr| match position(part) {
            Some(at) => Some(call_values[at].clone()),
            None if is_constant(part) => None,
            None => key_value(part),
        };
        for (at, expr) in targets.iter_mut().chain(&mut having).chain(&mut passed).enumerate() {
            let own = key_targets.iter().position(|target| *target == at).filter(|key| keys[*key] == *expr);
            let own = own.map(|key| key_values[key].clone());
            match own.or_else(|| key_value(expr).filter(|_| !is_constant(expr))) {
                Some(key) => *expr = key,
                None => replace(expr, &mut value)?,
            }
        }
        if !passed.is_empty() {
            let named = passed
                .into_iter()
                .zip(results)
                .map(|(value, it)| value.alias_qualified(it.relation, it.name));
            let all = columns(&plan).into_iter().chain(named).collect();
            plan = project(plan, all)?;
        }
        match having {
            Some(condition) => filter(plan, condition),
            None => Ok(plan),
        }
    }

    /// The columns of this level that expressions read outside of keys and aggregates, each with whether a subquery reads it.
    fn ungrouped<'e>(&self, exprs: impl Iterator<Item = &'e Expr>, keys: &[Expr]) -> Vec<(Column, bool)> {
        let mut found: Vec<(Column, bool)> = Vec::new();
        let mut note =
            |column: &Column, is_in_subquery: bool| match found.iter_mut().find(|(known, _)| known == column)
            {
                Some((_, known)) => *known |= is_in_subquery,
                None if keys.iter().any(|key| key.try_as_col() == Some(column)) => {}
                None => found.push((column.clone(), is_in_subquery)),
            };
        for expr in exprs {
            // The closure never fails.
            let _ = expr.apply(|part| {
                if is_aggregate(part) || keys.contains(part) {
                    return Ok(TreeNodeRecursion::Jump);
                }
                if let Expr::Column(column) = part {
                    note(column, false);
                } else if let Some(subquery) = subquery_of(part) {
                    let read = quiver_exec::outer_columns(&subquery.subquery);
                    read.iter()
                        .filter(|column| self.scope.owner(column).is_some())
                        .for_each(|column| note(column, true));
                }
                Ok(TreeNodeRecursion::Continue)
            });
        }
        found
    }

    /// Builds the aggregation node, and returns it with the expressions that read its keys and its aggregates.
    fn aggregation(
        &self,
        mut input: LogicalPlan,
        keys: &[Expr],
        sets: Sets,
        mut aggregates: Vec<Expr>,
    ) -> Result<(LogicalPlan, Vec<Expr>, Vec<Expr>)> {
        let (typing, has_sets) = (self.typing(), sets.len() > 1);
        let has_distinct =
            aggregates.iter().any(|it| matches!(it, Expr::AggregateFunction(call) if call.params.distinct));
        let mut planned = Vec::with_capacity(keys.len());
        for key in keys {
            let mut value = key.clone();
            // DataFusion's rewriting of DISTINCT aggregates loses the SQL type of a computed key.
            if has_distinct && key.try_as_col().is_none() {
                value = call(typed_as(&typing.of(key)?), vec![value]);
            }
            planned.push(value);
        }
        if planned.iter().any(has_set) {
            input = lift_sets(input, &mut planned)?;
        }
        // Where equal values differ in their bytes, the rows are grouped by a key, and an aggregate keeps the first value of each
        // group.
        let (mut names, mut shown) = (UniqueNames::beside(&input), Vec::new());
        for (at, (value, key)) in planned.iter_mut().zip(keys).enumerate() {
            let ty = typing.of(key)?;
            // The optimizer gives vectors their keys only in plain groups of stable values.
            let key_of = if has_sets || value.is_volatile() { equality_key } else { grouping_key };
            if value.is_volatile() && keys::of_group(value, &ty, key_of, &typing)?.is_some() {
                input = computed_once(input, value, &names.claim("group value"))?;
            }
            let Some(grouped) = keys::of_group(value, &ty, key_of, &typing)? else { continue };
            let first = group_value().call(vec![std::mem::replace(value, grouped)]);
            shown.push(at);
            aggregates.push(match key {
                // A subquery finds the value under the name of its column.
                Expr::Column(own) if !keys[..at].contains(key) => {
                    first.alias_qualified(own.relation.clone(), &own.name)
                }
                _ => first.alias(names.claim("group value")),
            });
        }
        // A key is computed below the aggregation if grouping sets need it as a column, or if a pushed-down filter would compute
        // it again.
        let mut computed = Vec::new();
        for (at, (value, key)) in planned.iter_mut().zip(keys).enumerate() {
            if value.try_as_col().is_some() && !keys[..at].contains(key) {
                continue;
            }
            *value = if has_sets || value.is_volatile() {
                let name = names.claim("group key");
                computed.push(std::mem::take(value).alias(&name));
                Expr::Column(Column::new_unqualified(name))
            } else if shown.contains(&at) {
                std::mem::take(value).alias(names.claim("group key"))
            } else if let Expr::Column(column) = key {
                std::mem::take(value).alias_qualified(column.relation.clone(), &column.name)
            } else if matches!(value, Expr::Cast(_)) {
                // DataFusion gives a cast the same name as its operand.
                std::mem::take(value).alias(names.claim("group key"))
            } else {
                names.distinguish(std::mem::take(value))
            };
        }
        if !computed.is_empty() {
            let all = [columns(&input), computed].concat();
            input = project(input, all)?;
        }

        let mut constants = vec![None; aggregates.len()];
        for (aggregate, constant) in aggregates.iter_mut().zip(&mut constants) {
            let Expr::AggregateFunction(function) = aggregate else { continue };
            if function.func.name() != "grouping" {
                continue;
            }
            for arg in &mut function.params.args {
                let written = without_text_label(arg.clone());
                let at = keys.iter().position(|key| is_written_alike(key, &written)).ok_or_else(|| {
                    let message =
                        "arguments to GROUPING must be grouping expressions of the associated query level";
                    Error::new(SqlState::GROUPING_ERROR, message)
                })?;
                *arg = planned[at].clone();
            }
            *constant = (!has_sets).then(|| lit(0));
        }
        let computed = aggregates.into_iter().zip(&constants).filter(|(_, constant)| constant.is_none());
        let mut aggregates: Vec<Expr> = computed.map(|(aggregate, _)| aggregate).collect();
        let count_of_aggregates = aggregates.len();
        if keys.is_empty() && aggregates.is_empty() {
            aggregates.push(count(lit(1_i64)));
        }
        let input = numbered_for(input, &mut aggregates, keys.is_empty())?;
        let aggregates: Vec<Expr> = aggregates
            .into_iter()
            .map(|it| if matches!(it, Expr::Alias(_)) { it } else { names.distinguish(it) })
            .collect();
        let group_expr = match has_sets {
            false => planned.clone(),
            true => {
                let sets = sets.iter().map(|set| set.iter().map(|at| planned[*at].clone()).collect());
                vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.collect()))]
            }
        };
        let width = aggregates.len();
        let node = Aggregate::try_new(Arc::new(input), group_expr, aggregates).map_err(from_datafusion)?;
        let field = |at| Expr::from(node.schema.qualified_field(at));
        let mut key_values = if has_sets { planned } else { (0..keys.len()).map(field).collect() };
        let mut results = (node.schema.fields().len() - width..).take(count_of_aggregates).map(field);
        let mut values: Vec<Expr> =
            constants.into_iter().filter_map(|constant| constant.or_else(|| results.next())).collect();
        for (at, first) in shown.iter().zip(values.split_off(values.len() - shown.len())) {
            // A grouping set that lacks the key shows NULL for it.
            let is_grouped = boxed(key_values[*at].clone().is_not_null());
            key_values[*at] = if has_sets {
                let value = Expr::Case(Case::new(None, vec![(is_grouped, boxed(first))], None));
                call(typed_as(&typing.of(&keys[*at])?), vec![value])
            } else {
                first
            };
        }
        Ok((with_grand_total(node).map_err(from_datafusion)?, key_values, values))
    }
}

/// One row with the value of an expression over one aggregate of all rows.
pub(in crate::bind) fn total(input: LogicalPlan, mut value: Expr) -> Result<LogicalPlan> {
    let mut aggregates = Vec::new();
    collect(&value, is_aggregate, &mut aggregates);
    let input = numbered_for(input, &mut aggregates, true)?;
    let plan = LogicalPlan::Aggregate(
        Aggregate::try_new(Arc::new(input), Vec::new(), aggregates).map_err(from_datafusion)?,
    );
    replace(&mut value, |part| is_aggregate(part).then(|| column(&plan, 0)))?;
    project(plan, vec![value.alias("array")])
}

/// The table of a relation and its primary key, if that has only columns that pass a test.
fn primary_key_among(
    relation: &Relation,
    is_key: impl Fn(&Expr) -> bool,
) -> Option<(quiver_base::TableId, u32)> {
    let Source::Table(table) = &relation.source else { return None };
    let (key, index) = table.constraints.iter().find_map(|constraint| match constraint.kind {
        ConstraintKind::PrimaryKey { index } => {
            Some((constraint.id, table.indexes.iter().find(|it| it.id == index)?))
        }
        _ => None,
    })?;
    let is_grouped = |id| {
        let column = table.columns.iter().find(|column| column.id == id);
        column.is_some_and(|column| {
            is_key(&Expr::Column(Column::new(relation.qualifier.clone(), &column.name)))
        })
    };
    index.columns.iter().all(|key| is_grouped(key.column)).then_some((table.id, key))
}

/// 42803.
fn not_grouped(relation: &Relation, at: usize, is_in_subquery: bool) -> Error {
    let name = format!("{}.{}", relation.label(), relation.column_name(at));
    let message = match is_in_subquery {
        true => format!("subquery uses ungrouped column \"{name}\" from outer query"),
        false => format!(
            "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
        ),
    };
    Error::new(SqlState::GROUPING_ERROR, message)
}
