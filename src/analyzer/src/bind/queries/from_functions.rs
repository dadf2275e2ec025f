//! Functions in FROM, with ROWS FROM and WITH ORDINALITY. Their rows are lists that are unnested side by side.

use super::from::scan;
use super::read_parquet::READ_PARQUET;
use super::set_returning::{has_set, lift_sets};
use crate::bind::analyzer::{AnalyzedQuery, Analyzer};
use crate::bind::build::{UniqueNames, boxed, computed_once, contains, one_row, project, replace, untyped};
use crate::bind::clause::Clause;
use crate::bind::expressions::calls::{function_name, plain_argument};
use crate::bind::expressions::set_returning::{lists, populated, populated_kind, returns_set, unnested};
use crate::bind::operators::{choices, records};
use crate::bind::types::casts::cast_expr;
use crate::bind::types::domains::checked;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, DataType, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    TableAlias, TableFactor,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::fixed_type;
use quiver_parser::{ROWS_FROM, folded, idents};
use quiver_types::CastContext;
use quiver_types::oids::told_oid;
use std::borrow::Cow;
use std::cell::Cell;

/// The functions of one item of a FROM clause.
pub(super) struct Functions<'t> {
    calls: Vec<Call<'t>>,
    ordinality: bool,
    pub alias: Option<&'t TableAlias>,
    /// Set once the call has been resolved to a function that returns records or a composite type.
    has_record_routine: Cell<bool>,
}

struct Call<'t> {
    /// The name by which the function is looked up.
    name: String,
    /// The function's name without a schema.
    label: String,
    written: ObjectName,
    args: Cow<'t, [FunctionArg]>,
    /// The columns of the records that it returns, if the query defines them.
    definitions: Vec<(&'t Ident, &'t DataType)>,
}

/// The columns that a call gives.
struct Outputs {
    /// The columns. One without a name is named after the function.
    columns: Vec<(Option<String>, Expr)>,
    /// The lists that the columns unnest; empty if the function returns one row.
    lists: Vec<Expr>,
}

fn syntax_error<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(SqlState::SYNTAX_ERROR, message))
}

fn returns_records(function: &str) -> bool {
    matches!(function, "json_to_recordset" | "jsonb_to_recordset" | "json_to_record" | "jsonb_to_record")
}

/// Whether a list holds whole rows of a function's result, whose fields are the function's columns.
fn lists_records(list: &Expr) -> bool {
    let Expr::ScalarFunction(call) = list else { return false };
    matches!(fixed_type(&call.func), Some(SqlType::Array(item)) if matches!(**item, SqlType::Record(_)))
        && call.func.name().ends_with("_list")
}

/// Computes each volatile argument once if several columns have a copy of it, as `json_each` and WITH ORDINALITY make them.
fn with_shared_arguments(mut input: LogicalPlan, args: &[Expr], values: &mut [Expr]) -> Result<LogicalPlan> {
    for (at, arg) in args.iter().enumerate() {
        let count_in = |exprs: &[Expr]| exprs.iter().filter(|it| contains(it, |part| part == arg)).count();
        // The copies of two equal arguments cannot be told apart, and must not share a value.
        if has_set(arg) || count_in(args) > 1 || count_in(values) < 2 {
            continue;
        }
        let mut shared = arg.clone();
        input = computed_once(input, &mut shared, &format!("volatile argument {at}"))?;
        for value in values.iter_mut() {
            replace(value, |part| (part == arg).then(|| shared.clone()))?;
        }
    }
    Ok(input)
}

impl<'t> Call<'t> {
    fn new(name: &ObjectName, args: Cow<'t, [FunctionArg]>) -> Call<'t> {
        let label = idents(name).last().map(folded).unwrap_or_default();
        Call { name: function_name(name), label, written: name.clone(), args, definitions: Vec::new() }
    }

    /// Reads an item of ROWS FROM. The parser represents its column definitions as casts after an AS operator.
    fn of_item(item: &'t ast::Expr) -> Result<Call<'t>> {
        let definition = |cast: &'t ast::Expr| match cast {
            ast::Expr::Cast { expr, data_type, .. } if let ast::Expr::Identifier(name) = &**expr => {
                Ok((name, data_type))
            }
            other => syntax_error(format!("syntax error at or near \"{other}\"")),
        };
        match item {
            ast::Expr::Function(ast::Function {
                name,
                args: FunctionArguments::List(list),
                over: None,
                filter: None,
                ..
            }) => Ok(Call::new(name, Cow::Borrowed(&list.args))),
            ast::Expr::BinaryOp { left, op: BinaryOperator::Custom(op), right } if op == "AS" => {
                let definitions = match &**right {
                    ast::Expr::Tuple(casts) => casts.iter().map(definition).collect::<Result<_>>()?,
                    ast::Expr::Nested(cast) => vec![definition(cast)?],
                    other => vec![definition(other)?],
                };
                Ok(Call { definitions, ..Call::of_item(left)? })
            }
            other => syntax_error(format!("syntax error at or near \"{other}\"")),
        }
    }
}

impl<'t> Functions<'t> {
    /// Whether a single column is a field of a record, and not the function's value.
    pub(super) fn give_records(&self) -> bool {
        self.has_record_routine.get() || self.calls.iter().any(|call| returns_records(&call.name))
    }

    pub(super) fn of(factor: &'t TableFactor) -> Result<Functions<'t>> {
        let (mut calls, alias, ordinality) = match factor {
            TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                alias,
                with_ordinality,
                ..
            }
            | TableFactor::Function { name, args, alias, with_ordinality, .. } => {
                let calls = match function_name(name) == ROWS_FROM {
                    true => {
                        args.iter().filter_map(plain_argument).map(Call::of_item).collect::<Result<_>>()?
                    }
                    false => vec![Call::new(name, Cow::Borrowed(args))],
                };
                (calls, alias.as_ref(), *with_ordinality)
            }
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, with_offset: false, .. } => {
                let args = array_exprs
                    .iter()
                    .map(|array| FunctionArg::Unnamed(FunctionArgExpr::Expr(array.clone())));
                (
                    vec![Call::new(&vec![Ident::new("unnest")].into(), args.collect())],
                    alias.as_ref(),
                    *with_ordinality,
                )
            }
            other => return Err(Error::unsupported(format!("{other} in FROM"))),
        };
        let given = alias.iter().flat_map(|alias| &alias.columns);
        let definitions: Vec<_> =
            given.filter_map(|column| Some((&column.name, column.data_type.as_ref()?))).collect();
        match calls.as_mut_slice() {
            [] => return syntax_error("syntax error at or near \")\""),
            _ if definitions.is_empty() => {}
            _ if ordinality => {
                return syntax_error("WITH ORDINALITY cannot be used with a column definition list");
            }
            [call] if call.definitions.is_empty() => call.definitions = definitions,
            [_] => {
                return syntax_error(
                    "multiple column definition lists are not allowed for the same function",
                );
            }
            _ => {
                return syntax_error(
                    "ROWS FROM() with multiple functions cannot have a column definition list",
                );
            }
        }
        Ok(Functions { calls, ordinality, alias, has_record_routine: Cell::default() })
    }

    /// The alias, or else the name of the first function.
    pub(super) fn relation_name(&self) -> String {
        self.alias.map_or_else(|| self.calls[0].label.clone(), |alias| folded(&alias.name))
    }
}

impl Analyzer<'_> {
    /// The rows of functions. They have a scope of their own, so that the relations before them are an outer level.
    pub(super) fn function_rows(&mut self, functions: &Functions<'_>) -> Result<AnalyzedQuery> {
        self.scope.clause = Clause::FromFunction;
        let is_alone = functions.calls.len() == 1;
        let (mut names, mut values, mut all_lists) = (Vec::new(), Vec::new(), Vec::new());
        let (mut input, mut volatile_args) = (one_row(), Vec::new());
        for call in &functions.calls {
            if let Some(found) = self.routine_call(&call.written, &call.args, false)? {
                if !is_alone {
                    // A stored definition cannot follow changes of a row type here, because its aliases go by position.
                    if self.binder.is_resolving()
                        && let SqlType::Record(row) = found.result()
                    {
                        self.binder.note_row_cast(&[], row);
                        for name in idents(&call.written).iter().take(1) {
                            (0..row.fields.len()).for_each(|at| self.binder.note_attribute(name, row, at));
                        }
                    }
                    let (mut list, mut only_name) = self.routine_array(found, &call.definitions)?;
                    input = computed_once(input, &mut list, &format!("returned rows {}", all_lists.len()))?;
                    let typing = self.binder.typing(input.schema().as_ref());
                    for (name, value) in records::fields(unnested(list.clone(), &typing)?, &typing)? {
                        names.push(only_name.take().unwrap_or(name));
                        values.push(value);
                    }
                    all_lists.push(list);
                    continue;
                }
                functions.has_record_routine.set(found.gives_records());
                self.binder.note_returned(found.result());
                return self.routine_rows(
                    found,
                    &call.definitions,
                    functions.relation_name(),
                    functions.ordinality,
                );
            }
            let args = self.arguments(&call.name, &call.args)?;
            if is_alone
                && call.definitions.is_empty()
                && !functions.ordinality
                && let Some(plan) = self.scanned_function(call, &args)?
            {
                let names = match plan.schema().fields().as_ref() {
                    [_] if call.name == "generate_series" => vec![functions.relation_name()],
                    fields => fields.iter().map(|field| field.name().clone()).collect(),
                };
                return Ok(AnalyzedQuery::new(plan, names));
            }
            volatile_args.extend(args.iter().filter(|arg| arg.is_volatile()).cloned());
            let Outputs { mut columns, mut lists } = self.outputs(call, args)?;
            for (name, value) in std::mem::take(&mut columns) {
                let value = self.with_written_subscripts(&call.name, &call.args, value)?;
                if name.is_none()
                    && matches!(self.typing().of(&value)?, SqlType::Record(it) if it.oid.is_some())
                {
                    functions.has_record_routine.set(true);
                    if is_alone {
                        self.binder.note_returned(&self.typing().of(&value)?);
                    }
                    columns.extend(
                        records::fields(value, &self.typing())?
                            .into_iter()
                            .map(|(name, field)| (Some(name), field)),
                    );
                } else {
                    columns.push((name, value));
                }
            }
            if lists.is_empty() {
                let typing = self.typing();
                lists.push(typing.call("make_array", vec![lit(true)])?);
                // Alongside other functions, a scalar function has its value in the first row and NULL in the rest.
                for (_, value) in columns.iter_mut().filter(|_| !is_alone) {
                    let first = (boxed(unnested(lists[0].clone(), &typing)?), boxed(std::mem::take(value)));
                    *value = choices::case(Case::new(None, vec![first], None), &typing)?;
                }
            }
            let called =
                if is_alone && columns.len() == 1 { functions.relation_name() } else { call.label.clone() };
            for (name, value) in columns {
                names.push(name.unwrap_or_else(|| called.clone()));
                values.push(self.typing().adapt(value, &SqlType::Text)?);
            }
            all_lists.extend(lists);
        }
        if functions.ordinality {
            let typing = self.binder.typing(input.schema().as_ref());
            names.push("ordinality".to_owned());
            values.push(unnested(typing.call("ordinals_list", all_lists)?, &typing)?);
        }
        let input = with_shared_arguments(input, &volatile_args, &mut values)?;
        let input = lift_sets(input, &mut values)?;
        let mut taken = UniqueNames::beside(&input);
        let values =
            values.into_iter().zip(&names).map(|(value, name)| value.alias(taken.claim(name))).collect();
        Ok(AnalyzedQuery::new(project(input, values)?, names))
    }

    /// The rows of a function that is scanned like a table: `read_parquet`, a system relation, or a lazily generated series of
    /// integers.
    fn scanned_function(&mut self, call: &Call<'_>, args: &[Expr]) -> Result<Option<LogicalPlan>> {
        if call.name == READ_PARQUET {
            return self.read_parquet(args).map(Some);
        }
        if let Some(rows) = self.binder.system_function(&call.label)? {
            return scan(self.qualifier(&call.label), rows).map(Some);
        }
        if call.name == "generate_series" { self.scanned_series(args) } else { Ok(None) }
    }

    fn outputs(&self, call: &Call<'_>, args: Vec<Expr>) -> Result<Outputs> {
        let (name, typing) = (call.name.as_str(), self.typing());
        self.use_extension_function(name, &args)?;
        if returns_records(name) {
            return self.records(call, args);
        }
        if name == READ_PARQUET || quiver_pg_catalog::is_table_function(&call.label) {
            return Err(Error::unsupported(format!("{name} in ROWS FROM or WITH ORDINALITY")));
        }
        let outputs = match returns_set(name) {
            _ if let Some(kind) = populated_kind(name) => {
                let (row, list) = populated(kind, args, &typing)?;
                Outputs { columns: vec![(None, row)], lists: vec![list] }
            }
            false => Outputs { columns: vec![(None, self.named_call(name, args)?)], lists: Vec::new() },
            true => {
                let lists = lists(name, args, &typing)?;
                let mut columns = Vec::new();
                for (name, list) in &lists {
                    let item = unnested(list.clone(), &typing)?;
                    match lists_records(list) {
                        true => columns.extend(
                            records::fields(item, &typing)?
                                .into_iter()
                                .map(|(name, value)| (Some(name), value)),
                        ),
                        false => columns.push((name.map(str::to_owned), item)),
                    }
                }
                Outputs { columns, lists: lists.into_iter().map(|(_, list)| list).collect() }
            }
        };
        match &outputs.columns[..] {
            _ if call.definitions.is_empty() => Ok(outputs),
            [(None, row)] if matches!(typing.of(row)?, SqlType::Record(it) if it.oid.is_none()) => {
                Ok(Outputs { columns: self.defined_fields(call, row.clone())?, lists: outputs.lists })
            }
            _ => syntax_error("a column definition list is only allowed for functions returning \"record\""),
        }
    }

    /// The fields of an anonymous row under the names of a column definition list; 42804 unless they have its types.
    fn defined_fields(&self, call: &Call<'_>, row: Expr) -> Result<Vec<(Option<String>, Expr)>> {
        let (typing, types) = (self.typing(), self.binder.type_names());
        let (fields, mut columns) = (records::fields(row, &typing)?, Vec::new());
        for ((name, written), (_, value)) in call.definitions.iter().zip(&fields) {
            if told_oid(&types.sql_type(written)?) == told_oid(&typing.of(value)?) {
                columns.push((Some(folded(name)), value.clone()));
            }
        }
        if columns.len() < fields.len().max(call.definitions.len()) {
            let message = "function return row and query-specified return row do not match";
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(columns)
    }

    /// `json_to_recordset(x) AS t(a int)`: each column is a member of each item, cast.
    fn records(&self, call: &Call<'_>, args: Vec<Expr>) -> Result<Outputs> {
        let (name, typing) = (call.name.as_str(), self.typing());
        let Ok([document]) = <[Expr; 1]>::try_from(args) else {
            return Err(Error::unsupported(format!("{name} with other than one argument")));
        };
        if call.definitions.is_empty() {
            return syntax_error("a column definition list is required for functions returning \"record\"");
        }
        let (kind, json) =
            if name.starts_with("jsonb") { ("jsonb", SqlType::Jsonb) } else { ("json", SqlType::Json) };
        let (mut item, mut lists) = (typing.cast(document, &json)?, Vec::new());
        if name.ends_with("set") {
            lists.push(typing.call(&format!("{kind}_array_elements_list"), vec![item])?);
            item = unnested(lists[0].clone(), &typing)?;
        }
        let types = self.binder.type_names();
        let column = |(name, written): &(&Ident, &DataType)| {
            let (name, ty) = (folded(name), types.sql_type(written)?);
            let checked = |value| checked(self.binder, value, &ty, types.declared_domain(written));
            if let SqlType::Record(_) = ty.leaf() {
                self.binder.reads.note_all();
                let member = typing.call("record_json", vec![item.clone(), untyped(name.clone())])?;
                let base = typing.adapt(lit(ScalarValue::Null), &ty)?;
                return Ok((
                    Some(name),
                    checked(quiver_functions::populate(&ty, typing.style).udf().call(vec![base, member]))?,
                ));
            }
            let function = match &ty {
                SqlType::Json | SqlType::Jsonb => "record_json",
                _ if matches!(ty.leaf(), SqlType::Json | SqlType::Jsonb) => "record_json_array",
                SqlType::Array(_) | SqlType::MultiArray(_) => "record_text_array",
                _ => "record_text",
            };
            let member = typing.call(function, vec![item.clone(), untyped(name.clone())])?;
            // A value that is too long for its column is an error, as it is in an INSERT.
            let value = cast_expr(member, &SqlType::Text, &ty, CastContext::Assignment, typing.style)?;
            Ok((Some(name), checked(value)?))
        };
        Ok(Outputs { columns: call.definitions.iter().map(column).collect::<Result<_>>()?, lists })
    }
}
