//! Maps an expression over the items of arrays: a cast, a comparison key, or a match against a value.

use crate::Function;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanBuilder, ListArray, OffsetBufferBuilder, RecordBatch, UInt32Array,
    new_null_array,
};
use arrow::compute::take;
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use quiver_base::{Result, SqlType};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The number of value and item pairs that are tested in one batch.
const PAIRS_MAX: usize = 16;

/// A function that evaluates `of` for each item of an array. In `of`, the placeholder `name` stands for the item.
pub fn each_item(of: Expr, name: &str, item: &SqlType, made: SqlType) -> Result<Function> {
    let text = format!("each {of}");
    let schema: SchemaRef = Arc::new(Schema::new(vec![item.field(name, true)]));
    let (of, volatility) = compiled(of, &schema)?;
    let field = Arc::new(made.field("item", true));
    let array = SqlType::Array(Box::new(made));
    Ok(Function::new(&text, volatility, array.clone(), move |args| {
        match args.array(0).as_list_opt::<i32>() {
            Some(lists) => mapped(lists, &of, &schema, &field),
            None => Ok(new_null_array(&array.arrow_type(), args.rows())),
        }
    }))
}

/// A function of a value and an array that returns the result of a condition for the value and each item. In the condition, these two are
/// placeholders with the names of `operands`.
pub fn each_pair(condition: Expr, operands: [Field; 2]) -> Result<Function> {
    let (text, schema) = (format!("each {condition}"), Arc::new(Schema::new(operands.to_vec())));
    let (condition, volatility) = compiled(condition, &schema)?;
    Ok(Function::new(&text, volatility, SqlType::Array(Box::new(SqlType::Bool)), move |args| {
        let lists = args.array(1).as_list::<i32>();
        let (mut results, mut offsets) = (BooleanBuilder::new(), OffsetBufferBuilder::new(lists.len()));
        // The value is the larger operand, so it is repeated for the items of one row at a time.
        for (row, items) in lists.iter().enumerate() {
            let count = items.as_ref().map_or(0, |items| items.len());
            offsets.push_length(count);
            for start in (0..count).step_by(PAIRS_MAX) {
                let items = lists.value(row).slice(start, PAIRS_MAX.min(count - start));
                let values = take(args.array(0), &UInt32Array::from_value(row as u32, items.len()), None)?;
                let batch = RecordBatch::try_new(schema.clone(), vec![values, items])?;
                let found = condition.evaluate(&batch).and_then(|value| value.into_array(batch.num_rows()));
                results.append_array(found.map_err(from_datafusion)?.as_boolean());
            }
        }
        let field = Arc::new(SqlType::Bool.field("item", true));
        Ok(Arc::new(ListArray::try_new(
            field,
            offsets.finish(),
            Arc::new(results.finish()),
            lists.nulls().cloned(),
        )?))
    }))
}

/// An expression whose placeholders stand for the columns of the same names, and its volatility.
pub(crate) fn compiled(of: Expr, schema: &SchemaRef) -> Result<(Arc<dyn PhysicalExpr>, Volatility)> {
    let column = |expr: Expr| {
        Ok(match expr {
            Expr::Placeholder(placeholder) if schema.column_with_name(&placeholder.id).is_some() => {
                Transformed::yes(Expr::Column(Column::from_name(placeholder.id)))
            }
            other => Transformed::no(other),
        })
    };
    let of = of.transform(column).map_err(from_datafusion)?.data;
    let is_stable = of.exists(|expr| {
        let function = if let Expr::ScalarFunction(call) = expr { Some(&call.func) } else { None };
        Ok(function.is_some_and(|function| function.signature().volatility != Volatility::Immutable))
    });
    let volatility =
        if is_stable.map_err(from_datafusion)? { Volatility::Stable } else { Volatility::Immutable };
    let names = DFSchema::try_from(schema.clone()).map_err(from_datafusion)?;
    let (props, context) = (ExecutionProps::new(), PhysicalPlanningContext::default());
    let of = create_physical_expr(&of, &names, &props, &context).map_err(from_datafusion)?;
    Ok((of, volatility))
}

fn mapped(
    lists: &ListArray,
    of: &Arc<dyn PhysicalExpr>,
    item: &SchemaRef,
    made: &Arc<Field>,
) -> Result<ArrayRef> {
    let items = lists.values();
    let is_item = items.data_type().equals_datatype(item.field(0).data_type());
    let (items, field) = match items.as_list_opt::<i32>().filter(|_| !is_item) {
        // An array of arrays.
        Some(inner) => {
            let inner = mapped(inner, of, item, made)?;
            let field = Arc::new(Field::new("item", inner.data_type().clone(), true));
            (inner, field)
        }
        None => {
            let batch = RecordBatch::try_new(item.clone(), vec![items.clone()])?;
            let made_of = of.evaluate(&batch).and_then(|value| value.into_array(items.len()));
            (made_of.map_err(from_datafusion)?, made.clone())
        }
    };
    let items = arrow::compute::cast(&items, field.data_type())?;
    Ok(Arc::new(ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned())?))
}
