//! Adds `DISTINCT` to an aggregate of one argument whose own accumulator does not implement it. The wrapper keeps the distinct values, and
//! passes them to that accumulator in their order at the end.

use crate::ordering::unsigned_zeros;
use arrow::array::{Array, ArrayRef, ArrowNativeTypeOp, AsArray, BinaryArray, make_array};
use arrow::datatypes::{DataType, Field, FieldRef, Float16Type};
use arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};
use std::collections::BTreeSet;
use std::sync::Arc;

/// So many values are decoded at once.
const DECODED_AT_ONCE: usize = 1_024;

/// The aggregate for a call with `DISTINCT`. The optimizer may still turn that call into groups and a plain call.
pub fn over_distinct_values(inner: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(OverDistinct(inner)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OverDistinct(Arc<AggregateUDF>);

impl AggregateUDFImpl for OverDistinct {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if !args.is_distinct {
            return self.0.state_fields(args);
        }
        let values = DataType::new_list(DataType::Binary, true);
        Ok(vec![Arc::new(Field::new(format!("{}[values]", args.name), values, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let (is_distinct, ty) = (args.is_distinct, args.expr_fields[0].data_type().clone());
        let inner = self.0.accumulator(AccumulatorArgs { is_distinct: false, ..args })?;
        if !is_distinct {
            return Ok(inner);
        }
        let encoding = RowConverter::new(vec![SortField::new(ty)])?;
        Ok(Box::new(DistinctValues { inner, encoding, values: BTreeSet::new(), bytes: 0 }))
    }
}

#[derive(Debug)]
struct DistinctValues {
    inner: Box<dyn Accumulator>,
    encoding: RowConverter,
    values: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl DistinctValues {
    fn add(&mut self, value: &[u8]) {
        if self.values.insert(value.into()) {
            self.bytes += value.len() + 2 * size_of::<Box<[u8]>>();
        }
    }
}

/// Gives equal vectors equal bytes.
fn with_unsigned_zeros(values: &ArrayRef) -> Result<ArrayRef> {
    let items = match values.data_type() {
        DataType::List(_) => values.as_list::<i32>().values(),
        DataType::FixedSizeList(..) => values.as_fixed_size_list().values(),
        _ => return Ok(values.clone()),
    };
    let items = match items.as_primitive_opt::<Float16Type>() {
        Some(halves) => {
            Arc::new(halves.unary::<_, Float16Type>(|it| it.add_wrapping(ArrowNativeTypeOp::ZERO)))
        }
        None => unsigned_zeros(items),
    };
    Ok(make_array(values.to_data().into_builder().child_data(vec![items.to_data()]).build()?))
}

impl Accumulator for DistinctValues {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let rows = self.encoding.convert_columns(&[with_unsigned_zeros(&values[0])?])?;
        rows.iter().for_each(|row| self.add(row.data()));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for values in states[0].as_list::<i32>().iter().flatten() {
            values.as_binary::<i32>().iter().flatten().for_each(|value| self.add(value));
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values = Arc::new(BinaryArray::from_iter_values(&self.values));
        Ok(vec![SingleRowListArrayBuilder::new(values).build_list_scalar()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (parser, values) = (self.encoding.parser(), Vec::from_iter(std::mem::take(&mut self.values)));
        for some in values.chunks(DECODED_AT_ONCE) {
            self.inner.update_batch(&self.encoding.convert_rows(some.iter().map(|it| parser.parse(it)))?)?;
        }
        self.bytes = 0;
        self.inner.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes + self.inner.size()
    }
}
