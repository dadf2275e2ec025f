//! Rewrites a filter so that it reads fields of JSON documents, such as `meta->>'source'`, as columns that storage can cache.

use super::over_dictionary::OverDictionary;
use super::path_keys::with_reduced_documents;
use super::{ExprFilter, Narrow, cache_key, renumber};
use crate::expressions::columns::same;
use crate::plan_nodes::Expression;
use crate::short_circuit::all_inlined;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_functions::ONLY_MEMBER;
use quiver_storage::{DocumentField, FieldFilter, batch_of};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The functions behind `->`, `->>`, `#>` and `#>>`, and the one that reduces a document for a JSON path.
const EXTRACTIONS: [&str; 5] = ["json_get", "json_get_text", "json_path", "json_path_text", ONLY_MEMBER];

/// The column from which an expression extracts a field by constant keys, if it does nothing else.
pub(crate) fn document_of(expr: &Arc<dyn PhysicalExpr>) -> Option<&Column> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| EXTRACTIONS.contains(&call.name()))?;
    let [document, key] = call.args() else { return None };
    document.downcast_ref().or_else(|| document_of(document)).filter(|_| collect_columns(key).is_empty())
}

/// Whether a field's keys have their values. A parameter has none in a plan.
fn has_literal_keys(expr: &Arc<dyn PhysicalExpr>) -> bool {
    match expr.children().as_slice() {
        [document, key] => key.is::<Literal>() && has_literal_keys(document),
        _ => true,
    }
}

/// Has each largest part of a predicate that reads only one field evaluated over that field's dictionary. The fields follow the
/// `stored` columns. Under a policy, no function may see the value of a hidden row, so the dictionaries are only decoded.
fn over_dictionaries(
    predicate: Expression,
    (columns, stored): (&[FieldRef], usize),
    is_fenced: bool,
) -> Result<Expression> {
    let wrap = |part: Expression| {
        let read: Vec<Column> = collect_columns(&part).into_iter().collect();
        let [column] = read.as_slice() else { return Ok(Transformed::no(part)) };
        // The conditions of an AND stay apart, because they are evaluated in turn after an error.
        let is_movable = || {
            !is_fenced
                && split_conjunction(&part).len() == 1
                && !is_volatile(&part)
                && !cache_key::reads_snapshot(&part)
        };
        if column.index() < stored || !(part.is::<Column>() || is_movable()) {
            return Ok(Transformed::no(part));
        }
        let wrapped: Expression = Arc::new(OverDictionary {
            column: Arc::new(column.clone()),
            of_value: renumber(part, &[column.index()])?,
            value_schema: Arc::new(Schema::new([columns[column.index()].clone()])),
        });
        Ok(Transformed::new(wrapped, true, TreeNodeRecursion::Jump))
    };
    Ok(predicate.transform_down(wrap)?.data)
}

impl ExprFilter {
    pub(super) fn split_at_fields(&self) -> Option<FieldFilter> {
        let Narrow { columns, schema, predicate, is_fenced, may_copy } = &self.of;
        let mut found: Vec<Arc<dyn PhysicalExpr>> = Vec::new();
        let replace = |expr: Arc<dyn PhysicalExpr>| {
            if document_of(&expr).is_none() || !has_literal_keys(&expr) {
                return Ok(Transformed::no(expr));
            }
            let at = found.iter().position(|known| same(known, &expr)).unwrap_or_else(|| {
                found.push(expr);
                found.len() - 1
            });
            let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new("field", columns.len() + at));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        };
        let predicate = all_inlined(predicate.clone()).and_then(with_reduced_documents).ok()?;
        let predicate = predicate.transform_down(replace).ok().filter(|it| it.transformed)?.data;
        let mut all = schema.fields().to_vec();
        for expr in &found {
            all.push(Arc::new(
                expr.return_field(schema).ok()?.as_ref().clone().with_name("field").with_nullable(true),
            ));
        }
        let predicate = over_dictionaries(predicate, (&all, columns.len()), *is_fenced).ok()?;
        for field in &mut all[columns.len()..] {
            *field =
                Arc::new(Field::new_dictionary("field", DataType::UInt32, field.data_type().clone(), true));
        }
        let mut used: Vec<usize> = collect_columns(&predicate).iter().map(Column::index).collect();
        used.sort_unstable();
        let test = Narrow {
            columns: used.iter().filter_map(|at| columns.get(*at).copied()).collect(),
            schema: Arc::new(Schema::new(all).project(&used).ok()?),
            predicate: renumber(predicate, &used).ok()?,
            is_fenced: *is_fenced,
            may_copy: *may_copy,
        };
        let fields = found.into_iter().map(|expr| self.field(expr)).collect::<Option<_>>()?;
        Some(FieldFilter { fields, test: Arc::new(ExprFilter::of(test, None)) })
    }

    fn field(&self, expr: Arc<dyn PhysicalExpr>) -> Option<DocumentField> {
        let at = document_of(&expr)?.index();
        let (column, schema) = (self.of.columns[at], Arc::new(self.of.schema.project(&[at]).ok()?));
        let expr = renumber(expr, &[at]).ok()?;
        let name = cache_key::name(&expr, &[column], None)?;
        let extract = move |documents: arrow::array::ArrayRef| {
            let rows = documents.len();
            let batch = batch_of(schema.clone(), vec![documents], rows)?;
            expr.evaluate(&batch).and_then(|values| values.into_array(rows)).map_err(from_datafusion)
        };
        Some(DocumentField { column, name, extract: Box::new(extract) })
    }
}
