//! `VARIADIC array` as the last argument of a built-in function.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use crate::bind::operators::binary::binary;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, FunctionArg, FunctionArgExpr};
use quiver_base::{Error, Result, SqlState, SqlType};

/// The array, if an argument is marked as VARIADIC.
pub(super) fn variadic_array(arg: &FunctionArg) -> Option<&ast::Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Prefixed { prefix, value }))
            if prefix.value == "VARIADIC" =>
        {
            Some(value)
        }
        _ => None,
    }
}

impl Analyzer<'_> {
    /// The value of a call whose last argument is marked as VARIADIC. `None` for any other call.
    pub(in crate::bind) fn variadic_call(
        &mut self,
        name: &str,
        args: &[FunctionArg],
    ) -> Result<Option<Expr>> {
        let Some(written) = args.last().and_then(variadic_array) else { return Ok(None) };
        let (mut values, array) = (self.arguments(name, &args[..args.len() - 1])?, self.expr(written)?);
        let typing = self.typing();
        if !matches!(typing.of(&array)?, SqlType::Array(_)) && !name.contains("extract_path") {
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
        }
        let path = |operator, document: Expr, ty| {
            binary(&operator, typing.adapt(document, &ty)?, array.clone(), &typing)
        };
        match (name, values.pop(), values.is_empty()) {
            ("concat", None, _) => typing.call("array_to_string", vec![array, untyped("")]),
            ("concat_ws", Some(separator), true) => typing.call("array_to_string", vec![array, separator]),
            ("json_extract_path", Some(it), true) => path(BinaryOperator::HashArrow, it, SqlType::Json),
            ("jsonb_extract_path", Some(it), true) => path(BinaryOperator::HashArrow, it, SqlType::Jsonb),
            ("json_extract_path_text", Some(it), true) => {
                path(BinaryOperator::HashLongArrow, it, SqlType::Json)
            }
            ("jsonb_extract_path_text", Some(it), true) => {
                path(BinaryOperator::HashLongArrow, it, SqlType::Jsonb)
            }
            ("jsonb_build_array", None, _) => typing.call("to_jsonb", vec![array]),
            _ => Err(Error::unsupported(format!("VARIADIC in a call of {name}"))),
        }
        .map(Some)
    }
}
