//! Functions that return rows. In FROM, `f(x) WITH ORDINALITY AS t(a, b)` is a lateral SELECT of unnested lists; in a select
//! list, the call is the unnesting of a list. Each such function has one that gives its rows as a list.

use crate::bind::prepare::{bare_select, call, cast, query_of};
use crate::parser::{ROWS_FROM, folded};
use datafusion::sql::sqlparser::ast::*;
use quiver_base::{Error, Result, SqlState};

/// DataFusion's generate_series, which makes integers as they are asked for.
pub(in crate::bind) const SERIES: &str = "quiver_series";

/// How a function's rows are made.
pub(in crate::bind) struct Rows {
    /// Functions that give a column each, as a list.
    pub(in crate::bind) lists: &'static [&'static str],
    /// The columns' names; none: the function's name, or the alias.
    pub(in crate::bind) names: &'static [&'static str],
}

/// How the rows of a function are made, if it returns rows.
pub(in crate::bind) fn rows_of(function: &str) -> Option<Rows> {
    let rows = |lists, names| Some(Rows { lists, names });
    match function {
        "generate_series" => rows(&["generate_series_list"], &[]),
        "generate_subscripts" => rows(&["generate_subscripts_list"], &[]),
        "regexp_split_to_table" => rows(&["regexp_split_to_array"], &[]),
        "regexp_matches" => rows(&["regexp_matches_list"], &[]),
        "string_to_table" => rows(&["string_to_array"], &[]),
        "json_array_elements" => rows(&["json_array_elements_list"], &["value"]),
        "jsonb_array_elements" => rows(&["jsonb_array_elements_list"], &["value"]),
        "json_array_elements_text" => rows(&["json_array_elements_text_list"], &["value"]),
        "jsonb_array_elements_text" => rows(&["jsonb_array_elements_text_list"], &["value"]),
        "json_object_keys" => rows(&["json_object_keys_list"], &[]),
        "jsonb_object_keys" => rows(&["jsonb_object_keys_list"], &[]),
        "json_each" => rows(&["json_object_keys_list", "json_object_values_list"], &["key", "value"]),
        "jsonb_each" => rows(&["jsonb_object_keys_list", "jsonb_object_values_list"], &["key", "value"]),
        "json_each_text" => rows(&["json_object_keys_list", "json_object_texts_list"], &["key", "value"]),
        "jsonb_each_text" => rows(&["jsonb_object_keys_list", "jsonb_object_texts_list"], &["key", "value"]),
        "_pg_expandarray" => rows(&["items_list", "numbers_list"], &["x", "n"]),
        "pg_partition_ancestors" => rows(&["pg_partition_ancestors_list"], &["relid"]),
        "pg_options_to_table" => {
            rows(&["option_names_list", "option_values_list"], &["option_name", "option_value"])
        }
        _ => None,
    }
}

/// Replaces one function of a FROM clause.
pub(in crate::bind) fn expand(factor: &mut TableFactor, lateral: bool) -> Result<()> {
    let (name, args, alias, ordinality) = match factor {
        TableFactor::Table { name, args: Some(_), .. } if name.to_string() == SERIES => return Ok(()),
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
            (last_name(name), plain_arguments(&args.args)?, alias.take(), *with_ordinality)
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } => {
            (last_name(name), plain_arguments(args)?, alias.take(), *with_ordinality)
        }
        TableFactor::UNNEST { alias, array_exprs, with_ordinality, with_offset: false, .. } => {
            ("unnest".to_owned(), std::mem::take(array_exprs), alias.take(), *with_ordinality)
        }
        _ => return Ok(()),
    };
    *factor = function_rows(name, args, alias, ordinality, lateral)?;
    Ok(())
}

pub(in crate::bind) fn last_name(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

fn plain_arguments(args: &[FunctionArg]) -> Result<Vec<Expr>> {
    args.iter()
        .map(|arg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Ok(expr.clone()),
            other => Err(Error::unsupported(format!("the argument {other} of a function in FROM"))),
        })
        .collect()
}

/// One function of a FROM clause.
struct Call {
    name: String,
    args: Vec<Expr>,
    /// The columns of the records that it returns, if the query defines them.
    definitions: Vec<(Ident, DataType)>,
}

/// The columns that a call gives.
struct Outputs {
    /// Without a name of its own a column is called as the function.
    columns: Vec<(Option<Ident>, Expr)>,
    /// What they unnest; empty if the function returns one row.
    lists: Vec<Expr>,
}

impl Call {
    /// An item of ROWS FROM.
    fn of(item: Expr) -> Result<Call> {
        let refused =
            |near: &Expr| Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{near}\""));
        match item {
            Expr::Function(Function {
                name,
                args: FunctionArguments::List(list),
                over: None,
                filter: None,
                ..
            }) => Ok(Call {
                name: last_name(&name),
                args: plain_arguments(&list.args)?,
                definitions: Vec::new(),
            }),
            Expr::BinaryOp { left, op: BinaryOperator::Custom(op), right } if op == "AS" => {
                let definition = |cast: &Expr| match cast {
                    Expr::Cast { expr, data_type, .. } if let Expr::Identifier(name) = &**expr => {
                        Ok((name.clone(), data_type.clone()))
                    }
                    other => Err(refused(other)),
                };
                let definitions = match &*right {
                    Expr::Tuple(casts) => casts.iter().map(definition).collect::<Result<_>>()?,
                    Expr::Nested(cast) => vec![definition(cast)?],
                    other => return Err(refused(other)),
                };
                let call = Call { definitions, ..Call::of(*left)? };
                if !returns_records(&call.name) {
                    let message =
                        "a column definition list is only allowed for functions returning \"record\"";
                    return Err(Error::new(SqlState::SYNTAX_ERROR, message));
                }
                Ok(call)
            }
            other => Err(refused(&other)),
        }
    }

    fn outputs(&self) -> Result<Outputs> {
        let (names, lists): (&[&str], Vec<Expr>) = match (self.name.as_str(), rows_of(&self.name)) {
            ("unnest", _) => (&[], self.args.clone()),
            (name, _) if returns_records(name) => return self.records(),
            (name, _) if crate::catalog::is_table_function(name) => {
                return Err(Error::unsupported(format!("{name} beside other functions in ROWS FROM")));
            }
            (_, Some(rows)) => {
                (rows.names, rows.lists.iter().map(|list| call(list, self.args.clone())).collect())
            }
            (name, None) => {
                return Ok(Outputs {
                    columns: vec![(None, call(name, self.args.clone()))],
                    lists: Vec::new(),
                });
            }
        };
        let names =
            names.iter().map(|name| Some(Ident::with_quote('"', *name))).chain(std::iter::repeat(None));
        Ok(Outputs { columns: names.zip(lists.iter().cloned().map(unnested)).collect(), lists })
    }

    /// `json_to_recordset(x) AS t(a int)`: each column is a member of each item, cast.
    fn records(&self) -> Result<Outputs> {
        let name = self.name.as_str();
        let [document] = self.args.as_slice() else {
            return Err(Error::unsupported(format!("{name} with {} arguments", self.args.len())));
        };
        if self.definitions.is_empty() {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(Error::new(SqlState::SYNTAX_ERROR, message));
        }
        let ty = if name.starts_with("jsonb") { DataType::JSONB } else { DataType::JSON };
        let document = cast(document.clone(), ty.clone());
        let list = match name {
            "json_to_recordset" => Some(call("json_array_elements_list", vec![document.clone()])),
            "jsonb_to_recordset" => Some(call("jsonb_array_elements_list", vec![document.clone()])),
            _ => None,
        };
        let item = list.clone().map_or(document, |list| cast(unnested(list), ty));
        let column = |(name, ty): &(Ident, DataType)| {
            let key = Expr::value(Value::SingleQuotedString(folded(name)));
            let op = match ty {
                DataType::JSON | DataType::JSONB => BinaryOperator::Arrow,
                _ => BinaryOperator::LongArrow,
            };
            let member = Expr::BinaryOp { left: Box::new(item.clone()), op, right: Box::new(key) };
            (Some(name.clone()), cast(Expr::Nested(Box::new(member)), ty.clone()))
        };
        Ok(Outputs { columns: self.definitions.iter().map(column).collect(), lists: Vec::from_iter(list) })
    }
}

fn returns_records(function: &str) -> bool {
    matches!(function, "json_to_recordset" | "jsonb_to_recordset" | "json_to_record" | "jsonb_to_record")
}

fn function_rows(
    name: String,
    args: Vec<Expr>,
    alias: Option<TableAlias>,
    ordinality: bool,
    lateral: bool,
) -> Result<TableFactor> {
    let (relation, given) = alias.map(|alias| (alias.name, alias.columns)).unzip();
    let given = given.unwrap_or_default();
    let defined = |column: &TableAliasColumnDef| Some((column.name.clone(), column.data_type.clone()?));
    let definitions: Vec<_> = given.iter().filter_map(defined).collect();
    let mut calls = match name.as_str() {
        ROWS_FROM => args.into_iter().map(Call::of).collect::<Result<Vec<_>>>()?,
        _ => vec![Call { name, args, definitions: Vec::new() }],
    };
    let syntax_error = |message: &str| Err(Error::new(SqlState::SYNTAX_ERROR, message));
    match calls.as_mut_slice() {
        [] => return syntax_error("syntax error at or near \")\""),
        _ if definitions.is_empty() => {}
        _ if ordinality => {
            return syntax_error("WITH ORDINALITY cannot be used with a column definition list");
        }
        [call] if call.definitions.is_empty() => call.definitions = definitions,
        [_] => return syntax_error("multiple column definition lists are not allowed for the same function"),
        _ => return syntax_error("ROWS FROM() with multiple functions cannot have a column definition list"),
    }
    let relation = relation.unwrap_or_else(|| Ident::with_quote('"', &calls[0].name));
    if let [Call { name, args, .. }] = calls.as_slice() {
        if crate::catalog::is_table_function(name) {
            return table_function(name, args.clone(), relation, given, ordinality);
        }
        if name == "generate_series" && !ordinality && args.iter().all(is_integer) {
            return Ok(integer_series(args.clone(), relation, &given));
        }
    }
    let (mut columns, mut all_lists) = (Vec::new(), Vec::new());
    for call in &calls {
        let Outputs { columns: own, mut lists } = call.outputs()?;
        let is_padded = lists.is_empty() && calls.len() > 1;
        if lists.is_empty() {
            lists.push(one_row());
        }
        // The one column of a single function takes the alias as its name.
        let is_only = calls.len() == 1 && own.len() == 1;
        let called = if is_only { relation.clone() } else { Ident::with_quote('"', &call.name) };
        columns.extend(own.into_iter().map(|(name, value)| {
            (name.unwrap_or_else(|| called.clone()), if is_padded { in_first_row(value) } else { value })
        }));
        all_lists.extend(lists);
    }
    if ordinality {
        columns.push((Ident::with_quote('"', "ordinality"), unnested(call("ordinals_list", all_lists))));
    }
    if given.len() > columns.len() {
        let (table, has, wanted) = (folded(&relation), columns.len(), given.len());
        let message = format!("table \"{table}\" has {has} columns available but {wanted} columns specified");
        return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    columns.iter_mut().zip(given).for_each(|((name, _), given)| *name = given.name);
    let mut select = bare_select();
    select.projection =
        columns.into_iter().map(|(alias, expr)| SelectItem::ExprWithAlias { expr, alias }).collect();
    Ok(derived(query_of(select), relation, lateral))
}

/// A list of one item.
fn one_row() -> Expr {
    Expr::Array(Array { elem: vec![Expr::value(Value::Boolean(true))], named: true })
}

/// A value in the first of the rows that other functions make, and NULL in the others.
fn in_first_row(value: Expr) -> Expr {
    Expr::Case {
        case_token: helpers::attached_token::AttachedToken::empty(),
        end_token: helpers::attached_token::AttachedToken::empty(),
        operand: None,
        conditions: vec![CaseWhen { condition: unnested(one_row()), result: value }],
        else_result: None,
    }
}

fn derived(query: Query, relation: Ident, lateral: bool) -> TableFactor {
    let alias = TableAlias { explicit: true, name: relation, columns: Vec::new(), at: None };
    TableFactor::Derived { lateral, subquery: Box::new(query), alias: Some(alias), sample: None }
}

pub(in crate::bind) fn unnested(list: Expr) -> Expr {
    call("unnest", vec![list])
}

fn is_integer(expr: &Expr) -> bool {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => text.parse::<i64>().is_ok(),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => is_integer(expr),
        _ => false,
    }
}

fn is_int4(expr: &Expr) -> bool {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => text.parse::<i32>().is_ok(),
        Expr::UnaryOp { expr, .. } => is_int4(expr),
        _ => false,
    }
}

/// `SELECT value::int FROM series(1, 10)`.
fn integer_series(args: Vec<Expr>, relation: Ident, given: &[TableAliasColumnDef]) -> TableFactor {
    let ty = if args.iter().all(is_int4) { DataType::Int4(None) } else { DataType::Int8(None) };
    let value = Expr::Identifier(Ident::with_quote('"', "value"));
    let alias = given.first().map_or_else(|| relation.clone(), |column| column.name.clone());
    let expr = cast(value, ty);
    let mut select = bare_select();
    select.projection = vec![SelectItem::ExprWithAlias { expr, alias }];
    let series = table_call(SERIES, args, None);
    select.from = vec![TableWithJoins { relation: series, joins: Vec::new() }];
    derived(query_of(select), relation, false)
}

fn table_call(name: &str, args: Vec<Expr>, alias: Option<TableAlias>) -> TableFactor {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    TableFactor::Table {
        name: ObjectName::from(vec![Ident::new(name)]),
        alias,
        args: Some(TableFunctionArgs { args, settings: None }),
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}

/// A function whose rows are those of a system relation.
fn table_function(
    name: &str,
    args: Vec<Expr>,
    relation: Ident,
    columns: Vec<TableAliasColumnDef>,
    ordinality: bool,
) -> Result<TableFactor> {
    if ordinality {
        return Err(Error::unsupported(format!("{name} WITH ORDINALITY")));
    }
    let alias = TableAlias { explicit: true, name: relation, columns, at: None };
    Ok(table_call(name, args, Some(alias)))
}

/// Set-returning functions of a select list are lists, unnested.
pub(in crate::bind) fn in_select_list(expr: &mut Expr) -> Result<()> {
    match expr {
        Expr::Function(function) if function.over.is_none() => {
            if let FunctionArguments::List(list) = &mut function.args {
                for arg in &mut list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg {
                        in_select_list(arg)?;
                    }
                }
            }
            let name = last_name(&function.name);
            let Some(rows) = rows_of(&name) else { return Ok(()) };
            if let [list] = rows.lists {
                function.name = ObjectName::from(vec![Ident::new(*list)]);
                *expr = unnested(expr.clone());
            } else if let Some(list) = crate::bind::operators::composites::list_of_rows(function) {
                *expr = unnested(list);
            }
            Ok(())
        }
        Expr::Cast { expr, .. }
        | Expr::Nested(expr)
        | Expr::UnaryOp { expr, .. }
        | Expr::CompoundFieldAccess { root: expr, .. } => in_select_list(expr),
        Expr::BinaryOp { left, right, .. } => {
            in_select_list(left)?;
            in_select_list(right)
        }
        _ => Ok(()),
    }
}

/// Whether an expression makes rows, before or after [`in_select_list`] has seen it.
pub(in crate::bind) fn makes_rows(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(function) => {
            let name = last_name(&function.name);
            match name == "unnest" || rows_of(&name).is_some() {
                true => std::ops::ControlFlow::Break(()),
                false => std::ops::ControlFlow::Continue(()),
            }
        }
        _ => std::ops::ControlFlow::Continue(()),
    });
    found.is_break()
}
