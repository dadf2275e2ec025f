//! Substitutes the values that are known only at execution, which are parameters and the results of scalar subqueries, and then
//! simplifies the expression as planning does for constants.

use crate::expressions::lists::{OneOf, widens};
use crate::expressions::params::Param;
use arrow::array::ArrayRef;
use arrow::compute::{CastOptions, cast_with_options, filter, is_not_null};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, Literal, lit,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::simplifier::PhysicalExprSimplifier;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use std::sync::Arc;

/// The work that a predicate needs once its run-time values are known.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unknowns {
    /// Whether it has parameters or subqueries.
    any: bool,
    /// Whether it has a cast that may become redundant, or a part that can be evaluated without a row.
    folds: bool,
    /// Whether it has lists with parameters or subqueries among their items.
    lists: bool,
}

impl Unknowns {
    /// Analyses a predicate.
    pub(crate) fn of(predicate: &Arc<dyn PhysicalExpr>) -> Result<Unknowns> {
        let any = has_unknowns(predicate)?;
        let folds = any && predicate.exists(may_fold)?;
        let lists = any && predicate.exists(has_unknown_items)?;
        Ok(Unknowns { any, folds, lists })
    }

    /// Whether the predicate has parameters or subqueries.
    pub(crate) fn any(self) -> bool {
        self.any
    }

    /// Substitutes the values into a predicate over `schema` and simplifies it. Scalar subqueries must have run.
    pub(crate) fn resolve(
        self,
        predicate: &Arc<dyn PhysicalExpr>,
        schema: &Schema,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let mut predicate = with_values(predicate.clone())?;
        if self.folds || self.lists {
            predicate = folded(predicate, schema)?;
        }
        if self.lists { with_sets(predicate, schema) } else { Ok(predicate) }
    }
}

/// Simplifies a predicate whose values have become literals, as [`Unknowns::resolve`] does.
pub(crate) fn simplified(predicate: Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
    with_sets(folded(predicate, schema)?, schema)
}

fn is_unknown(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.is::<ScalarSubqueryExpr>() || Param::of(expr).is_some()
}

fn has_unknowns(expr: &Arc<dyn PhysicalExpr>) -> Result<bool> {
    expr.exists(|expr| Ok(is_unknown(expr)))
}

/// An integer parameter under a cast to a wider integer, with that type. Drivers send small numbers in the narrowest type.
fn widened_param(expr: &Arc<dyn PhysicalExpr>) -> Option<(&Param, &DataType)> {
    let cast = expr.downcast_ref::<CastExpr>()?;
    let param = Param::of(cast.expr())?;
    let is_plain = param.field().metadata().is_empty() && cast.target_field().metadata().is_empty();
    (is_plain && widens(param.field().data_type(), cast.cast_type())).then_some((param, cast.cast_type()))
}

/// Whether an expression may simplify once values are known: a cast, an expression over unknowns only, or an AND, OR or
/// CASE with an unknown operand.
fn may_fold(expr: &Arc<dyn PhysicalExpr>) -> Result<bool> {
    if widened_param(expr).is_some() {
        return Ok(false);
    }
    let children = expr.children();
    let decides = |binary: &BinaryExpr| matches!(binary.op(), Operator::And | Operator::Or);
    let is_decided = (expr.downcast_ref::<BinaryExpr>().is_some_and(decides) || expr.is::<CaseExpr>())
        && children.iter().any(|child| is_unknown(child));
    let reads_row = || expr.exists(|expr| Ok(expr.is::<Column>()));
    let needs_no_row = !children.is_empty() && !reads_row()? && has_unknowns(expr)?;
    Ok(expr.is::<CastExpr>() || is_decided || needs_no_row)
}

fn has_unknown_items(expr: &Arc<dyn PhysicalExpr>) -> Result<bool> {
    if let Some((_, list)) = OneOf::of(expr) {
        return has_unknowns(list);
    }
    let Some(list) = expr.downcast_ref::<InListExpr>() else { return Ok(false) };
    list.list().iter().try_fold(false, |found, item| Ok(found || has_unknowns(item)?))
}

/// Replaces parameters and uncorrelated scalar subqueries with literals of their values. The subqueries must have run.
pub(crate) fn with_values(expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let nothing = RecordBatch::new_empty(Arc::new(Schema::empty()));
    let resolved = expr.transform_down(|expr| {
        if let Some((param, ty)) = widened_param(&expr) {
            return Ok(Transformed::yes(lit(narrowed(&param.value()?, ty)?)));
        }
        if let Some(param) = Param::of(&expr) {
            return Ok(Transformed::yes(param.literal()?));
        }
        if !expr.is::<ScalarSubqueryExpr>() {
            return Ok(Transformed::no(expr));
        }
        match expr.evaluate(&nothing) {
            Ok(ColumnarValue::Scalar(value)) => {
                let field = expr.return_field(nothing.schema_ref())?;
                let labels = Some(FieldMetadata::from(field.as_ref())).filter(|labels| !labels.is_empty());
                Ok(Transformed::yes(Arc::new(Literal::new_with_metadata(value, labels)) as _))
            }
            // A subquery that has failed raises its error only where a row needs its value.
            Ok(ColumnarValue::Array(_)) | Err(_) => Ok(Transformed::no(expr)),
        }
    })?;
    Ok(resolved.data)
}

/// Evaluates an expression without columns for the current run.
pub(crate) fn without_rows(expr: &Arc<dyn PhysicalExpr>) -> Result<ScalarValue> {
    if let Some(param) = Param::of(expr) {
        return param.value();
    }
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?;
    // An expression without children has nothing to substitute.
    let expr = if expr.children().is_empty() { expr.clone() } else { with_values(expr.clone())? };
    match expr.evaluate(&row)? {
        ColumnarValue::Scalar(value) => Ok(value),
        ColumnarValue::Array(values) => ScalarValue::try_from_array(&values, 0),
    }
}

/// Removes casts from columns that are compared with literals, folds constants, and drops branches that cannot matter.
fn folded(expr: Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
    // DataFusion's simplifier would forget the types that Arrow lacks, so no call of constants may be left for it.
    let labelled = expr.transform_up(|expr| {
        Ok(labelled_constant(&expr, schema).map_or_else(|| Transformed::no(expr), Transformed::yes))
    })?;
    let simplified = PhysicalExprSimplifier::new(schema).simplify(labelled.data)?;
    Ok(simplified
        .transform(|expr| Ok(decided(&expr).map_or_else(|| Transformed::no(expr), Transformed::yes)))?
        .data)
}

/// A call of constants as its value, with the SQL type that its field tells.
fn labelled_constant(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<Arc<dyn PhysicalExpr>> {
    let children = expr.children();
    if children.is_empty() || !children.iter().all(|child| child.is::<Literal>()) || is_volatile(expr) {
        return None;
    }
    let (field, value) = (expr.return_field(schema).ok()?, without_rows(expr).ok()?);
    let labels = Some(FieldMetadata::from(field.as_ref())).filter(|labels| !labels.is_empty());
    Some(Arc::new(Literal::new_with_metadata(value, labels)))
}

/// Simplifies a CASE, AND or OR that has a constant condition.
fn decided(expr: &Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>> {
    if let Some(case) = expr.downcast_ref::<CaseExpr>() {
        return chosen_branch(case);
    }
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    // This value decides the result, whatever the other side is.
    let decides = match binary.op() {
        Operator::And => false,
        Operator::Or => true,
        _ => return None,
    };
    let side = |side: &Arc<dyn PhysicalExpr>| match side.downcast_ref::<Literal>()?.value() {
        ScalarValue::Boolean(value) => *value,
        _ => None,
    };
    match (side(binary.left()), side(binary.right())) {
        (Some(known), _) if known == decides => Some(binary.left().clone()),
        (_, Some(known)) if known == decides => Some(binary.right().clone()),
        (Some(_), _) => Some(binary.right().clone()),
        (_, Some(_)) => Some(binary.left().clone()),
        (None, None) => None,
    }
}

/// The branch of a CASE that known conditions choose, as in `CASE WHEN $1 IS NULL THEN true ELSE id = $1 END`.
fn chosen_branch(case: &CaseExpr) -> Option<Arc<dyn PhysicalExpr>> {
    if case.expr().is_some() {
        return None;
    }
    for (when, then) in case.when_then_expr() {
        if *when.downcast_ref::<Literal>()?.value() == ScalarValue::Boolean(Some(true)) {
            return Some(then.clone());
        }
    }
    case.else_expr().cloned()
}

/// Turns lists whose items have become literals into set lookups, as planning does for constant lists.
fn with_sets(expr: Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
    let looked_up = expr.transform(|expr| {
        if let Some(set) = OneOf::with_set(&expr, schema)? {
            return Ok(Transformed::yes(set));
        }
        let list = expr.downcast_ref::<InListExpr>();
        let Some(list) = list.filter(|list| list.list().iter().all(|item| item.is::<Literal>())) else {
            return Ok(Transformed::no(expr));
        };
        let (of, items) = match without_cast(list, schema)? {
            Some(both) => both,
            None => (list.expr().clone(), list.list().to_vec()),
        };
        let set = InListExpr::try_new(of, items, list.negated(), schema)?;
        Ok(Transformed::yes(Arc::new(set) as Arc<dyn PhysicalExpr>))
    })?;
    Ok(looked_up.data)
}

type Listed = (Arc<dyn PhysicalExpr>, Vec<Arc<dyn PhysicalExpr>>);

/// Rewrites a list of literals over a widened column as a list over the column itself, so that its index can be used. Items
/// that the column cannot hold are left out. Returns `None` if no item remains, or if the list has another form.
fn without_cast(list: &InListExpr, schema: &Schema) -> Result<Option<Listed>> {
    let Some(cast) = list.expr().downcast_ref::<CastExpr>() else { return Ok(None) };
    let ty = cast.expr().data_type(schema)?;
    if !widens(&ty, cast.cast_type()) {
        return Ok(None);
    }
    let mut items: Vec<Arc<dyn PhysicalExpr>> = Vec::with_capacity(list.list().len());
    for item in list.list().iter().filter_map(|item| item.downcast_ref::<Literal>()) {
        let narrow = narrowed(item.value(), &ty)?;
        if !narrow.is_null() || item.value().is_null() {
            items.push(lit(narrow));
        }
    }
    Ok((!items.is_empty()).then(|| (cast.expr().clone(), items)))
}

/// Casts a value to `ty`. The result is NULL if `ty` is a narrower integer type that cannot hold the value.
pub(crate) fn narrowed(value: &ScalarValue, ty: &DataType) -> Result<ScalarValue> {
    let from = value.data_type();
    if from == *ty {
        return Ok(value.clone());
    }
    // A cast of integers through an array would be a tenth of the work of a key lookup.
    let integer = match *value {
        ScalarValue::Int16(integer) => integer.map(i64::from),
        ScalarValue::Int32(integer) => integer.map(i64::from),
        ScalarValue::Int64(integer) => integer,
        _ => return value.cast_to(ty),
    };
    match ty {
        DataType::Int8 => Ok(ScalarValue::Int8(integer.and_then(|it| it.try_into().ok()))),
        DataType::Int16 => Ok(ScalarValue::Int16(integer.and_then(|it| it.try_into().ok()))),
        DataType::Int32 => Ok(ScalarValue::Int32(integer.and_then(|it| it.try_into().ok()))),
        DataType::Int64 => Ok(ScalarValue::Int64(integer)),
        _ => value.cast_to(ty),
    }
}

/// An array's values cast to `ty`, without NULLs and without the values that a narrower integer type cannot hold.
pub(crate) fn narrowed_all(values: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    if values.data_type() == ty {
        return Ok(values.clone());
    }
    let options = CastOptions { safe: widens(ty, values.data_type()), ..CastOptions::default() };
    let values = cast_with_options(values, ty, &options)?;
    Ok(filter(&values, &is_not_null(&values)?)?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::Field;
    use datafusion::physical_expr::expressions::{IsNullExpr, cast, col};

    fn schema() -> Schema {
        Schema::new(vec![Field::new("i", DataType::Int32, true), Field::new("b", DataType::Boolean, true)])
    }

    fn binary(
        left: Arc<dyn PhysicalExpr>,
        op: Operator,
        right: Arc<dyn PhysicalExpr>,
    ) -> Arc<dyn PhysicalExpr> {
        Arc::new(BinaryExpr::new(left, op, right))
    }

    #[test]
    fn what_is_known_falls_away() {
        let schema = schema();
        let (i, b) = (col("i", &schema).unwrap(), col("b", &schema).unwrap());
        let wide = cast(i, &schema, DataType::Int64).unwrap();
        let equal = binary(wide, Operator::Eq, lit(5_i64));
        assert_eq!(folded(equal.clone(), &schema).unwrap().to_string(), "i@0 = 5");
        // `$1 IS NULL OR i = $1`.
        let given = |value: Option<i64>| -> Arc<dyn PhysicalExpr> {
            Arc::new(IsNullExpr::new(lit(ScalarValue::Int64(value))))
        };
        let either = |value| binary(given(value), Operator::Or, equal.clone());
        assert_eq!(folded(either(Some(5)), &schema).unwrap().to_string(), "i@0 = 5");
        assert_eq!(folded(either(None), &schema).unwrap().to_string(), "true");
        let both = binary(b.clone(), Operator::And, lit(true));
        assert_eq!(folded(both, &schema).unwrap().to_string(), "b@1");
        // NULL decides nothing.
        for op in [Operator::And, Operator::Or] {
            let unknown = binary(b.clone(), op, lit(ScalarValue::Boolean(None)));
            assert_eq!(folded(unknown.clone(), &schema).unwrap().to_string(), unknown.to_string());
        }
    }

    #[test]
    fn lists_of_literals_become_sets() {
        let schema = schema();
        let i = col("i", &schema).unwrap();
        let list = |items: Vec<Arc<dyn PhysicalExpr>>| -> Arc<dyn PhysicalExpr> {
            Arc::new(InListExpr::try_new(i.clone(), items, false, &schema).unwrap())
        };
        let (set, plain) = (list(vec![lit(1), lit(2)]), list(vec![lit(1), i.clone()]));
        // A list without its set, like a list whose items were parameters.
        let without = plain.clone().with_new_children(vec![i.clone(), lit(1), lit(2)]).unwrap();
        assert_ne!(without.to_string(), set.to_string());
        assert_eq!(with_sets(without, &schema).unwrap().to_string(), set.to_string());
        assert_eq!(with_sets(plain.clone(), &schema).unwrap().to_string(), plain.to_string());
        let wide = cast(i.clone(), &schema, DataType::Int64).unwrap();
        let widened = |items: Vec<Arc<dyn PhysicalExpr>>| -> String {
            let list = InListExpr::try_new(wide.clone(), items, true, &schema).unwrap();
            with_sets(Arc::new(list), &schema).unwrap().to_string()
        };
        let null = || lit(ScalarValue::Int64(None));
        assert_eq!(widened(vec![lit(1_i64), lit(1_i64 << 40)]), "i@0 NOT IN (SET) ([1])");
        assert_eq!(widened(vec![lit(1_i64 << 40), null()]), "i@0 NOT IN (SET) ([NULL])");
        assert!(widened(vec![lit(1_i64 << 40)]).starts_with("CAST(i@0 AS Int64) NOT IN"));
    }

    #[test]
    fn whole_numbers_widen() {
        use DataType::{Float64, Int16, Int32, Int64, UInt64};
        for (narrow, wide, fits) in [
            (Int16, Int32, true),
            (Int16, Int64, true),
            (Int32, Int64, true),
            (Int64, Int64, false),
            (Int64, Int32, false),
            (Int32, Float64, false),
            (Int32, UInt64, false),
        ] {
            assert_eq!(widens(&narrow, &wide), fits, "{narrow} to {wide}");
        }
    }
}
