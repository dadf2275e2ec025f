//! Rewrites the expressions of a subquery so that they read the values of the outer rows as columns, instead of as parameters.

use super::rows::{Node, Outer, Rows, Run, batch_of};
use crate::expressions::params::Param;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::filter::passes;
use arrow::array::{Array, ArrayRef, new_empty_array};
use arrow::compute::concat;
use arrow::datatypes::{FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use quiver_base::batch_bytes;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The most rows for which an expression runs at once. Nothing counts the memory of its intermediate values, which may be long.
const PIECE_ROWS: usize = 512;

type Translate = fn(&Plan, &Scope<'_>) -> Option<Node>;

/// The outer values that a part of a plan may read: the parameters, followed by the correlated scalar subqueries around that part.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    pub(super) names: &'a [String],
    pub(super) subqueries: Vec<Arc<ScalarSubqueryExpr>>,
    /// Counts the references to these values that have been rewritten.
    reads: Rc<Cell<usize>>,
    translate: Translate,
}

impl<'a> Scope<'a> {
    pub(super) fn new(names: &'a [String], translate: Translate) -> Scope<'a> {
        Scope { names, subqueries: Vec::new(), reads: Rc::default(), translate }
    }

    /// Translates the input of an operator.
    pub(super) fn translate(&self, plan: &Plan) -> Option<Node> {
        (self.translate)(plan, self)
    }

    pub(super) fn reads(&self) -> usize {
        self.reads.get()
    }

    /// The number of outer values.
    pub(super) fn width(&self) -> usize {
        self.names.len() + self.subqueries.len()
    }

    pub(super) fn is_read_by(&self, expr: &Expression) -> bool {
        expr.exists(|part| Ok(self.position(part).is_some())).unwrap_or(true)
    }

    fn position(&self, expr: &Expression) -> Option<usize> {
        if let Some(param) = Param::of(expr) {
            return self.names.iter().position(|name| name == param.id());
        }
        let subquery = expr.downcast_ref::<ScalarSubqueryExpr>()?;
        Some(self.names.len() + self.subqueries.iter().position(|known| **known == *subquery)?)
    }
}

/// The outer values that some expressions read, each with its position among all.
#[derive(Debug, Default)]
pub(super) struct Inputs(Vec<(usize, FieldRef)>);

impl Inputs {
    /// Rewrites an expression over `width` columns into one over those columns followed by these inputs.
    pub(super) fn rewritten(
        &mut self,
        expr: &Expression,
        width: usize,
        scope: &Scope<'_>,
    ) -> Option<Expression> {
        let rewritten = expr.clone().transform_up(|part| {
            let Some(at) = scope.position(&part) else { return Ok(Transformed::no(part)) };
            scope.reads.set(scope.reads() + 1);
            Ok(Transformed::yes(self.column(at, &part.return_field(&Schema::empty())?, width)))
        });
        rewritten.data().ok()
    }

    /// The column that has an outer value, behind `width` other columns.
    pub(super) fn column(&mut self, at: usize, field: &FieldRef, width: usize) -> Expression {
        let input = (at, Arc::new(field.as_ref().clone().with_nullable(true)));
        let place = self.0.iter().position(|known| *known == input).unwrap_or_else(|| {
            self.0.push(input);
            self.0.len() - 1
        });
        Arc::new(Column::new(field.name(), width + place))
    }

    /// The inputs of each outer row.
    pub(super) fn of(&self, outer: &Outer) -> Result<RecordBatch> {
        let (columns, fields): (_, Vec<FieldRef>) =
            self.0.iter().map(|(at, field)| (outer.columns[*at].clone(), field.clone())).unzip();
        batch_of(Arc::new(Schema::new(fields)), columns, outer.rows)
    }

    /// Inner rows, each followed by the inputs of its outer row.
    pub(super) fn beside(&self, rows: &Rows, outer: &Outer, run: &Run<'_>) -> Result<RecordBatch> {
        if self.0.is_empty() {
            return Ok(rows.batch.clone());
        }
        let inputs = self.of(outer)?;
        let fields = rows.batch.schema_ref().fields().iter().chain(inputs.schema_ref().fields());
        let columns = [rows.batch.columns(), &run.taken(inputs.columns(), &rows.of)?].concat();
        batch_of(Arc::new(Schema::new(fields.cloned().collect::<Vec<_>>())), columns, rows.of.len())
    }
}

/// Expressions over inner rows and their outer rows.
#[derive(Debug)]
pub(super) struct Computed {
    exprs: Vec<Expression>,
    inputs: Inputs,
}

impl Computed {
    /// Rewrites expressions over the columns of `schema`.
    pub(super) fn of<'e>(
        exprs: impl IntoIterator<Item = &'e Expression>,
        schema: &Schema,
        scope: &Scope<'_>,
    ) -> Option<Computed> {
        let (mut inputs, width) = (Inputs::default(), schema.fields().len());
        let exprs =
            exprs.into_iter().map(|expr| inputs.rewritten(expr, width, scope)).collect::<Option<_>>()?;
        Some(Computed { exprs, inputs })
    }

    pub(super) fn reads_outer(&self) -> bool {
        !self.inputs.0.is_empty()
    }

    /// The values of each expression.
    pub(super) fn values(&self, rows: &Rows, outer: &Outer, run: &Run<'_>) -> Result<Vec<ArrayRef>> {
        let both = self.inputs.beside(rows, outer, run)?;
        let values = |expr: &Expression| match both.num_rows() {
            0 => Ok(new_empty_array(&expr.data_type(both.schema_ref())?)),
            count if count <= PIECE_ROWS || expr.children().is_empty() => {
                expr.evaluate(&both)?.into_array(count)
            }
            _ => in_pieces(expr, &both, run),
        };
        self.exprs.iter().map(values).collect()
    }

    /// The positions of the rows that satisfy the first expression.
    pub(super) fn passing(&self, rows: &Rows, outer: &Outer, run: &Run<'_>) -> Result<Vec<u32>> {
        passing(&self.exprs[0], &self.inputs.beside(rows, outer, run)?)
    }
}

/// The positions of the rows that satisfy a condition.
pub(super) fn passing(condition: &Expression, rows: &RecordBatch) -> Result<Vec<u32>> {
    let mut places = Vec::new();
    for (start, piece) in pieces(rows) {
        let passes = passes(condition, &piece)?;
        places.extend(
            passes.values().set_indices().filter(|at| passes.is_valid(*at)).map(|at| (start + at) as u32),
        );
    }
    Ok(places)
}

/// Evaluates an expression, and gives up as soon as its values exceed the limit.
fn in_pieces(expr: &Expression, rows: &RecordBatch, run: &Run<'_>) -> Result<ArrayRef> {
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for (_, piece) in pieces(rows) {
        let values = expr.evaluate(&piece)?.into_array(piece.num_rows())?;
        bytes += batch_bytes(&RecordBatch::try_from_iter([("", values.clone())])?);
        run.check(0, bytes)?;
        parts.push(values);
    }
    Ok(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
}

/// The pieces of a batch, each with the position of its first row.
fn pieces(rows: &RecordBatch) -> impl Iterator<Item = (usize, RecordBatch)> {
    let count = rows.num_rows();
    (0..count).step_by(PIECE_ROWS).map(move |start| (start, rows.slice(start, PIECE_ROWS.min(count - start))))
}
