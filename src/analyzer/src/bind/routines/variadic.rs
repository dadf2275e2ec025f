//! `VARIADIC array` as the last argument of a built-in function.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use crate::bind::operators::binary::binary;
use arrow::array::{Array, AsArray, StringBuilder};
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, Volatility};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, FunctionArg, FunctionArgExpr};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::Function;
use quiver_types::from_datafusion;
use std::sync::Arc;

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

/// Calls `format` for each row, with the items of an array as its values.
fn format_of_array(format: Arc<ScalarUDF>, item: &SqlType) -> Function {
    let [text, item] = [&SqlType::Text, item].map(|ty| Arc::new(ty.field("", true)));
    let options = Arc::new(ConfigOptions::default());
    Function::new("format_of_array", Volatility::Stable, SqlType::Text, move |args| {
        let mut results = StringBuilder::new();
        for (row, items) in args.array(1).as_list::<i32>().iter().enumerate() {
            let items =
                items.iter().flat_map(|all| (0..all.len()).map(|at| (all.slice(at, 1), item.clone())));
            let all = std::iter::once((args.array(0).slice(row, 1), text.clone())).chain(items);
            let (args, arg_fields) = all.map(|(value, field)| (ColumnarValue::Array(value), field)).unzip();
            let call = ScalarFunctionArgs {
                args,
                arg_fields,
                number_rows: 1,
                return_field: text.clone(),
                config_options: options.clone(),
            };
            let result =
                format.invoke_with_args(call).and_then(|it| it.into_array(1)).map_err(from_datafusion)?;
            results.extend(result.as_string::<i32>());
        }
        Ok(Arc::new(results.finish()))
    })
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
            ("format", Some(text), true)
                if let (Some(format), SqlType::Array(item)) =
                    (self.binder.function(name), typing.of(&array)?)
                    && !matches!(*item, SqlType::Array(_)) =>
            {
                Ok(format_of_array(format, &item).udf().call(vec![typing.cast(text, &SqlType::Text)?, array]))
            }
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
