//! `TG_ARGV`, whose first subscript is 0. Arrays do not store a lower bound, so the subscripts that are written with this name,
//! or that functions return for it, are shifted.

use super::bare;
use super::calls::plain_argument;
use crate::bind::analyzer::Analyzer;
use crate::bind::operators::binary::binary;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, FunctionArg};
use quiver_base::Result;
use quiver_parser::folded;

impl Analyzer<'_> {
    fn is_trigger_arguments(&self, array: &ast::Expr) -> bool {
        self.variables().is_some()
            && matches!(bare(array), ast::Expr::Identifier(name) if folded(name) == "tg_argv")
    }

    /// A subscript of an array as one that counts from 1.
    pub(super) fn stored_subscript(&self, array: &ast::Expr, subscript: Expr) -> Result<Expr> {
        match self.is_trigger_arguments(array) {
            true => binary(&BinaryOperator::Plus, subscript, lit(1), &self.typing()),
            false => Ok(subscript),
        }
    }

    /// The result of a built-in function, which counts from 0 if it is a subscript of `TG_ARGV`.
    pub(in crate::bind) fn with_written_subscripts(
        &self,
        function: &str,
        args: &[FunctionArg],
        result: Expr,
    ) -> Result<Expr> {
        let gives_subscript = matches!(
            (function, args.len()),
            ("array_lower" | "array_upper" | "generate_subscripts", _) | ("array_position", 2)
        );
        match args.first().and_then(plain_argument) {
            Some(array) if gives_subscript && self.is_trigger_arguments(array) => {
                binary(&BinaryOperator::Minus, result, lit(1), &self.typing())
            }
            _ => Ok(result),
        }
    }
}
