//! An array of the least and the greatest of some values, and of a NULL if they include one. A comparison such as `x > ALL (…)` has the
//! same result for these items as for all values, so its subquery needs neither memory nor a comparison for each pair of rows.

use crate::ordering::comparable;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array, make_comparator, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, concat, take};
use arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use quiver_base::SqlType;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The aggregate. Its result is an empty array if there are no values.
pub fn extreme_items() -> AggregateUDF {
    AggregateUDF::new_from_impl(ExtremeItems(Signature::any(1, Volatility::Immutable)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExtremeItems(Signature);

impl AggregateUDFImpl for ExtremeItems {
    fn name(&self) -> &str {
        "extreme_items"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(args[0].clone(), true))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let field = &args.expr_fields[0];
        Ok(Box::new(Items { ty: SqlType::of_field(field), kept: new_empty_array(field.data_type()) }))
    }
}

#[derive(Debug)]
struct Items {
    ty: Option<SqlType>,
    kept: ArrayRef,
}

impl Items {
    fn extremes(&self, values: &ArrayRef) -> Result<ArrayRef> {
        let keys = match &self.ty {
            Some(ty) => comparable(values.clone(), ty).map_err(to_datafusion)?,
            None => values.clone(),
        };
        let compare = make_comparator(&keys, &keys, SortOptions::default())?;
        let nulls = values.logical_nulls();
        let is_null = |at: &usize| nulls.as_ref().is_some_and(|nulls| nulls.is_null(*at));
        let present = || (0..values.len()).filter(|at| !is_null(at));
        let (least, greatest) =
            (present().min_by(|a, b| compare(*a, *b)), present().max_by(|a, b| compare(*a, *b)));
        let places = [least, greatest, (0..values.len()).find(is_null)].into_iter().flatten();
        Ok(take(values, &UInt32Array::from_iter_values(places.map(|at| at as u32)), None)?)
    }
}

impl Accumulator for Items {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.kept = self.extremes(&concat(&[&self.kept, &self.extremes(&values[0])?])?)?;
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|items| self.update_batch(&[items]))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let item = Arc::new(Field::new_list_field(self.kept.data_type().clone(), true));
        let offsets = OffsetBuffer::from_lengths([self.kept.len()]);
        Ok(ScalarValue::List(Arc::new(ListArray::try_new(item, offsets, self.kept.clone(), None)?)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.kept.get_array_memory_size()
    }
}
