//! Adapts an aggregate to windows: it may take the condition of a FILTER, rows can leave its frame, and it states the type of its result
//! where DataFusion's aggregate does not.

use super::booleans::Counted;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::{concat, filter};
use arrow::datatypes::{DataType, Field, FieldRef, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};
use datafusion::physical_expr::PhysicalExpr;
use quiver_base::{SqlType, check_interrupts};
use quiver_types::to_datafusion;
use std::collections::VecDeque;
use std::sync::Arc;

/// Adapts an aggregate for windows. `ty` is the SQL type of its result, if the aggregate does not declare it.
pub fn windowed(other: Arc<AggregateUDF>, ty: Option<SqlType>) -> Arc<AggregateUDF> {
    let signature = other.signature().clone();
    Arc::new(AggregateUDF::new_from_impl(Windowed { other, ty, signature, has_filter: false }))
}

/// A result of [`windowed`] that takes the condition of a FILTER as a further argument.
pub fn with_filter(function: &AggregateUDF) -> Option<Arc<AggregateUDF>> {
    let signature = Signature::user_defined(function.signature().volatility);
    let plain = function.inner().downcast_ref::<Windowed>()?.clone();
    Some(Arc::new(AggregateUDF::new_from_impl(Windowed { signature, has_filter: true, ..plain })))
}

/// Whether a function is a result of [`with_filter`].
pub fn has_filter(function: &AggregateUDF) -> bool {
    function.inner().downcast_ref::<Windowed>().is_some_and(|it| it.has_filter)
}

/// Undoes [`windowed`].
pub(crate) fn parts_of(function: &AggregateUDF) -> Option<(&AggregateUDF, Option<&SqlType>)> {
    let plain = function.inner().downcast_ref::<Windowed>().filter(|it| !it.has_filter)?;
    Some((&plain.other, plain.ty.as_ref()))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Windowed {
    other: Arc<AggregateUDF>,
    ty: Option<SqlType>,
    signature: Signature,
    has_filter: bool,
}

impl Windowed {
    /// The arguments without the condition of a FILTER.
    fn own<'a, T>(&self, args: &'a [T]) -> &'a [T] {
        &args[..args.len() - usize::from(self.has_filter)]
    }

    fn call(&self, args: &AccumulatorArgs<'_>) -> AggregateCall {
        AggregateCall {
            aggregate: self.other.clone(),
            exprs: self.own(args.exprs).to_vec(),
            fields: self.own(args.expr_fields).to_vec(),
            schema: Arc::new(args.schema.clone()),
            result: args.return_field.clone(),
            is_distinct: args.is_distinct,
            ignores_nulls: args.ignore_nulls,
        }
    }

    fn filtered(&self, accumulator: Box<dyn Accumulator>) -> Box<dyn Accumulator> {
        if self.has_filter { Box::new(Filtered(accumulator)) } else { accumulator }
    }
}

// DataFusion's own operator uses these accumulators, for example if the rows of several partitions arrive mixed.
impl AggregateUDFImpl for Windowed {
    fn name(&self) -> &str {
        self.other.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        if !self.has_filter {
            return self.other.coerce_types(types);
        }
        let own: Vec<_> =
            self.own(types).iter().map(|ty| Arc::new(Field::new("", ty.clone(), true))).collect();
        let own = fields_with_udf(&own, self.other.as_ref())?;
        Ok(own.iter().map(|field| field.data_type().clone()).chain([DataType::Boolean]).collect())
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
        let (exprs, expr_fields) = (self.own(args.exprs), self.own(args.expr_fields));
        Ok(self.filtered(self.other.accumulator(AccumulatorArgs { exprs, expr_fields, ..args })?))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        self.other.state_fields(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let call = self.call(&args);
        Ok(self.filtered(
            call.retracting()?.unwrap_or_else(|| Box::new(Replayed { call, rows: VecDeque::new() })),
        ))
    }

    fn default_value(&self, ty: &DataType) -> DfResult<ScalarValue> {
        self.other.default_value(ty)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.other.inner().supports_null_handling_clause()
    }
}

/// A call of an aggregate in a window, without its FILTER.
#[derive(Clone, Debug)]
pub struct AggregateCall {
    pub(super) aggregate: Arc<AggregateUDF>,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    fields: Vec<FieldRef>,
    schema: SchemaRef,
    pub(super) result: FieldRef,
    /// Whether the call has DISTINCT.
    pub is_distinct: bool,
    /// Whether it has IGNORE NULLS.
    pub ignores_nulls: bool,
}

impl AggregateCall {
    /// A call with arguments over rows of a schema.
    pub fn new(
        function: &AggregateUDF,
        exprs: &[Arc<dyn PhysicalExpr>],
        schema: &SchemaRef,
        result: FieldRef,
    ) -> DfResult<AggregateCall> {
        let wrapped = function.inner().downcast_ref::<Windowed>().map(|it| it.other.clone());
        Ok(AggregateCall {
            aggregate: wrapped.unwrap_or_else(|| Arc::new(function.clone())),
            exprs: exprs.to_vec(),
            fields: exprs.iter().map(|expr| expr.return_field(schema)).collect::<DfResult<_>>()?,
            schema: schema.clone(),
            result,
            is_distinct: false,
            ignores_nulls: false,
        })
    }

    pub(super) fn args(&self) -> AccumulatorArgs<'_> {
        AccumulatorArgs {
            return_field: self.result.clone(),
            schema: &self.schema,
            ignore_nulls: self.ignores_nulls,
            order_bys: &[],
            is_reversed: false,
            name: self.result.name(),
            is_distinct: self.is_distinct,
            exprs: &self.exprs,
            expr_fields: &self.fields,
        }
    }

    pub(super) fn accumulator(&self) -> DfResult<Box<dyn Accumulator>> {
        self.aggregate.accumulator(self.args())
    }

    /// An accumulator that can take its oldest rows back, if the aggregate has one.
    pub(super) fn retracting(&self) -> DfResult<Option<Box<dyn Accumulator>>> {
        let name = self.aggregate.name();
        if let Some(counted) = Counted::of(name) {
            return Ok(Some(Box::new(counted)));
        }
        // Subtracting a float does not undo its addition: a NaN would remain, and a large value would absorb small ones.
        if self.fields.iter().any(|field| field.data_type().is_floating())
            && !matches!(name, "count" | "min" | "max")
        {
            return Ok(None);
        }
        Ok(Some(self.aggregate.create_sliding_accumulator(self.args())?)
            .filter(|it| it.supports_retract_batch()))
    }
}

/// Passes on the rows for which the last argument is true.
#[derive(Debug)]
struct Filtered(Box<dyn Accumulator>);

fn counted(values: &[ArrayRef]) -> DfResult<Vec<ArrayRef>> {
    let Some((condition, values)) = values.split_last() else { return Ok(Vec::new()) };
    values.iter().map(|values| Ok(filter(values, condition.as_boolean())?)).collect()
}

impl Accumulator for Filtered {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(&counted(values)?)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.retract_batch(&counted(values)?)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.0.evaluate()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.state()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// A frame of numbers with more batches than this is concatenated into one batch.
const BATCHES_MAX: usize = 8;

/// Computes an aggregate that cannot take a row back from all rows of each frame, which it holds in batches as they came.
#[derive(Debug)]
struct Replayed {
    call: AggregateCall,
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
        let mut own = self.call.accumulator()?;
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
