//! The optimizer's rules, in the order in which they run.
//!
//! Every rule is named here, so that an upgrade of DataFusion enables nothing by itself. The tests fail when DataFusion adds, removes or
//! renames a rule. `docs/internals/optimizer.md` records what each rule was checked for.

use crate::correlated::{CorrelatedToJoins, FiltersBeforeSubqueries, SubqueriesOnDemand};
use crate::effects::after_settings::SubqueriesAfterSettings;
use crate::effects::lock_rules::{NarrowLocks, PrepareRechecks};
use crate::effects::on_demand::EffectsOnDemand;
use crate::index_plans::first_rows::FirstRowsByIndex;
use crate::index_plans::min_max::ExtremesByOrder;
use crate::index_plans::offsets::OffsetsByIndex;
use crate::index_plans::pages::PagesInRounds;
use crate::index_plans::sort_bounds::SortBounds;
use crate::joins::PlanJoins;
use crate::joins::index_join::IndexJoins;
use crate::joins::merge_join::ChooseMergeJoins;
use crate::joins::outer_joins::ReduceOuterJoins;
use crate::joins::removal::RemoveUnusedJoins;
use crate::joins::sorts::SortsAboveJoins;
use crate::logical_passes::distinct_counts::DistinctCounts;
use crate::operators::append::UnionsInOrder;
use crate::operators::cancel::Stops;
use crate::operators::subqueries::SubqueryErrorsOnDemand;
use crate::optimizer::calls_after_top_k::CallsAfterTopK;
use crate::optimizer::collected_values::CollectedValuesAsParameters;
use crate::optimizer::constant_row::ConstantsBesideRows;
use crate::optimizer::distinct_keys::DistinctAsAggregate;
use crate::optimizer::expansions_in_order::ExpansionsInOrder;
use crate::optimizer::float_keys::EqualZerosInSorts;
use crate::optimizer::kept_sorts::KeepObservedSorts;
use crate::optimizer::nested_unions::FlattenUnions;
use crate::optimizer::operands_once::OperandsOnce;
use crate::optimizer::top_k_pushdown::PushDownTopK;
use crate::optimizer::unread_values::SkipUnreadValues;
use crate::optimizer::vector_groups::VectorGroupsByKey;
use crate::optimizer::volatile_after_sort::SortsBeforeVolatile;
use crate::recursion::Recursions;
use crate::search::{FirstRowsOfFusion, VectorTopK};
use crate::settings::RuleSet;
use crate::short_circuit::{
    BelowFences, FiltersBeforeArguments, ProjectionsAboveFilters, PushDownFiltersInOrder,
};
use crate::simplify::SimplifyExpressions;
use crate::workarounds::distinct_aggregates::DistinctAsGroups;
use crate::workarounds::effects_at_offsets::OffsetsAboveEffects;
use crate::workarounds::empty_unions::PruneEmptyUnionInputs;
use crate::workarounds::filter_pushdown::CarefulPushdown;
use crate::workarounds::functional_dependencies::WithoutDependencies;
use crate::workarounds::item_labels::KeepItemLabels;
use crate::workarounds::join_conditions::{CarefulJoinKeys, CarefulJoinOrder};
use crate::workarounds::join_input_order::HideFalseOrders;
use crate::workarounds::join_key_labels::UnlabelledJoinKeys;
use crate::workarounds::limits_above_groups::LimitsAboveGroups;
use crate::workarounds::one_group_aggregates::AggregatesForEachGroup;
use crate::workarounds::padded_constants::HidePaddedConstants;
use crate::workarounds::sorts_at_offsets::SortsStopAtOffsets;
use crate::workarounds::volatile_constants::MarkVolatileValues;
use crate::workarounds::window_keys::PlainWindowKeys;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_duplicated_expr::EliminateDuplicatedExpr;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_group_by_constant::EliminateGroupByConstant;
use datafusion::optimizer::eliminate_join::EliminateJoin;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::optimize_unions::OptimizeUnions;
use datafusion::optimizer::{AnalyzerRule, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::ensure_coop::EnsureCooperative;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_optimizer::limit_pushdown::LimitPushdown;
use datafusion::physical_optimizer::limit_pushdown_past_window::LimitPushPastWindows;
use datafusion::physical_optimizer::limited_distinct_aggregation::LimitedDistinctAggregation;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::pushdown_sort::PushdownSort;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_optimizer::topk_repartition::TopKRepartition;
use datafusion::physical_optimizer::update_aggr_exprs::OptimizeAggregateOrder;
use std::sync::Arc;

type Analysis = Arc<dyn AnalyzerRule + Send + Sync>;
type Logical = Arc<dyn OptimizerRule + Send + Sync>;
pub(crate) type Physical = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The rules that run once, before the optimizer. Correlated subqueries become joins before type coercion, so that it sees the final schemas.
pub(crate) fn analysis() -> Vec<Analysis> {
    vec![
        Arc::new(SubqueriesOnDemand),
        Arc::new(PrepareRechecks),
        Arc::new(SubqueriesAfterSettings),
        Arc::new(CorrelatedToJoins),
        Arc::new(ResolveGroupingFunction::new()),
        Arc::new(OperandsOnce),
        Arc::new(TypeCoercion::new()),
        Arc::new(SortsBeforeVolatile),
        Arc::new(MarkVolatileValues),
    ]
}

/// The rules for logical plans. They are repeated until a pass changes nothing.
pub(crate) fn logical(set: RuleSet) -> Vec<Logical> {
    use RuleSet::{All, Basic};
    let without_dependencies = |rule: Logical| -> Logical { Arc::new(WithoutDependencies(rule)) };
    let rules: Vec<(RuleSet, Logical)> = vec![
        (All, Arc::new(FlattenUnions)),
        (Basic, Arc::new(OptimizeUnions::new())),
        (Basic, Arc::new(SimplifyExpressions(set))),
        (Basic, without_dependencies(Arc::new(DistinctAsAggregate::default()))),
        (All, without_dependencies(Arc::new(EliminateJoin::new()))),
        (Basic, Arc::new(DecorrelatePredicateSubquery::new())),
        (Basic, Arc::new(CarefulJoinKeys(Arc::new(ExtractEquijoinPredicate::new())))),
        (All, without_dependencies(Arc::new(EliminateDuplicatedExpr::new()))),
        (Basic, Arc::new(EliminateFilter::new())),
        (Basic, Arc::new(CarefulJoinOrder(Arc::new(EliminateCrossJoin::new())))),
        (Basic, Arc::new(EliminateLimit::new())),
        (All, Arc::new(PruneEmptyUnionInputs::default())),
        (All, Arc::new(ReduceOuterJoins)),
        (Basic, Arc::new(OffsetsAboveEffects::default())),
        (Basic, Arc::new(FiltersBeforeSubqueries)),
        (Basic, Arc::new(PushDownFiltersInOrder::default())),
        (Basic, Arc::new(NarrowLocks)),
        // A filter that has just come down through a join would be behind a new projection in the next pass.
        (All, Arc::new(FiltersBeforeSubqueries)),
        (All, Arc::new(DistinctAsGroups::default())),
        (All, Arc::new(EliminateGroupByConstant::new())),
        (Basic, Arc::new(FiltersBeforeArguments)),
        (All, Arc::new(DistinctCounts)),
        (All, Arc::new(CommonSubexprEliminate::new())),
        (All, Arc::new(PlainWindowKeys)),
        (Basic, without_dependencies(Arc::new(OptimizeProjections::new()))),
        (All, Arc::new(RemoveUnusedJoins)),
        (All, Arc::new(CollectedValuesAsParameters)),
        // These three look for limits that have reached their sorts.
        (All, Arc::new(ConstantsBesideRows)),
        (All, Arc::new(PushDownTopK)),
        (All, Arc::new(ExtremesByOrder)),
        (Basic, Arc::new(UnlabelledJoinKeys)),
        (Basic, Arc::new(KeepItemLabels)),
    ];
    set.choose(rules)
}

/// The rules for physical plans. Each runs once.
pub(crate) fn physical(set: RuleSet, memory_limit_bytes: usize) -> Vec<Physical> {
    use RuleSet::{All, Basic};
    let push_down_projections = || Arc::new(ProjectionsAboveFilters(Arc::new(ProjectionPushdown::new())));
    let rules: Vec<(RuleSet, Physical)> = vec![
        (Basic, Arc::new(HidePaddedConstants)),
        (Basic, Arc::new(Recursions)),
        // The query's own order is recorded as a requirement before any sort is removed.
        (Basic, Arc::new(OutputRequirements::new_add_mode())),
        (Basic, Arc::new(VectorTopK)),
        (All, Arc::new(PagesInRounds)),
        (All, Arc::new(ChooseMergeJoins { memory_limit_bytes })),
        (All, Arc::new(AggregateStatistics::new())),
        (Basic, Arc::new(PlanJoins(set))),
        (Basic, Arc::new(HideFalseOrders)),
        (All, Arc::new(LimitedDistinctAggregation::new())),
        (Basic, Arc::new(VectorGroupsByKey)),
        (All, Arc::new(BelowFences(CarefulPushdown(FilterPushdown::new())))),
        (Basic, ensure_requirements()),
        (All, Arc::new(CombinePartialFinalAggregate::new())),
        (Basic, Arc::new(OptimizeAggregateOrder::new())),
        (All, push_down_projections()),
        (Basic, Arc::new(OutputRequirements::new_remove_mode())),
        (All, Arc::new(LimitPushPastWindows::new())),
        // A LIMIT has to reach a filter to stop the calls of a function with effects.
        (Basic, Arc::new(LimitPushdown::new())),
        (All, Arc::new(TopKRepartition::new())),
        (All, push_down_projections()),
        (All, Arc::new(CallsAfterTopK)),
        (All, Arc::new(PushdownSort::new())),
        (Basic, Arc::new(EnsureCooperative::new())),
        (All, Arc::new(CarefulPushdown(FilterPushdown::new_post_optimization()))),
        (Basic, Arc::new(SanityCheckPlan::new())),
        (Basic, Arc::new(UnionsInOrder)),
        (All, Arc::new(FirstRowsByIndex)),
        (All, Arc::new(FirstRowsOfFusion)),
        (Basic, Arc::new(EqualZerosInSorts)),
        // Without this rule, a LIMIT would not end a huge series below a sort.
        (Basic, Arc::new(ExpansionsInOrder)),
        (All, Arc::new(SortBounds)),
        (Basic, Arc::new(AggregatesForEachGroup)),
        (Basic, Arc::new(EffectsOnDemand)),
        (Basic, Arc::new(KeepItemLabels)),
        (Basic, Arc::new(Stops)),
        (All, Arc::new(SkipUnreadValues)),
        (All, Arc::new(IndexJoins)),
        (All, Arc::new(OffsetsByIndex)),
        (Basic, Arc::new(SubqueryErrorsOnDemand)),
    ];
    set.choose(rules)
}

/// The rule that adds the sorts and repartitions that operators need, and removes the others.
pub(crate) fn ensure_requirements() -> Physical {
    let rule = Arc::new(SortsAboveJoins(Arc::new(EnsureRequirements::new())));
    Arc::new(SortsStopAtOffsets(Arc::new(LimitsAboveGroups(Arc::new(KeepObservedSorts(rule))))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logical_passes::{IDLE_FOR_ONE_TABLE, IDLE_WITHOUT_SORT_OR_LIMIT, ONE_TABLE_RULES};
    use datafusion::optimizer::{Analyzer, Optimizer};
    use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;

    /// Checks that DataFusion's rules are, in order, those that are used here and those that are left out on purpose.
    fn assert_accounted_for(theirs: Vec<&str>, ours: Vec<&str>, unused: &[&str]) {
        let (left_out, used): (Vec<&str>, Vec<&str>) = theirs.iter().partition(|name| unused.contains(name));
        assert_eq!(left_out, unused, "DataFusion has removed or renamed a rule that is left out");
        let ours: Vec<&str> = ours.into_iter().filter(|name| theirs.contains(name)).collect();
        assert_eq!(used, ours, "DataFusion's rules have changed: audit them, then list them here");
    }

    #[test]
    fn every_analyzer_rule_of_datafusion_is_accounted_for() {
        let (theirs, ours) = (Analyzer::new().rules, analysis());
        let [theirs, ours] = [&theirs, &ours].map(|rules| rules.iter().map(|rule| rule.name()).collect());
        assert_accounted_for(theirs, ours, &[]);
    }

    #[test]
    fn every_logical_rule_of_datafusion_is_accounted_for() {
        let unused = [
            // The analyser has already rewritten ANY and ALL.
            "rewrite_set_comparison",
            // DataFusion disables this rule by default.
            "unions_to_filter",
            // All correlated subqueries have been replaced before these two would run.
            "scalar_subquery_to_join",
            "decorrelate_lateral_join",
            // DataFusion disables this rule by default.
            "filter_null_join_keys",
            // `ReduceOuterJoins` replaces it.
            "eliminate_outer_join",
            // These two push struct fields into a scan that can read them separately, but our scan reads whole columns.
            "extract_leaf_expressions",
            "push_down_leaf_projections",
        ];
        let (theirs, ours) = (Optimizer::new().rules, logical(RuleSet::All));
        let [theirs, ours] = [&theirs, &ours].map(|rules| rules.iter().map(|rule| rule.name()).collect());
        assert_accounted_for(theirs, ours, &unused);
    }

    #[test]
    fn every_physical_rule_of_datafusion_is_accounted_for() {
        let unused = [
            // DataFusion disables this rule by default.
            "WindowTopN",
            // If a group's key is NULL, it returns the groups in a different order than the plan declares.
            "LimitAggregation",
            // DataFusion disables this rule by default.
            "HashJoinBuffering",
        ];
        let (theirs, ours) = (PhysicalOptimizer::new().rules, physical(RuleSet::All, 0));
        let [theirs, ours] = [&theirs, &ours].map(|rules| rules.iter().map(|rule| rule.name()).collect());
        assert_accounted_for(theirs, ours, &unused);
    }

    #[test]
    fn the_rules_that_are_chosen_by_name_exist() {
        let (logical, physical) = (logical(RuleSet::All), physical(RuleSet::All, 0));
        for name in ONE_TABLE_RULES.into_iter().chain(IDLE_FOR_ONE_TABLE).chain(IDLE_WITHOUT_SORT_OR_LIMIT) {
            let is_analysis = analysis().iter().any(|rule| rule.name() == name);
            assert!(is_analysis || logical.iter().any(|rule| rule.name() == name), "there is no rule {name}");
        }
        for name in crate::optimizer::physical_passes::SKIPPED_WHERE_IDLE {
            assert!(physical.iter().any(|rule| rule.name() == name), "there is no rule {name}");
        }
    }
}
