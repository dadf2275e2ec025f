//! Aggregates that collect all rows in order: `string_agg`, and the `json_agg` family over values already converted to JSON. They
//! sort and filter their own rows, so each aggregate in a query can have a different order.

mod array;
mod groups;
mod rows;
mod written;

pub use array::array_agg;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use groups::{Collected, Distinct, Made, Plan, Single, state_items};
use quiver_base::SqlType;
use std::sync::Arc;
use written::Shape;

/// Looks up an aggregate by its lower-case name: one of Quiver's, or else DataFusion's aggregate of that name.
pub fn aggregate(name: &str, engine: &SessionState) -> Option<Arc<AggregateUDF>> {
    if let Some(collect) = Collect::named(name) {
        return Some(Arc::new(AggregateUDF::new_from_impl(collect)));
    }
    if let Some(moment) = super::regression::regression_aggregate(name) {
        return Some(moment);
    }
    if name == "array_agg" {
        return Some(array_agg());
    }
    let name = match name {
        "every" => "bool_and",
        other => other,
    };
    let found = engine.aggregate_functions().get(name).cloned()?;
    Some(match name {
        "sum" => super::sums::exact(found, false),
        "avg" => super::sums::exact(found, true),
        "min" | "max" => super::float_extreme::ordering_floats(found),
        _ => found,
    })
}

/// `string_agg` of bytes.
pub fn bytes_collected() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Collect::of("string_agg", Shape::Bytes, SqlType::Bytea)))
}

/// Returns the variant of a JSON aggregate for arrays and rows, each of which PostgreSQL's `json_agg` puts on a new line.
pub fn on_lines(aggregate: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    let known = aggregate.inner().downcast_ref::<Collect>();
    let Some(Collect { name, shape: Shape::Array { jsonb: false, strict, .. }, .. }) = known else {
        return aggregate;
    };
    let shape = Shape::Array { jsonb: false, strict: *strict, lines: true };
    Arc::new(AggregateUDF::new_from_impl(Collect::of(name, shape, SqlType::Json)))
}

/// Whether the named aggregate is one of those here, whose result depends on the order of the rows.
pub fn is_collected(name: &str) -> bool {
    name == "array_agg" || Collect::named(name).is_some()
}

/// Describes the input rows of a call.
fn plan(made: Made, args: &AccumulatorArgs<'_>) -> DfResult<Plan> {
    let key = |key: &PhysicalSortExpr| Ok((key.expr.data_type(args.schema)?, key.options));
    // The sort key of DISTINCT is its only argument, but a volatile one is evaluated a second time for it.
    let has_key = !args.order_bys.is_empty() && !args.exprs.iter().any(is_volatile);
    let distinct = args.is_distinct.then(|| match made {
        Made::Written(Shape::Array { .. }) if has_key => Distinct::SortKeys,
        _ => Distinct::Arguments(SqlType::of_field(&args.expr_fields[0]).unwrap_or(SqlType::Unknown)),
    });
    Ok(Plan {
        made,
        arguments: args.expr_fields.iter().map(|field| field.data_type().clone()).collect(),
        keys: args.order_bys.iter().map(key).collect::<DfResult<_>>()?,
        distinct,
    })
}

fn state_fields(made: &Made, args: &StateFieldsArgs<'_>) -> Vec<FieldRef> {
    let types: Vec<DataType> = args.input_fields.iter().map(|field| field.data_type().clone()).collect();
    let items = state_items(made, &types, !args.ordering_fields.is_empty()).into_iter().enumerate();
    let list = |(at, item): (usize, FieldRef)| {
        let name = format!("{}[{at}]", args.name);
        Arc::new(Field::new(name, DataType::List(item), true)) as FieldRef
    };
    items.map(list).collect()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Collect {
    name: &'static str,
    shape: Shape,
    ty: SqlType,
    signature: Signature,
}

impl Collect {
    fn of(name: &'static str, shape: Shape, ty: SqlType) -> Collect {
        let count = if matches!(shape, Shape::Array { .. }) { 1 } else { 2 };
        Collect { name, shape, ty, signature: Signature::any(count, Volatility::Immutable) }
    }

    fn named(name: &str) -> Option<Collect> {
        const NAMES: [&str; 12] = [
            "json_collect",
            "jsonb_collect",
            "json_collect_strict",
            "jsonb_collect_strict",
            "json_object_collect",
            "jsonb_object_collect",
            "json_object_collect_strict",
            "jsonb_object_collect_strict",
            "json_object_collect_unique",
            "jsonb_object_collect_unique",
            "json_object_collect_unique_strict",
            "jsonb_object_collect_unique_strict",
        ];
        if name == "string_agg" {
            return Some(Collect::of("string_agg", Shape::Text, SqlType::Text));
        }
        let name = NAMES.into_iter().find(|known| *known == name)?;
        let (jsonb, strict) = (name.starts_with("jsonb"), name.ends_with("_strict"));
        let shape = match name.contains("object") {
            true => Shape::Object { jsonb, strict, unique: name.contains("_unique") },
            false => Shape::Array { jsonb, strict, lines: false },
        };
        Some(Collect::of(name, shape, if jsonb { SqlType::Jsonb } else { SqlType::Json }))
    }
}

impl AggregateUDFImpl for Collect {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.ty.arrow_type())
    }

    fn return_field(&self, _: &[FieldRef]) -> DfResult<FieldRef> {
        Ok(Arc::new(self.ty.field(self.name, true)))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let plan = plan(Made::Written(self.shape), &args)?;
        Ok(Box::new(Single(Collected::new(plan, true)?)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        let plan = plan(Made::Written(self.shape), &args)?;
        Ok(Box::new(Collected::new(plan, false)?))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        Ok(state_fields(&Made::Written(self.shape), &args))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        // Rows that arrive sorted keep their order.
        Ok(Some(self))
    }
}
