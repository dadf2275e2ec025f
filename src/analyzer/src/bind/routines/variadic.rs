//! `VARIADIC array` as the last argument of a built-in function.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use crate::bind::functions::overloads;
use crate::bind::operators::binary::binary;
use arrow::array::{Array, AsArray, new_null_array};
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

/// Calls a function for each row with the items of an array, which is the last argument. Only `format` has another argument
/// before it.
fn spread(function: Arc<ScalarUDF>, item: &SqlType, returns: SqlType) -> Function {
    let [text, item, result] = [&SqlType::Text, item, &returns].map(|ty| Arc::new(ty.field("", true)));
    let options = Arc::new(ConfigOptions::default());
    Function::new(&format!("{}_of_array", function.name()), Volatility::Stable, returns, move |args| {
        let (mut results, last) = (vec![new_null_array(result.data_type(), 0)], args.count() - 1);
        for (row, items) in args.array(last).as_list::<i32>().iter().enumerate() {
            if items.is_none() && last == 0 {
                results.push(new_null_array(result.data_type(), 1));
                continue;
            }
            let items =
                items.iter().flat_map(|all| (0..all.len()).map(|at| (all.slice(at, 1), item.clone())));
            let all = (0..last).map(|at| (args.array(at).slice(row, 1), text.clone())).chain(items);
            let (args, arg_fields) = all.map(|(value, field)| (ColumnarValue::Array(value), field)).unzip();
            let call = ScalarFunctionArgs {
                args,
                arg_fields,
                number_rows: 1,
                return_field: result.clone(),
                config_options: options.clone(),
            };
            results.push(
                function.invoke_with_args(call).and_then(|it| it.into_array(1)).map_err(from_datafusion)?,
            );
        }
        Ok(arrow::compute::concat(&results.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    })
}

impl Analyzer<'_> {
    /// A call of the constructor of a range type or a multirange type. The latter is variadic.
    pub(in crate::bind) fn construct_range(&mut self, ty: &SqlType, args: &[FunctionArg]) -> Result<Expr> {
        if let (SqlType::Multirange(kind), [only]) = (ty, args)
            && let Some(array) = variadic_array(only)
        {
            return overloads::multirange_of(kind, self.expr(array)?, &self.typing());
        }
        overloads::construct(ty, &self.arguments(&ty.to_string(), args)?, &self.typing())
    }

    /// The value of a call whose last argument is marked as VARIADIC. `None` for any other call.
    pub(in crate::bind) fn variadic_call(
        &mut self,
        name: &str,
        args: &[FunctionArg],
    ) -> Result<Option<Expr>> {
        let Some(written) = args.last().and_then(variadic_array) else { return Ok(None) };
        if let Some(ty @ SqlType::Multirange(_)) = SqlType::parse(name) {
            return self.construct_range(&ty, args).map(Some);
        }
        let (mut values, array) = (self.arguments(name, &args[..args.len() - 1])?, self.expr(written)?);
        let typing = self.typing();
        let array = typing.flattened(array)?;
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
                Ok(spread(format, &item, SqlType::Text)
                    .udf()
                    .call(vec![typing.cast(text, &SqlType::Text)?, array]))
            }
            (
                "json_build_array" | "json_build_object" | "jsonb_build_object" | "num_nulls"
                | "num_nonnulls",
                None,
                _,
            ) if let (Some(function), SqlType::Array(item)) =
                (self.binder.function(name), typing.of(&array)?)
                && let Some(returns) = quiver_functions::fixed_type(&function).cloned()
                && !matches!(*item, SqlType::Array(_)) =>
            {
                Ok(spread(function, &item, returns).udf().call(vec![array]))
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
