//! The constructors JSON_OBJECT and JSON_ARRAY of SQL/JSON, which become calls of `json_build_object` and `json_build_array`.

use super::calls::plain_argument;
use crate::bind::analyzer::Analyzer;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, JsonNullClause,
};
use quiver_base::{Error, Result, SqlState, SqlType};

impl Analyzer<'_> {
    /// The value of a call, or `None` if it is no such constructor.
    pub(super) fn json_constructor(&mut self, node: &ast::Function) -> Result<Option<Expr>> {
        let (FunctionArguments::List(list), [name]) = (&node.args, &node.name.0[..]) else { return Ok(None) };
        let is = |word| {
            name.as_ident().is_some_and(|it| it.quote_style.is_none() && it.value.eq_ignore_ascii_case(word))
        };
        // With plain arguments, `json_object` is the function over arrays.
        let is_object =
            is("json_object") && list.args.iter().all(|it| matches!(it, FunctionArg::ExprNamed { .. }));
        if !is_object && !is("json_array") {
            return Ok(None);
        }
        let (mut skips_nulls, mut ty) = (!is_object, SqlType::Json);
        for clause in &list.clauses {
            match clause {
                FunctionArgumentClause::JsonNullClause(it) => {
                    skips_nulls = *it == JsonNullClause::AbsentOnNull
                }
                FunctionArgumentClause::JsonReturningClause(it) => {
                    ty = self.binder.type_names().sql_type(&it.data_type)?
                }
                other => return Err(Error::unsupported(format!("{other} in {name}"))),
            }
        }
        let mut args = Vec::new();
        for arg in &list.args {
            match arg {
                FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(value), .. } if is_object => {
                    args.extend(self.exprs([name, value])?);
                }
                _ if let Some(value) = plain_argument(arg) => args.push(self.expr(value)?),
                _ => {
                    return Err(Error::new(
                        SqlState::SYNTAX_ERROR,
                        format!("syntax error at or near \"{arg}\""),
                    ));
                }
            }
        }
        let typing = self.typing();
        let args = args.into_iter().map(|it| typing.adapt(it, &SqlType::Text)).collect::<Result<_>>()?;
        let function = format!(
            "{}_build_{}{}",
            if ty == SqlType::Jsonb { "jsonb" } else { "json" },
            if is_object { "object" } else { "array" },
            if skips_nulls { "_without_nulls" } else { "" },
        );
        typing.cast(typing.call(&function, args)?, &ty).map(Some)
    }
}
