//! `array_agg`, as DataFusion types it, over rows that are kept as columns.

use super::groups::{Collected, Made, Single};
use super::{plan, state_fields};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::Result;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};
use std::sync::{Arc, OnceLock};

/// `array_agg`.
pub fn array_agg() -> Arc<AggregateUDF> {
    static ARRAY_AGG: OnceLock<Arc<AggregateUDF>> = OnceLock::new();
    let made = || {
        let signature = Signature::any(1, Volatility::Immutable);
        Arc::new(AggregateUDF::new_from_impl(ArrayAgg { engine: array_agg_udaf(), signature }))
    };
    ARRAY_AGG.get_or_init(made).clone()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayAgg {
    engine: Arc<AggregateUDF>,
    signature: Signature,
}

fn items(args: &AccumulatorArgs<'_>) -> Made {
    Made::Items(Arc::new(Field::new_list_field(args.expr_fields[0].data_type().clone(), true)))
}

impl AggregateUDFImpl for ArrayAgg {
    fn name(&self) -> &str {
        self.engine.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.engine.return_type(args)
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        self.engine.return_field(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Single(Collected::new(plan(items(&args), &args)?, true)?)))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.engine.create_sliding_accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Collected::new(plan(items(&args), &args)?, false)?))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let item = Field::new_list_field(args.input_fields[0].data_type().clone(), true);
        Ok(state_fields(&Made::Items(Arc::new(item)), &args))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        // Rows that arrive sorted keep their order.
        Ok(Some(self))
    }
}
