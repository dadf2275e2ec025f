//! Finds the columns whose values an expression needs. Any other column can be replaced by its
//! [presence](quiver_storage::presence_of), because a test for NULL works on values of any type.

use crate::plan_nodes::Expression;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::physical_expr::expressions::{Column, IsNotNullExpr, IsNullExpr};
use quiver_storage::presence_field;
use std::sync::Arc;

/// Whether a type is that of a vector with a declared dimension.
pub(crate) fn is_vector(ty: &DataType) -> bool {
    matches!(ty, DataType::FixedSizeList(..))
}

/// For each column of a schema, whether its values are needed.
#[derive(Clone)]
pub(crate) struct Values(pub(crate) Vec<bool>);

impl Values {
    pub(crate) fn all(schema: &Schema) -> Values {
        Values(vec![true; schema.fields().len()])
    }

    pub(crate) fn none(schema: &Schema) -> Values {
        Values(vec![false; schema.fields().len()])
    }

    /// Adds the columns that an expression reads other than in a test for NULL.
    pub(crate) fn add(&mut self, expr: &Expression) {
        let is_null_test = expr.is::<IsNullExpr>() || expr.is::<IsNotNullExpr>();
        match expr.downcast_ref::<Column>() {
            Some(column) => self.0[column.index()] = true,
            None => expr.children().into_iter().for_each(|part| self.add_unless_column(part, !is_null_test)),
        }
    }

    /// Like [`Values::add`], but a bare column counts only if `is_needed`.
    pub(crate) fn add_unless_column(&mut self, expr: &Expression, is_needed: bool) {
        if is_needed || !expr.is::<Column>() {
            self.add(expr);
        }
    }

    /// The positions in an operator's input of the outputs whose values are needed. `kept` is its projection.
    pub(crate) fn below<'a>(&'a self, kept: Option<&'a [usize]>) -> impl Iterator<Item = usize> + 'a {
        (0..self.0.len()).filter(|at| self.0[*at]).map(move |at| kept.map_or(at, |kept| kept[at]))
    }
}

/// The positions of the vector columns that a condition only tests for NULL. It reads all columns of `schema`.
pub(crate) fn null_tested(condition: &Expression, schema: &Schema) -> Vec<usize> {
    let vectors = (0..schema.fields().len()).filter(|at| is_vector(schema.field(*at).data_type()));
    let mut vectors: Vec<usize> = vectors.collect();
    if !vectors.is_empty() {
        let mut values = Values::none(schema);
        values.add(condition);
        vectors.retain(|at| !values.0[*at]);
    }
    vectors
}

/// A schema in which some columns are replaced by their presence.
pub(crate) fn with_presence(schema: &Schema, is_replaced: impl Fn(usize) -> bool) -> SchemaRef {
    let fields = schema.fields().iter().enumerate();
    let fields =
        fields.map(|(at, field)| if is_replaced(at) { presence_field(field) } else { field.clone() });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}
