//! Simplifies expressions by an explicit list of rewrites.
//!
//! DataFusion's own simplifier is not used, because its rewrites cannot be selected one by one and several of them change answers: it
//! intersects IN lists as if parameters were distinct constants and NULL an ordinary value, takes `x # x` for 0 and `-(a & b)` for
//! `-a | -b`, and trusts nullability that outer joins and scalar subqueries do not keep.
//!
//! A rewrite belongs in [`REWRITES`] only if it gives the same value, NULL included, for every row and for every value of every
//! parameter, and calls no volatile function more or less often than PostgreSQL would. It may remove an error but never add one.

mod calls;
mod comparisons;
mod conditions;
mod constants;
mod limits;
mod lists;
mod rule;

pub(crate) use limits::{
    computed_counts, evaluated_count, has_count, with_counts, with_evaluated_counts, with_first_row_only,
};
pub(crate) use rule::SimplifyExpressions;

use crate::settings::RuleSet;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, ScalarUDF, Volatility};

/// Returns the replacement of an expression whose operands are already simplified, or `None`. A rewrite that returns a replacement may
/// have taken parts out of the expression.
type Rewrite = fn(&mut Expr, &Simplifier) -> Result<Option<Expr>>;

/// The rewrites in the order in which they are tried, each with the smallest rule set that has it.
const REWRITES: [(Rewrite, RuleSet); 20] = [
    (calls::expand_placeholder_function, RuleSet::Basic),
    (calls::simplify_own_function, RuleSet::Basic),
    (calls::remove_repeated_sort_keys, RuleSet::Basic),
    (conditions::and_or_with_constant, RuleSet::Basic),
    (conditions::case_with_constant_condition, RuleSet::Basic),
    (lists::separate_computed_items, RuleSet::Basic),
    (comparisons::expand_between, RuleSet::Basic),
    (conditions::case_with_constant_operand, RuleSet::All),
    (calls::field_of_new_row, RuleSet::All),
    (calls::declared_dimensions, RuleSet::All),
    (comparisons::constant_to_the_right, RuleSet::All),
    (comparisons::null_operand, RuleSet::All),
    (comparisons::boolean_constant, RuleSet::All),
    (comparisons::remove_cast, RuleSet::All),
    (comparisons::like_without_wildcard, RuleSet::All),
    (conditions::push_down_not, RuleSet::All),
    (conditions::remove_repeated_condition, RuleSet::All),
    (conditions::factor_common_conditions, RuleSet::All),
    (lists::expand_short_list, RuleSet::All),
    (lists::merge_comparisons, RuleSet::All),
];

/// A rewrite builds new operands, which the next pass simplifies. No expression needs more passes for its basic rewrites.
const PASSES_MAX: usize = 4;

/// Simplifies expressions over one schema.
pub(crate) struct Simplifier {
    context: SimplifyContext,
    props: ExecutionProps,
    rules: RuleSet,
    /// Whether a stable function may be called now. It may not in an expression that later statements use, such as `DEFAULT now()`.
    calls_stable: bool,
}

impl Simplifier {
    /// A simplifier for the expressions of the current statement.
    pub(crate) fn new(context: SimplifyContext, rules: RuleSet) -> Simplifier {
        let mut props = ExecutionProps::new();
        props.config_options = Some(context.config_options().clone());
        Simplifier { context, props, rules, calls_stable: true }
    }

    /// This simplifier for expressions that outlive the statement.
    pub(crate) fn for_later_statements(self) -> Simplifier {
        Simplifier { calls_stable: false, ..self }
    }

    /// Simplifies an expression whose types are coerced.
    pub(crate) fn simplify(&self, mut expr: Expr) -> Result<Transformed<Expr>> {
        let mut is_changed = false;
        for _ in 0..PASSES_MAX {
            let mut is_rewritten = false;
            let passed = expr.transform_up(|mut part| {
                if matches!(part, Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_)) {
                    return Ok(Transformed::no(part));
                }
                if let Some(value) = constants::fold(&part, self) {
                    return Ok(Transformed::yes(value));
                }
                for (rewrite, _) in REWRITES.iter().filter(|(_, set)| self.rules.includes(*set)) {
                    if let Some(rewritten) = rewrite(&mut part, self)? {
                        is_rewritten = true;
                        return Ok(Transformed::yes(rewritten));
                    }
                }
                Ok(Transformed::no(part))
            })?;
            is_changed |= passed.transformed;
            expr = passed.data;
            if !is_rewritten {
                break;
            }
        }
        Ok(Transformed::new_transformed(expr, is_changed))
    }

    /// Whether a function returns the same result now as it would when the expression is evaluated.
    fn may_call(&self, function: &ScalarUDF) -> bool {
        match function.signature().volatility {
            Volatility::Immutable => true,
            Volatility::Stable => self.calls_stable,
            Volatility::Volatile => false,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
