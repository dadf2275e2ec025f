//! SQL/JSON: `IS JSON`, and the constructors and aggregates, which become calls of `json_build_object`, `json_agg` and their
//! relatives.

use super::bare;
use super::calls::plain_argument;
use super::declared_domains::address;
use super::literals::string;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::untyped;
use crate::bind::types::domains::checked;
use datafusion::logical_expr::{Expr, lit, not};
use datafusion::sql::sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, JsonNullClause,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::{JsonSuffix, JsonTest};

/// The words after the last member of an object, among which are those of the whole constructor.
fn last_suffix(args: &[FunctionArg]) -> Option<JsonSuffix> {
    match args.last()? {
        FunctionArg::ExprNamed {
            arg: FunctionArgExpr::Expr(ast::Expr::BinaryOp { op, right, .. }), ..
        } => JsonSuffix::of(op, right),
        _ => None,
    }
}

/// The options that the clauses of a constructor specify.
struct Constructor {
    is_object: bool,
    has_unique_keys: bool,
    skips_nulls: bool,
    /// The type after RETURNING, and the domain that is named there.
    returned: Option<(SqlType, Option<u32>)>,
}

impl Constructor {
    /// The type that the document is built in. Without RETURNING, a `jsonb` value makes it `jsonb`.
    fn built_type(&self, values: &[SqlType]) -> SqlType {
        let is_jsonb = match &self.returned {
            Some((ty, _)) => *ty == SqlType::Jsonb,
            None => values.contains(&SqlType::Jsonb),
        };
        if is_jsonb { SqlType::Jsonb } else { SqlType::Json }
    }
}

impl Analyzer<'_> {
    pub(super) fn json_test(&mut self, value: &ast::Expr, test: &JsonTest<'_>) -> Result<Expr> {
        let (value, typing) = (self.expr(value)?, self.typing());
        let text = match typing.of(&value)? {
            SqlType::Bytea => typing.call("convert_from", vec![value, untyped("UTF8")])?,
            ty if quiver_types::is_text(&ty)
                || matches!(ty, SqlType::Unknown | SqlType::Json | SqlType::Jsonb) =>
            {
                typing.cast(value, &SqlType::Text)?
            }
            ty => {
                return Err(Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("cannot use type {ty} in IS JSON predicate"),
                ));
            }
        };
        let kind = typing.cast(untyped(test.kind), &SqlType::Text)?;
        let holds = typing.call("sql_json_predicate", vec![text, kind, lit(test.has_unique_keys)])?;
        Ok(if test.is_negated { not(holds) } else { holds })
    }

    /// A value in a constructor that has words after it.
    pub(super) fn json_value(&mut self, value: &ast::Expr, suffix: &JsonSuffix) -> Result<Expr> {
        let (value, typing) = (self.expr(value)?, self.typing());
        let value = typing.adapt(value, &SqlType::Text)?;
        let mismatch = |message| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        match typing.of(&value)? {
            _ if !suffix.is_document => Ok(value),
            SqlType::Bytea => {
                typing.cast(typing.call("convert_from", vec![value, untyped("UTF8")])?, &SqlType::Json)
            }
            _ if suffix.has_encoding => mismatch("JSON ENCODING clause is only allowed for bytea input type"),
            SqlType::Json | SqlType::Jsonb => Ok(value),
            ty if quiver_types::is_text(&ty) => typing.cast(value, &SqlType::Json),
            _ => mismatch("cannot use non-string types with explicit FORMAT JSON clause"),
        }
    }

    /// JSON_ARRAYAGG or JSON_OBJECTAGG.
    fn json_aggregate(&mut self, node: &ast::Function, constructor: &Constructor) -> Result<Expr> {
        let mut plain = node.clone();
        let FunctionArguments::List(list) = &mut plain.args else {
            return Err(Error::internal("a call has no arguments"));
        };
        let args = match (&list.args[..], constructor.is_object) {
            _ if list.duplicate_treatment.is_some() || !node.within_group.is_empty() => None,
            ([FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(value), .. }], true) => {
                Some(vec![name.clone(), value.clone()])
            }
            ([only], false) => plain_argument(only).map(|value| vec![value.clone()]),
            _ => None,
        };
        let args = args.ok_or_else(|| {
            Error::new(SqlState::SYNTAX_ERROR, format!("syntax error in the arguments of {}", node.name))
        })?;
        // An untyped literal is text here, whereas the plain aggregates cannot tell its type.
        let typed = |arg: ast::Expr| match bare(&arg) {
            ast::Expr::Value(it) if it.value == ast::Value::Null || string(&it.value).is_some() => {
                ast::Expr::Cast {
                    kind: ast::CastKind::DoubleColon,
                    expr: Box::new(arg),
                    data_type: ast::DataType::Text,
                    array: false,
                    format: None,
                }
            }
            _ => arg,
        };
        list.args =
            args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(typed(arg)))).collect();
        list.clauses.retain(|clause| matches!(clause, FunctionArgumentClause::OrderBy(_)));
        let name = format!(
            "{}{}_agg{}{}",
            constructor.built_type(&[]),
            if constructor.is_object { "_object" } else { "" },
            if constructor.has_unique_keys { "_unique" } else { "" },
            if constructor.skips_nulls { "_strict" } else { "" },
        );
        plain.name = vec![Ident::new("pg_catalog"), Ident::new(name)].into();
        let value = self.function(&plain)?;
        let collected = self.collected_types.remove(&address(&plain));
        let value = self.typing().cast(value, &constructor.built_type(collected.as_slice()))?;
        self.as_returned(node, value, constructor)
    }

    /// Converts a document to the type after RETURNING.
    fn as_returned(
        &mut self,
        node: &ast::Function,
        document: Expr,
        constructor: &Constructor,
    ) -> Result<Expr> {
        let Some((ty, domain)) = &constructor.returned else { return Ok(document) };
        self.note_result_type(node, *domain);
        let typing = self.typing();
        let value = match ty {
            SqlType::Bytea => {
                typing.call("convert_to", vec![typing.cast(document, &SqlType::Text)?, untyped("UTF8")])?
            }
            _ => typing.cast(document, ty)?,
        };
        if domain.is_none() || self.binder.is_resolving() {
            return Ok(value);
        }
        checked(self.binder, value, ty, *domain)
    }

    /// The value of a call, or `None` if it is no such constructor.
    pub(super) fn json_constructor(&mut self, node: &ast::Function) -> Result<Option<Expr>> {
        let [name] = &node.name.0[..] else { return Ok(None) };
        let is = |word| {
            name.as_ident().is_some_and(|it| it.quote_style.is_none() && it.value.eq_ignore_ascii_case(word))
        };
        let list = match &node.args {
            FunctionArguments::List(list) => list,
            FunctionArguments::Subquery(query) if is("json_array") => {
                return self.json_array_subquery(query).map(Some);
            }
            _ => return Ok(None),
        };
        // With plain arguments, `json_object` is the function over arrays.
        let has_keys = list.args.iter().all(|it| matches!(it, FunctionArg::ExprNamed { .. }));
        let is_object = (is("json_object") || is("json_objectagg")) && has_keys;
        let is_aggregate = is("json_arrayagg") || is("json_objectagg") && has_keys;
        if !is_object && !is_aggregate && !is("json_array") {
            return Ok(None);
        }
        let JsonSuffix { has_unique_keys, skips_nulls, .. } = last_suffix(&list.args).unwrap_or_default();
        let mut constructor = Constructor {
            is_object,
            has_unique_keys,
            skips_nulls: skips_nulls || !is_object,
            returned: None,
        };
        for clause in &list.clauses {
            match clause {
                FunctionArgumentClause::JsonNullClause(it) => {
                    constructor.skips_nulls = *it == JsonNullClause::AbsentOnNull
                }
                FunctionArgumentClause::JsonReturningClause(it) => {
                    let types = self.binder.type_names();
                    constructor.returned =
                        Some((types.sql_type(&it.data_type)?, types.declared_domain(&it.data_type)));
                }
                FunctionArgumentClause::OrderBy(_) if is_aggregate => {}
                other => return Err(Error::unsupported(format!("{other} in {name}"))),
            }
        }
        if is_aggregate {
            return self.json_aggregate(node, &constructor).map(Some);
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
        let args = args.into_iter().map(|it| typing.adapt(it, &SqlType::Text)).collect::<Result<Vec<_>>>()?;
        let function = format!(
            "{}_build_{}{}{}",
            constructor.built_type(&typing.all_of(&args)?),
            if is_object { "object" } else { "array" },
            if has_unique_keys { "_unique" } else { "" },
            if constructor.skips_nulls { "_without_nulls" } else { "" },
        );
        let document = typing.call(&function, args)?;
        self.as_returned(node, document, &constructor).map(Some)
    }
}
