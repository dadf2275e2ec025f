//! Aggregates that label their result with its SQL type, where the Arrow type alone is ambiguous.

use arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature,
};
use quiver_base::{SQL_TYPE_KEY, SqlType};
use std::sync::Arc;

/// Wraps an aggregate, such as `array_agg`, and labels its result with a SQL type.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Labelled {
    other: Arc<AggregateUDF>,
    ty: SqlType,
}

/// The reverse of an aggregate that wraps another.
pub(crate) fn reversed(
    other: &AggregateUDF,
    wrap: impl FnOnce(Arc<AggregateUDF>) -> Arc<AggregateUDF>,
) -> ReversedUDAF {
    match other.reverse_udf() {
        ReversedUDAF::Reversed(other) => ReversedUDAF::Reversed(wrap(other)),
        same => same,
    }
}

/// An aggregate with the SQL type of its result.
pub fn labelled_aggregate(other: Arc<AggregateUDF>, ty: SqlType) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Labelled { other, ty }))
}

/// The arguments of [`labelled_aggregate`], if that has made the aggregate.
pub(crate) fn label_of(function: &AggregateUDF) -> Option<(&AggregateUDF, &SqlType)> {
    function.inner().downcast_ref::<Labelled>().map(|it| (it.other.as_ref(), &it.ty))
}

impl AggregateUDFImpl for Labelled {
    fn name(&self) -> &str {
        self.other.name()
    }

    fn signature(&self) -> &Signature {
        self.other.signature()
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        self.other.return_type(args)
    }

    fn return_field(&self, args: &[FieldRef]) -> DfResult<FieldRef> {
        let field = self.other.return_field(args)?.as_ref().clone();
        let label = [(SQL_TYPE_KEY.to_owned(), self.ty.metadata())];
        Ok(Arc::new(field.with_metadata(label.into())))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        self.other.accumulator(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        self.other.state_fields(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.other.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        self.other.create_groups_accumulator(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.other.order_sensitivity()
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        beneficial_ordering: bool,
    ) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        let other = self.other.as_ref().clone().with_beneficial_ordering(beneficial_ordering)?;
        let labelled = |other| Labelled { other: Arc::new(other), ty: self.ty.clone() };
        Ok(other.map(|other| Arc::new(labelled(other)) as Arc<dyn AggregateUDFImpl>))
    }

    // Without this method, DataFusion treats rows in reverse order as if they were in the requested order.
    fn reverse_expr(&self) -> ReversedUDAF {
        reversed(&self.other, |other| labelled_aggregate(other, self.ty.clone()))
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.other.inner().supports_null_handling_clause()
    }
}
