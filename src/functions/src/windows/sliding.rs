//! Aggregates over a moving frame: those that cannot take a row back are computed anew from the rows of each frame. Says too
//! what the result's type is, where DataFusion's aggregate does not.

use super::booleans::Counted;
use crate::is_collected;
use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, TypeSignature,
};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use quiver_base::{SqlType, check_interrupts};
use quiver_types::to_datafusion;
use std::collections::VecDeque;
use std::sync::Arc;

/// An aggregate for windows; `ty` is what its result is, where it does not say it. A call of one that collects may repeat the condition of
/// its FILTER as a further argument, which its accumulators ignore.
pub fn windowed(other: Arc<AggregateUDF>, ty: Option<SqlType>) -> Arc<AggregateUDF> {
    let mut signature = other.signature().clone();
    let collected = match signature.type_signature {
        TypeSignature::Any(count) if is_collected(other.name()) => Some(count),
        _ => None,
    };
    if let Some(count) = collected {
        signature.type_signature = TypeSignature::OneOf([count, count + 1].map(TypeSignature::Any).into());
    }
    Arc::new(AggregateUDF::new_from_impl(Windowed { other, ty, signature, collected }))
}

/// The number of its own arguments, if a result of [`windowed`] collects them.
pub(super) fn collected_arguments(function: &AggregateUDF) -> Option<usize> {
    function.inner().downcast_ref::<Windowed>()?.collected
}

/// Undoes [`windowed`].
pub(crate) fn parts_of(function: &AggregateUDF) -> Option<(&AggregateUDF, Option<&SqlType>)> {
    function.inner().downcast_ref::<Windowed>().map(|it| (it.other.as_ref(), it.ty.as_ref()))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Windowed {
    other: Arc<AggregateUDF>,
    ty: Option<SqlType>,
    signature: Signature,
    /// The number of arguments, if the aggregate collects them.
    collected: Option<usize>,
}

impl Windowed {
    /// The arguments without the condition of a FILTER.
    fn own<'a, T>(&self, args: &'a [T]) -> &'a [T] {
        self.collected.and_then(|count| args.get(..count)).unwrap_or(args)
    }

    fn of_own<'a>(&self, args: AccumulatorArgs<'a>) -> AccumulatorArgs<'a> {
        AccumulatorArgs { exprs: self.own(args.exprs), expr_fields: self.own(args.expr_fields), ..args }
    }
}

impl AggregateUDFImpl for Windowed {
    fn name(&self) -> &str {
        self.other.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        self.other.coerce_types(types)
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        self.other.return_type(self.own(args))
    }

    fn return_field(&self, args: &[FieldRef]) -> DfResult<FieldRef> {
        match &self.ty {
            Some(ty) => Ok(Arc::new(ty.field(self.name(), true))),
            None => self.other.return_field(self.own(args)),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        self.other.accumulator(self.of_own(args))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        self.other.state_fields(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        if let Some(counted) = Counted::of(self.name()) {
            return Ok(Box::new(counted));
        }
        let (count, args) = (args.exprs.len(), self.of_own(args));
        let maker = Maker::new(self.other.clone(), &args);
        // DataFusion's own accumulator would refuse a further argument.
        if count > args.exprs.len() {
            return Ok(Box::new(Replayed { maker, rows: VecDeque::new() }));
        }
        // To subtract a float does not undo its addition: NaN would stay, and a large value would take the small ones with it.
        let adds_floats = args.expr_fields.iter().any(|field| field.data_type().is_floating())
            && !matches!(self.name(), "count" | "min" | "max");
        let own = self.other.create_sliding_accumulator(args)?;
        match own.supports_retract_batch() && !adds_floats {
            true => Ok(own),
            false => Ok(Box::new(Replayed { maker, rows: VecDeque::new() })),
        }
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        self.other.create_groups_accumulator(args)
    }

    fn default_value(&self, ty: &DataType) -> DfResult<ScalarValue> {
        self.other.default_value(ty)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.other.inner().supports_null_handling_clause()
    }
}

/// Makes accumulators for one call.
#[derive(Debug)]
struct Maker {
    aggregate: Arc<AggregateUDF>,
    return_field: FieldRef,
    schema: Schema,
    ignore_nulls: bool,
    order_bys: Vec<PhysicalSortExpr>,
    name: String,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    expr_fields: Vec<FieldRef>,
}

impl Maker {
    fn new(aggregate: Arc<AggregateUDF>, args: &AccumulatorArgs<'_>) -> Maker {
        Maker {
            aggregate,
            return_field: args.return_field.clone(),
            schema: args.schema.clone(),
            ignore_nulls: args.ignore_nulls,
            order_bys: args.order_bys.to_vec(),
            name: args.name.to_owned(),
            exprs: args.exprs.to_vec(),
            expr_fields: args.expr_fields.to_vec(),
        }
    }

    fn accumulator(&self) -> DfResult<Box<dyn Accumulator>> {
        self.aggregate.accumulator(AccumulatorArgs {
            return_field: self.return_field.clone(),
            schema: &self.schema,
            ignore_nulls: self.ignore_nulls,
            order_bys: &self.order_bys,
            is_reversed: false,
            name: &self.name,
            is_distinct: false,
            exprs: &self.exprs,
            expr_fields: &self.expr_fields,
        })
    }
}

/// A frame of numbers in more batches is copied into one.
const BATCHES_MAX: usize = 8;

/// The rows of the frame, in batches as they came.
#[derive(Debug)]
struct Replayed {
    maker: Maker,
    rows: VecDeque<Vec<ArrayRef>>,
}

impl Accumulator for Replayed {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        if values.first().is_some_and(|array| !array.is_empty()) {
            self.rows.push_back(values.to_vec());
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        // Rows leave in the order in which they came.
        let mut count = values.first().map_or(0, |array| array.len());
        while count > 0
            && let Some(mut batch) = self.rows.pop_front()
        {
            let length = batch[0].len();
            if length > count {
                batch.iter_mut().for_each(|array| *array = array.slice(count, length - count));
                self.rows.push_front(batch);
            }
            count = count.saturating_sub(length);
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        check_interrupts().map_err(to_datafusion)?;
        // Rows come one by one, and each batch costs as much as a hundred numbers.
        if self.rows.len() > BATCHES_MAX && self.rows[0].iter().all(|array| array.data_type().is_primitive())
        {
            let column =
                |at: usize| concat(&self.rows.iter().map(|batch| batch[at].as_ref()).collect::<Vec<_>>());
            self.rows = [(0..self.rows[0].len()).map(column).collect::<Result<_, _>>()?].into();
        }
        let mut own = self.maker.accumulator()?;
        self.rows.iter().try_for_each(|batch| own.update_batch(batch))?;
        own.evaluate()
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> DfResult<()> {
        datafusion::common::internal_err!("a window is not put together from parts")
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        datafusion::common::internal_err!("a window is not put together from parts")
    }

    fn size(&self) -> usize {
        let arrays = self.rows.iter().flatten();
        size_of::<Self>() + arrays.map(|array| array.get_array_memory_size()).sum::<usize>()
    }
}
