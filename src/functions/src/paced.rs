//! Wraps DataFusion's text and byte functions to run in pieces (`pieces.rs`), so that they can be cancelled and their results
//! count against the memory limit before they are concatenated.

use super::pieces::{Pace, in_pieces, rows_at_once};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature,
};
use quiver_base::{MemoryBudget, check_interrupts};
use quiver_types::to_datafusion;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Returns the replacements for DataFusion's functions. `sized` holds those that already reserve memory, which run in pieces too.
pub fn paced(memory: &Arc<MemoryBudget>, sized: Vec<Arc<ScalarUDF>>) -> Vec<Arc<ScalarUDF>> {
    use datafusion::functions::{crypto, encoding, string, unicode};
    let is_sized = |function: &Arc<ScalarUDF>| sized.iter().any(|sized| sized.name() == function.name());
    let plain = [string::functions(), unicode::functions(), crypto::functions(), encoding::functions()];
    let plain = plain.into_iter().flatten().filter(|function| !is_sized(function)).collect::<Vec<_>>();
    let paced = |inner| Paced { inner, memory: memory.clone(), pace: Pace::default() };
    plain.into_iter().chain(sized).map(|inner| Arc::new(ScalarUDF::new_from_impl(paced(inner)))).collect()
}

#[derive(Debug)]
struct Paced {
    inner: Arc<ScalarUDF>,
    memory: Arc<MemoryBudget>,
    pace: Pace,
}

impl PartialEq for Paced {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Paced {}

impl Hash for Paced {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

impl ScalarUDFImpl for Paced {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.inner.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn is_strict(&self) -> bool {
        self.inner.is_strict()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        check_interrupts().map_err(to_datafusion)?;
        let rows = args.number_rows;
        let is_constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let at_once = || self.pace.rows_at_once().min(rows_at_once(&args.args, rows));
        if !is_constant && at_once() < rows {
            return in_pieces(self, &args, at_once, Some(&self.memory));
        }
        self.pace.timed(rows, || self.inner.invoke_with_args(args))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        self.inner.inner().simplify(args, info)
    }

    fn preimage(&self, args: &[Expr], literal: &Expr, info: &SimplifyContext) -> Result<PreimageResult> {
        self.inner.inner().preimage(args, literal, info)
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.inner.inner().conditional_arguments(args)
    }

    fn short_circuits(&self) -> bool {
        self.inner.short_circuits()
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        self.inner.output_ordering(inputs)
    }

    fn preserves_lex_ordering(&self, inputs: &[ExprProperties]) -> Result<bool> {
        self.inner.preserves_lex_ordering(inputs)
    }

    fn strictly_order_preserving(&self, inputs: &[ExprProperties]) -> Result<bool> {
        self.inner.strictly_order_preserving(inputs)
    }

    fn placement(&self, args: &[ExpressionPlacement]) -> ExpressionPlacement {
        self.inner.placement(args)
    }
}
