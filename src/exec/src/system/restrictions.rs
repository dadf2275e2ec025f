//! Derives restrictions on the columns of system relations from the filters and joins of a logical plan.

use super::SystemRelation;
use super::origins::{column_of, origin, uncast};
use super::reduction::{Reduction, Restriction, Scan, Source};
use super::scan::NumberedScan;
use crate::correlated::is_volatile;
use crate::expressions::lists::{Listed, OneOf};
use crate::expressions::params::{Param, ParamReader};
use crate::expressions::subqueries::has_subquery;
use crate::settings::RuleSet;
use crate::short_circuit::{lowered, lowered_expr};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType, NullEquality};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Operator, TableScan};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use std::sync::{Arc, OnceLock};

/// Returns the system relation that a scan reads, if it reads one.
type RelationOf = fn(&TableScan) -> Option<Arc<dyn SystemRelation>>;

/// The plan with scans of system relations that share one [`Reduction`]; `None` if it has no such scans. The plan must be optimised, and
/// have slots for its parameters.
pub(crate) fn with_lookups(
    plan: &LogicalPlan,
    relation_of: RelationOf,
    rules: RuleSet,
    props: &ExecutionProps,
) -> Result<Option<LogicalPlan>> {
    let stop_at_relation = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) if relation_of(scan).is_some() => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    };
    if rules == RuleSet::Basic || plan.apply_with_subqueries(stop_at_relation)? != TreeNodeRecursion::Stop {
        return Ok(None);
    }
    // A WITH query that is read twice has one provider for two scans, so each scan first gets a provider of its own.
    let (shared, mut scans) = (Arc::new(OnceLock::new()), Vec::new());
    let numbered = plan.clone().transform_up_with_subqueries(|node| {
        let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
        let Some(relation) = relation_of(&scan) else {
            return Ok(Transformed::no(LogicalPlan::TableScan(scan)));
        };
        let provider =
            NumberedScan { number: scans.len(), schema: relation.schema(), reduction: shared.clone() };
        scans.push(Scan::new(relation, scan.projection.clone())?);
        scan.source = provider_as_source(Arc::new(provider));
        Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
    })?;
    // The number of calls of a volatile function would change if rows disappeared before a filter or join that is above the call.
    let is_pure = !is_volatile(plan);
    let mut collector = Collector { scans, params: Vec::new(), props };
    let plan = numbered.data.transform_down_with_subqueries(|node| {
        match &node {
            LogicalPlan::Join(join) if is_pure => collector.add_join(join),
            LogicalPlan::Filter(filter) if is_pure || !is_volatile(&node) => {
                let inputs = [filter.input.as_ref()];
                for condition in collector.conditions(&filter.predicate, &inputs) {
                    collector.restrict(&filter.input, condition.column, &condition.sources);
                }
                if let Some(scan) = collector.filter_in_scan(&node)? {
                    return Ok(Transformed::yes(scan));
                }
            }
            _ => {}
        }
        Ok(Transformed::no(node))
    })?;
    shared.get_or_init(|| Arc::new(Reduction::new(collector.scans, collector.params)));
    Ok(Some(plan.data))
}

/// The number of a scan of a system relation.
fn number_of(node: &LogicalPlan) -> Option<usize> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    Some(source_as_provider(&scan.source).ok()?.downcast_ref::<NumberedScan>()?.number)
}

/// A predicate holds only if a column of an input has one of the values of `sources`.
struct Condition {
    input: usize,
    column: usize,
    sources: Vec<Source>,
}

struct Collector<'a> {
    scans: Vec<Scan>,
    /// The parameters that any of the collected expressions reads.
    params: Vec<ParamReader>,
    props: &'a ExecutionProps,
}

impl Collector<'_> {
    fn add_join(&mut self, join: &Join) {
        if join.null_aware || join.null_equality != NullEquality::NullEqualsNothing {
            return;
        }
        // Whether the rows of each side have no effect on the result unless they have a partner.
        let needs_partner = match join.join_type {
            JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => [true, true],
            JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => [false, true],
            JoinType::Right | JoinType::RightAnti | JoinType::RightMark => [true, false],
            JoinType::Full => return,
        };
        let inputs = [join.left.as_ref(), join.right.as_ref()];
        let mut conditions =
            join.filter.as_ref().map_or_else(Vec::new, |filter| self.conditions(filter, &inputs));
        for (left, right) in &join.on {
            for (input, key, partner) in [(0, left, right), (1, right, left)] {
                if let Some(column) = column_of(key, inputs[input])
                    && let Some(sources) = self.values_of(partner, &[inputs[1 - input]])
                {
                    conditions.push(Condition { input, column, sources });
                }
            }
        }
        for condition in conditions.iter().filter(|condition| needs_partner[condition.input]) {
            self.restrict(inputs[condition.input], condition.column, &condition.sources);
        }
    }

    /// The conditions that follow from a predicate over the columns of `inputs`.
    fn conditions(&mut self, predicate: &Expr, inputs: &[&LogicalPlan]) -> Vec<Condition> {
        let compared = match predicate {
            Expr::Alias(alias) => return self.conditions(&alias.expr, inputs),
            // The mark of a condition that is evaluated after others.
            Expr::ScalarFunction(call) if call.name() == "in_turn" => {
                return self.conditions(&call.args[0], inputs);
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                let mut both = self.conditions(left, inputs);
                both.extend(self.conditions(right, inputs));
                return both;
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                let (mut common, others) = (self.conditions(left, inputs), self.conditions(right, inputs));
                common.retain_mut(|one| {
                    let other =
                        others.iter().find(|other| (other.input, other.column) == (one.input, one.column));
                    other.map(|other| one.sources.extend_from_slice(&other.sources)).is_some()
                });
                return common;
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                vec![(&**left, self.values_of(right, inputs)), (&**right, self.values_of(left, inputs))]
            }
            Expr::InList(list) if !list.negated => {
                let items = list.list.iter().map(|item| self.values_of(item, inputs));
                vec![(&*list.expr, items.collect::<Option<Vec<_>>>().map(|items| items.concat()))]
            }
            Expr::Like(like)
                if !like.negated
                    && !like.case_insensitive
                    && like.escape_char.is_none_or(|it| it == '\\') =>
            {
                vec![(
                    &*like.expr,
                    self.constant(&like.pattern).map(|pattern| vec![Source::Matches(pattern)]),
                )]
            }
            _ if let Some((value, list)) = OneOf::of_call(predicate) => {
                vec![(value, self.constant(list).map(|list| vec![Source::Items(list)]))]
            }
            _ if let Some((value, members)) = Listed::of_call(predicate) => {
                vec![(value, Some(vec![Source::Listed(members.values().clone())]))]
            }
            _ => Vec::new(),
        };
        let condition = |(value, sources): (&Expr, Option<Vec<Source>>)| {
            let (input, column) = column_among(value, inputs)?;
            Some(Condition { input, column, sources: sources? })
        };
        compared.into_iter().filter_map(condition).collect()
    }

    /// Sources that together have all values of an expression over the columns of `inputs`.
    fn values_of(&mut self, expr: &Expr, inputs: &[&LogicalPlan]) -> Option<Vec<Source>> {
        if let Some((input, column)) = column_among(expr, inputs) {
            return self.values_in(inputs[input], column);
        }
        match uncast(expr, &DFSchema::empty()) {
            Expr::ScalarSubquery(query) if query.outer_ref_columns.is_empty() => {
                self.values_in(&query.subquery, 0)
            }
            _ => Some(vec![Source::Value(self.constant(expr)?)]),
        }
    }

    /// Sources that together have all values of a column of a plan.
    fn values_in(&mut self, node: &LogicalPlan, column: usize) -> Option<Vec<Source>> {
        if let Some(scan) = number_of(node) {
            return Some(vec![Source::Scan { scan, column }]);
        }
        if let Some(origin) = origin(node, column) {
            return self.values_in(origin.input, origin.column);
        }
        let parts: Option<Vec<_>> = match node {
            LogicalPlan::Projection(list) => return self.values_of(&list.expr[column], &[]),
            LogicalPlan::Union(union) => {
                union.inputs.iter().map(|input| self.values_in(input, column)).collect()
            }
            LogicalPlan::Values(rows) => {
                rows.values.iter().map(|row| self.values_of(&row[column], &[])).collect()
            }
            LogicalPlan::Unnest(unnest) => {
                let lists = self.values_in(&unnest.input, *unnest.dependency_indices.get(column)?)?;
                let items = |list| match list {
                    Source::Value(list) => Some(vec![Source::Items(list)]),
                    _ => None,
                };
                lists.into_iter().map(items).collect()
            }
            _ => None,
        };
        Some(parts?.concat())
    }

    /// Records that the rows of `node` matter only if `column` has a value of `sources`, for the scans from which the column comes.
    fn restrict(&mut self, node: &LogicalPlan, column: usize, sources: &[Source]) {
        if let Some(scan) = number_of(node) {
            self.scans[scan].restrictions.push(Restriction { column, sources: sources.to_vec() });
        } else if let LogicalPlan::Union(union) = node {
            union.inputs.iter().for_each(|input| self.restrict(input, column, sources));
        } else if let Some(origin) = origin(node, column).filter(|origin| origin.may_restrict) {
            self.restrict(origin.input, origin.column, sources);
        }
    }

    /// Lets a scan evaluate the filter directly above it, so that it passes only the keys of qualifying rows to other scans. Returns the scan.
    fn filter_in_scan(&mut self, node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let LogicalPlan::Filter(filter) = node else { return Ok(None) };
        let (LogicalPlan::TableScan(scan), Some(number)) = (filter.input.as_ref(), number_of(&filter.input))
        else {
            return Ok(None);
        };
        if has_subquery(&filter.predicate) {
            return Ok(None);
        }
        let predicate = match lowered(node, self.props)? {
            Some(LogicalPlan::Filter(lowered)) => lowered.predicate,
            _ => filter.predicate.clone(),
        };
        self.scans[number].predicate = Some(self.physical(&predicate, &scan.projected_schema)?);
        // DataFusion runs equal subqueries only once, and does not compare the providers of scans.
        Ok(Some(LogicalPlan::TableScan(TableScan {
            filters: vec![filter.predicate.clone()],
            ..scan.clone()
        })))
    }

    /// An expression that has one value during an execution.
    fn constant(&mut self, expr: &Expr) -> Option<Arc<dyn PhysicalExpr>> {
        if expr.any_column_refs() || expr.contains_outer() || has_subquery(expr) || expr.is_volatile() {
            return None;
        }
        let nothing = DFSchema::empty();
        self.physical(&lowered_expr(expr.clone(), &nothing, self.props).ok()?, &nothing).ok()
    }

    fn physical(&mut self, expr: &Expr, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>> {
        expr.apply(|part| {
            let reader = Param::of_call(part).map(Param::reader);
            let unknown = reader.filter(|reader| !self.params.contains(reader));
            self.params.extend(unknown);
            Ok(TreeNodeRecursion::Continue)
        })?;
        create_physical_expr(expr, schema, self.props, &PhysicalPlanningContext::default())
    }
}

/// The only input that has the column whose value `expr` always has, and the position of that column.
fn column_among(expr: &Expr, inputs: &[&LogicalPlan]) -> Option<(usize, usize)> {
    let mut found = inputs.iter().enumerate().filter_map(|(at, input)| Some((at, column_of(expr, input)?)));
    found.next().filter(|_| found.next().is_none())
}
