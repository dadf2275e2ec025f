//! `jsonb_path_query` and the other functions and operators that evaluate an SQL/JSON path.

mod datetime;
mod document;
mod evaluator;
mod item;
mod methods;
pub(crate) mod one_key;
mod predicates;
pub(crate) mod template;

use crate::{Args, Function, SessionContext};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, ListBuilder, StringBuilder};
use datafusion::logical_expr::Volatility;
use datetime::SessionZone;
use document::Node;
use evaluator::{Evaluator, Stop};
use item::{Item, Scalar};
use predicates::Regexes;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::jsonpath::JsonPath;
use std::sync::Arc;

/// The most bytes of one row's result, as for a `jsonb` in PostgreSQL.
const RESULT_BYTES_MAX: usize = 256 << 20;
/// The most bytes of the results of a batch of rows. With one more result, they still fit Arrow's 32-bit offsets.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// How a function turns the items that a path yields into its result.
#[derive(Clone, Copy)]
enum Form {
    Exists,
    Match,
    First,
    Array,
    Rows,
}

/// Each form with the name of its function, and the ending that marks a set-returning function.
const FORMS: [(Form, &str, &str); 5] = [
    (Form::Exists, "jsonb_path_exists", ""),
    (Form::Match, "jsonb_path_match", ""),
    (Form::First, "jsonb_path_query_first", ""),
    (Form::Array, "jsonb_path_query_array", ""),
    (Form::Rows, "jsonb_path_query", "_list"),
];

/// How a path is called.
#[derive(Clone, Copy)]
enum Caller {
    /// An operator is silent, and all its variables are `null`.
    Operator,
    /// A function, with the time zone if it is a `_tz` form.
    Function(Option<SessionZone>),
}

/// The immutable functions and the operators.
pub(super) fn functions() -> Vec<Function> {
    let of = |name: &str, form, caller| function(name, Volatility::Immutable, form, move || caller);
    let operators = [
        of("jsonb_path_exists_opr", Form::Exists, Caller::Operator).operator("@?"),
        of("jsonb_path_match_opr", Form::Match, Caller::Operator).operator("@@"),
    ];
    let plain =
        FORMS.map(|(form, name, ending)| of(&format!("{name}{ending}"), form, Caller::Function(None)));
    plain.into_iter().chain(operators).collect()
}

/// The `_tz` forms, which compare times with and without a zone in the session's time zone.
pub(super) fn session_functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let with_zone = |(form, name, ending)| {
        let (zone, clock) = (context.style.input.time_zone, context.session.clone());
        let caller =
            move || Caller::Function(Some(SessionZone { zone, now_us: clock.transaction_start_us() }));
        function(&format!("{name}_tz{ending}"), Volatility::Stable, form, caller)
    };
    FORMS.map(with_zone).into()
}

fn function(
    name: &str,
    volatility: Volatility,
    form: Form,
    caller: impl Fn() -> Caller + Send + Sync + 'static,
) -> Function {
    let returns = match form {
        Form::Exists | Form::Match => SqlType::Bool,
        Form::First | Form::Array => SqlType::Jsonb,
        Form::Rows => SqlType::Array(Box::new(SqlType::Jsonb)),
    };
    let body = move |args: &Args<'_>| match form {
        Form::Exists => booleans(args, caller(), exists),
        Form::Match => booleans(args, caller(), matches),
        Form::First => documents(args, caller(), first),
        Form::Array => documents(args, caller(), array),
        Form::Rows => rows(args, caller()),
    };
    Function::new(name, volatility, returns, body).keeping_constants()
}

/// The evaluation for one row.
struct Call<'a> {
    evaluator: Evaluator<'a>,
    is_silent: bool,
}

impl<'a> Call<'a> {
    /// Passes each item to `found`. A silent call keeps the items that precede an error.
    fn each_item(&self, mut found: impl FnMut(Item<'a>) -> Result<()>) -> Result<()> {
        match self.evaluator.run(self.is_silent, &mut |item| Ok(found(item)?)) {
            Ok(()) => Ok(()),
            Err(stop) => self.suppress(stop),
        }
    }

    fn suppress(&self, stop: Stop) -> Result<()> {
        match stop {
            Stop::Suppressible(error) if !self.is_silent => Err(error),
            Stop::Fatal(error) => Err(error),
            Stop::Suppressible(_) | Stop::Found => Ok(()),
        }
    }
}

/// Calls `each` for every row, with `None` if an argument is NULL. A path or a set of variables is parsed once for a run of equal values.
fn each_row(
    args: &Args<'_>,
    caller: Caller,
    mut each: impl FnMut(Option<Call<'_>>) -> Result<()>,
) -> Result<()> {
    let texts = |index: usize, ty: SqlType| args.cast(index, &ty);
    let (documents, paths) = (texts(0, SqlType::Jsonb)?, texts(1, SqlType::Jsonpath)?);
    let variables = (args.count() > 2).then(|| texts(2, SqlType::Jsonb)).transpose()?;
    let silences = (args.count() > 3).then(|| args.bool(3)).transpose()?;
    let place = |index: usize, row: usize| if args.is_constant(index) { 0 } else { row };
    let is_same = |a: &str, b: &str| std::ptr::eq(a, b) || a == b;
    let regexes = Regexes::default();
    let (mut last_path, mut last_variables): (Option<(&str, JsonPath)>, Option<Node<'_>>) = (None, None);
    for row in 0..args.rows() {
        if (0..args.count()).any(|index| args.array(index).is_null(place(index, row))) {
            each(None)?;
            continue;
        }
        let text = text_at(&paths, place(1, row));
        let path = match last_path.take() {
            Some((known, path)) if is_same(known, text) => path,
            _ => JsonPath::parse(text)?,
        };
        let (zone, is_silent) = match caller {
            Caller::Operator => (None, true),
            Caller::Function(zone) => {
                let text = variables.as_ref().map_or("{}", |variables| text_at(variables, place(2, row)));
                if !last_variables.as_ref().is_some_and(|known| is_same(known.text(), text)) {
                    last_variables = Some(evaluator::variables(text)?);
                }
                (zone, silences.as_ref().is_some_and(|silences| silences.value(place(3, row))))
            }
        };
        let document = text_at(&documents, place(0, row));
        let evaluator = Evaluator::new(&path, document, last_variables.clone(), zone, &regexes);
        each(Some(Call { evaluator, is_silent }))?;
        last_path = Some((text, path));
    }
    Ok(())
}

fn text_at(texts: &ArrayRef, row: usize) -> &str {
    texts.as_string::<i32>().value(row)
}

fn booleans(
    args: &Args<'_>,
    caller: Caller,
    value: fn(&Call<'_>) -> Result<Option<bool>>,
) -> Result<ArrayRef> {
    let mut out = BooleanBuilder::with_capacity(args.rows());
    each_row(args, caller, |call| {
        out.append_option(call.map_or(Ok(None), |call| value(&call))?);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

fn documents(
    args: &Args<'_>,
    caller: Caller,
    value: fn(&Call<'_>) -> Result<Option<String>>,
) -> Result<ArrayRef> {
    let mut out = StringBuilder::new();
    each_row(args, caller, |call| {
        out.append_option(call.map_or(Ok(None), |call| value(&call))?);
        check_size(out.values_slice().len(), BATCH_BYTES_MAX)
    })?;
    Ok(Arc::new(out.finish()))
}

fn rows(args: &Args<'_>, caller: Caller) -> Result<ArrayRef> {
    let mut out =
        ListBuilder::new(StringBuilder::new()).with_field(Arc::new(SqlType::Jsonb.field("item", true)));
    let bytes = |items: &StringBuilder| items.values_slice().len() + size_of_val(items.offsets_slice());
    let mut text = String::new();
    each_row(args, caller, |call| {
        let (items, is_valid) = (out.values(), call.is_some());
        let before = bytes(items);
        if let Some(call) = call {
            call.each_item(|item| {
                text.clear();
                item.write(&mut text);
                check_size(bytes(items) - before + text.len(), RESULT_BYTES_MAX)?;
                items.append_value(&text);
                Ok(())
            })?;
        }
        check_size(bytes(items), BATCH_BYTES_MAX)?;
        out.append(is_valid);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "jsonpath result is too large").with_detail(format!(
        "A path can return {RESULT_BYTES_MAX} bytes for one row, and {BATCH_BYTES_MAX} bytes for a batch of rows."
    )))
}

fn exists(call: &Call<'_>) -> Result<Option<bool>> {
    match call.evaluator.has_items(call.is_silent) {
        Ok(found) => Ok(Some(found)),
        Err(stop) => call.suppress(stop).map(|()| None),
    }
}

fn matches(call: &Call<'_>) -> Result<Option<bool>> {
    let (mut count, mut truth) = (0_u64, None);
    call.each_item(|item| {
        count += 1;
        truth = match item.scalar()? {
            Scalar::Bool(value) => Some(Some(value)),
            Scalar::Null => Some(None),
            _ => None,
        };
        Ok(())
    })?;
    match truth.filter(|_| count == 1) {
        None if !call.is_silent => {
            Err(Error::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected"))
        }
        truth => Ok(truth.flatten()),
    }
}

/// The evaluation goes on after the first item, because a later one can raise an error.
fn first(call: &Call<'_>) -> Result<Option<String>> {
    let mut first: Option<String> = None;
    call.each_item(|item| {
        if first.is_none() {
            item.write(first.insert(String::new()));
        }
        Ok(())
    })?;
    Ok(first)
}

fn array(call: &Call<'_>) -> Result<Option<String>> {
    let mut array = String::from("[");
    call.each_item(|item| {
        array.push_str(if array.len() > 1 { ", " } else { "" });
        item.write(&mut array);
        check_size(array.len(), RESULT_BYTES_MAX)
    })?;
    Ok(Some(array + "]"))
}
