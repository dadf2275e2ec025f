//! The keys of a fusion that finds the first rows by each key separately. A key that no search serves, such as a date, may have an
//! ordered index. Without one it reads all rows, but computes no other values for them.

use crate::expressions::columns::{Output, outputs_of, substitute};
use crate::plan_nodes::{Expression, Plan};
use crate::search::pattern::is_constant;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Schema};
use datafusion::error::Result;
use datafusion::physical_expr::{PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_functions::{NUMERIC_KEY, operator_of};

/// A key of the fusion.
#[derive(Clone, Debug)]
pub(super) struct Key {
    /// Its position among the arguments of `rrf`, which decides its weight.
    pub(super) number: usize,
    /// The key over its own input.
    pub(super) expr: Expression,
    /// Whether it is a `<@>`.
    pub(super) is_score: bool,
    /// The columns of the fusion's rows over that input, unless it has these already.
    pub(super) outputs: Option<Vec<Expression>>,
}

impl Key {
    /// Takes over the projections at the top of the key's input, and returns the plan below them.
    pub(super) fn below_projections(&mut self, mut input: &Plan) -> Result<Plan> {
        while let Some(projection) = input.downcast_ref::<ProjectionExec>() {
            let below: Vec<Output> = outputs_of(projection);
            self.expr = substitute(self.expr.clone(), &below)?;
            self.outputs = Some(match self.outputs.take() {
                Some(above) => above.into_iter().map(|it| substitute(it, &below)).collect::<Result<_>>()?,
                None => below.into_iter().map(|(value, _)| value).collect(),
            });
            input = projection.input();
        }
        Ok(input.clone())
    }

    /// The order of the value with which the key strictly rises or falls, as `-votes` and `now() - created` do.
    pub(super) fn column_order(&self, schema: &Schema) -> Option<PhysicalSortExpr> {
        let (mut value, mut descending) = (&self.expr, false);
        while let Some(call) = value.downcast_ref::<ScalarFunctionExpr>() {
            (value, descending) = match (call.name(), call.args()) {
                (NUMERIC_KEY | "interval_key" | "extract_epoch", [inner]) => (inner, descending),
                ("numeric_uminus", [inner]) => (inner, !descending),
                (name, [constant, inner])
                    if (name == "timestamptz_mi" || operator_of(call.fun()) == Some("-"))
                        && is_constant(constant) =>
                {
                    (inner, !descending)
                }
                _ => break,
            };
        }
        // Arithmetic on other types can round, and NaN would come first in a falling order.
        let ty = value.data_type(schema).ok()?;
        let is_exact = ty.is_signed_integer() || matches!(ty, DataType::Date32 | DataType::Timestamp(..));
        (is_exact || value == &self.expr)
            .then(|| PhysicalSortExpr::new(value.clone(), SortOptions { descending, nulls_first: false }))
    }
}
