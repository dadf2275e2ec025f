//! sum and avg of floats and intervals, with PostgreSQL's errors on overflow. Those of integers and numerics are in `numeric`.

use super::checked_sum::{IntervalSum, float_sums, interval_sums};
use super::float_sum::FloatSum;
use super::interval_mean::{self, IntervalMean};
use crate::numeric::TOTAL;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, SetMonotonicity, Signature,
    TypeSignature, Volatility,
};
use std::sync::Arc;

/// Maps the name of an aggregate in a plan to its name in SQL.
pub fn called(name: &str) -> &str {
    if name == TOTAL { "sum" } else { name }
}

/// DataFusion's aggregate, with other accumulators for floats and intervals.
pub(crate) fn exact(inner: Arc<AggregateUDF>, mean: bool) -> Arc<AggregateUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(AggregateUDF::new_from_impl(Exact { inner, mean, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Exact {
    inner: Arc<AggregateUDF>,
    mean: bool,
    signature: Signature,
}

impl Exact {
    /// Whether it is avg of intervals, which DataFusion lacks.
    fn is_over_intervals(&self, ty: Option<&DataType>) -> bool {
        self.mean && matches!(ty, Some(DataType::Interval(_)))
    }

    /// Whether it is sum of intervals, which in DataFusion wraps around.
    fn adds_intervals(&self, args: &AccumulatorArgs<'_>) -> bool {
        !self.mean && !args.is_distinct && matches!(args.return_type(), DataType::Interval(_))
    }
}

impl AggregateUDFImpl for Exact {
    fn name(&self) -> &str {
        // The name must not be "sum", or DataFusion would add up sums of integers with bigint arithmetic.
        if self.mean { self.inner.name() } else { TOTAL }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        if self.is_over_intervals(types.first()) && types.len() == 1 {
            return Ok(types.to_vec());
        }
        if self.inner.signature().type_signature == TypeSignature::UserDefined {
            return self.inner.coerce_types(types);
        }
        let fields: Vec<FieldRef> =
            types.iter().map(|ty| Arc::new(Field::new("", ty.clone(), true))).collect();
        Ok(fields_with_udf(&fields, self.inner.as_ref())?
            .iter()
            .map(|field| field.data_type().clone())
            .collect())
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        if self.is_over_intervals(types.first()) {
            return Ok(types[0].clone());
        }
        self.inner.return_type(types)
    }

    fn return_field(&self, args: &[FieldRef]) -> DfResult<FieldRef> {
        if self.is_over_intervals(args.first().map(|field| field.data_type())) {
            return Ok(Arc::new(args[0].as_ref().clone().with_name(self.name()).with_nullable(true)));
        }
        self.inner.return_field(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        if self.is_over_intervals(Some(args.return_type())) {
            return Ok(Box::new(IntervalMean::default()));
        }
        if *args.return_type() == DataType::Float64 {
            return Ok(Box::new(FloatSum::new(self.inner.accumulator(args)?)));
        }
        if self.adds_intervals(&args) {
            return Ok(Box::new(IntervalSum::default()));
        }
        self.inner.accumulator(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        if self.is_over_intervals(Some(args.return_type())) {
            return Ok(interval_mean::state_fields());
        }
        self.inner.state_fields(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        if self.is_over_intervals(Some(args.return_type())) {
            return false;
        }
        self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        if *args.return_type() == DataType::Float64
            && args.expr_fields.iter().all(|field| *field.data_type() == DataType::Float64)
        {
            return Ok(float_sums(self.mean));
        }
        if self.adds_intervals(&args) {
            return Ok(interval_sums());
        }
        self.inner.create_groups_accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        if self.is_over_intervals(Some(args.return_type())) {
            return Ok(Box::new(IntervalMean::default()));
        }
        if self.adds_intervals(&args) {
            return Ok(Box::new(IntervalSum::default()));
        }
        self.inner.create_sliding_accumulator(args)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn set_monotonicity(&self, ty: &DataType) -> SetMonotonicity {
        self.inner.inner().set_monotonicity(ty)
    }
}
