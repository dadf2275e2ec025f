//! Regular-expression functions and operators in PostgreSQL's forms.

use super::pattern::marked_expression;
use crate::pgvector::sized::MAX_VALUE;
use crate::recipe::{Recipe, Symbol};
use crate::regexp::{Regex, Spans, compiled};
use crate::{Args, Function};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, BooleanBuilder, Int32Builder, ListBuilder, StringArray,
    StringBuilder,
};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// Fails with 2201B if the pattern is not a valid regular expression.
pub fn check_pattern(pattern: &str) -> Result<()> {
    compiled(pattern, "").map(|_| ())
}

/// For a pattern that is an anchored literal, returns the literal and whether it must be the whole text.
pub fn plain_pattern(pattern: &str) -> Option<(String, bool)> {
    compiled(pattern, "").ok()?.plain_text()
}

/// Lists of texts, of which every match of a regular expression contains one each, perhaps in another case. `None` if there are none.
pub fn required_texts(pattern: &str, ignores_case: bool) -> Option<Vec<Vec<String>>> {
    let required = compiled(pattern, if ignores_case { "i" } else { "" }).ok()?.required_texts();
    (!required.is_empty()).then_some(required)
}

pub(crate) fn functions() -> Vec<Function> {
    let list = || SqlType::Array(Box::new(SqlType::Text));
    vec![
        Function::new("regexp_replace", Volatility::Immutable, SqlType::Text, replace),
        Function::new("regexp_match", Volatility::Immutable, list(), first_match),
        Function::new("regexp_split_to_array", Volatility::Immutable, list(), split),
        Function::new(
            "regexp_matches_list",
            Volatility::Immutable,
            SqlType::Array(Box::new(list())),
            all_matches,
        ),
        Function::new("regexp_like", Volatility::Immutable, SqlType::Bool, like),
        Function::new("regexp_count", Volatility::Immutable, SqlType::Int4, count),
        Function::new("regexp_instr", Volatility::Immutable, SqlType::Int4, position),
        Function::new("regexp_substr", Volatility::Immutable, SqlType::Text, substring),
        Function::new("substring_pattern", Volatility::Immutable, SqlType::Text, substring_pattern),
        Function::new("substring_similar", Volatility::Immutable, SqlType::Text, substring_similar),
    ]
}

/// The function for `~` or a related operator.
pub fn regex_operator(operator: &'static str) -> Function {
    let name = match operator {
        "~" => "textregexeq",
        "!~" => "textregexne",
        "~*" => "texticregexeq",
        _ => "texticregexne",
    };
    let of_pairs = move |args: &Args<'_>| {
        // The trailing blanks of a `char(n)` count in the text, but not in the pattern.
        let texts = match (args.ty(0), args.array(0).as_string_opt()) {
            (SqlType::Bpchar(_), Some(padded)) => padded.clone(),
            _ => args.text(0)?,
        };
        Ok(Arc::new(matches_of(&texts, &args.text(1)?, operator)?) as ArrayRef)
    };
    Function::new(name, Volatility::Immutable, SqlType::Bool, of_pairs)
        .operator(operator)
        .made_by(Recipe::Regex(Symbol(operator)))
}

/// Evaluates `left ~ right` or a related operator. `right` holds a pattern for each row, or one pattern for all rows.
pub(crate) fn matches(left: &ArrayRef, right: &ArrayRef, operator: &str) -> Result<BooleanArray> {
    matches_of(left.as_string::<i32>(), right.as_string::<i32>(), operator)
}

fn matches_of(texts: &StringArray, patterns: &StringArray, operator: &str) -> Result<BooleanArray> {
    let (negated, flags) = (operator.starts_with('!'), if operator.ends_with('*') { "i" } else { "" });
    let mut out = BooleanBuilder::with_capacity(texts.len());
    let mut last = Last::default();
    for row in 0..texts.len() {
        let of_row = if patterns.len() == 1 { 0 } else { row };
        match texts.is_null(row) || patterns.is_null(of_row) {
            true => out.append_null(),
            false => {
                let regex = last.of(patterns.value(of_row), flags)?;
                out.append_value(regex.is_match(texts.value(row))? != negated);
            }
        }
    }
    Ok(out.finish())
}

/// Caches the last expression used, because all rows usually have the same one.
#[derive(Default)]
struct Last(Option<(String, String, Arc<Regex>)>);

impl Last {
    fn of(&mut self, pattern: &str, flags: &str) -> Result<Arc<Regex>> {
        if let Some((known, its_flags, regex)) = &self.0
            && known == pattern
            && its_flags == flags
        {
            return Ok(regex.clone());
        }
        let regex = compiled(pattern, flags)?;
        self.0 = Some((pattern.to_owned(), flags.to_owned(), regex.clone()));
        Ok(regex)
    }
}

/// A row in which no argument is NULL.
struct Row<'a> {
    at: usize,
    text: &'a str,
    regex: Arc<Regex>,
    flags: &'a str,
    /// The values of the function's [`Number`]s, in their order.
    numbers: [usize; 4],
}

impl<'a> Row<'a> {
    fn is_global(&self) -> bool {
        self.flags.contains('g')
    }

    fn part(&self, spans: &Spans, group: usize) -> Option<&'a str> {
        let (start, end) = spans.get(group).copied().flatten()?;
        Some(&self.text[start..end])
    }

    /// The group that the argument `subexpr` selects. In a pattern without groups, 1 means the whole match.
    fn subexpression(&self, number: usize) -> usize {
        if number == 1 && self.regex.groups() == 0 { 0 } else { number }
    }

    /// The texts that a match returns: its groups, or the whole match if there are no groups.
    fn shown(&self, spans: &Spans) -> Vec<Option<&'a str>> {
        let first = usize::from(self.regex.groups() > 0);
        (first..=self.regex.groups()).map(|group| self.part(spans, group)).collect()
    }

    /// Finds the `nth` match from the character position `start`.
    fn nth(&self, start: usize, nth: usize) -> Result<Option<Spans>> {
        let Some(from) = place_of(self.text, start) else { return Ok(None) };
        let (mut count, mut found) = (0, None);
        self.regex.matches(self.text, from, |spans| {
            count += 1;
            if count == nth {
                found = Some(spans.clone());
            }
            Ok(count < nth)
        })?;
        Ok(found)
    }
}

/// Calls `value` for each row, with `None` if an argument is NULL. `of_one` is the name of the function if it returns a single
/// match and therefore rejects the flag `g`.
fn each_row(
    args: &Args<'_>,
    flags_at: usize,
    of_one: Option<&str>,
    value: impl FnMut(Option<Row<'_>>) -> Result<()>,
) -> Result<()> {
    each_numbered_row(args, flags_at, of_one, &[], value)
}

/// The same for a function with numbers among its arguments. They are checked before the flags and the expression are.
fn each_numbered_row(
    args: &Args<'_>,
    flags_at: usize,
    of_one: Option<&str>,
    wanted: &[Number],
    mut value: impl FnMut(Option<Row<'_>>) -> Result<()>,
) -> Result<()> {
    let column = |number: &Number| (number.at < args.count()).then(|| args.int8(number.at)).transpose();
    let columns = wanted.iter().map(column).collect::<Result<Vec<_>>>()?;
    let (texts, patterns) = (args.text(0)?, args.text(1)?);
    let flags = if args.count() > flags_at { Some(args.text(flags_at)?) } else { None };
    let mut last = Last::default();
    for at in 0..args.rows() {
        if (0..args.count()).any(|index| args.array(index).is_null(at))
            || texts.is_null(at)
            || patterns.is_null(at)
        {
            value(None)?;
            continue;
        }
        let mut numbers = [0; 4];
        for ((number, wanted), column) in numbers.iter_mut().zip(wanted).zip(&columns) {
            *number = wanted.checked(column.as_ref().map(|column| column.value(at)))?;
        }
        let flags = flags.as_ref().map_or("", |flags| flags.value(at));
        if let Some(name) = of_one.filter(|_| flags.contains('g')) {
            return Err(not_global(name));
        }
        let regex = last.of(patterns.value(at), flags)?;
        value(Some(Row { at, text: texts.value(at), regex, flags, numbers }))?;
    }
    Ok(())
}

/// The error for a function that does not support the flag `g` (22023).
fn not_global(name: &str) -> Error {
    let message = format!("{name}() does not support the \"global\" option");
    let error = Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    match name {
        "regexp_match" => error.with_hint("Use the regexp_matches function instead."),
        _ => error,
    }
}

/// An integer parameter, which defaults to its minimum value.
struct Number {
    name: &'static str,
    at: usize,
    least: usize,
    most: usize,
}

impl Number {
    const START: Number = Number::new("start", 2, 1);
    const NTH: Number = Number::new("n", 3, 1);

    const fn new(name: &'static str, at: usize, least: usize) -> Number {
        Number { name, at, least, most: usize::MAX }
    }

    fn checked(&self, value: Option<i64>) -> Result<usize> {
        let Some(value) = value else { return Ok(self.least) };
        usize::try_from(value).ok().filter(|value| (self.least..=self.most).contains(value)).ok_or_else(
            || {
                let message = format!("invalid value for parameter \"{}\": {value}", self.name);
                Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
            },
        )
    }
}

/// The byte offset of the `start`-th character, or `None` past the end of the text.
fn place_of(text: &str, start: usize) -> Option<usize> {
    text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(start - 1)
}

/// `regexp_replace(string, pattern, new, flags)`, `regexp_replace(string, pattern, new, start, n, flags)`.
fn replace(args: &Args<'_>) -> Result<ArrayRef> {
    let news = args.text(2)?;
    let by_number = args.count() > 3 && quiver_types::is_integer(args.ty(3));
    /// The most bytes by which the texts of one call may grow together.
    const GROWTH_BYTES_MAX: usize = 128 << 20;
    let (mut out, mut growth) = (StringBuilder::new(), 0);
    let numbers = [Number::new("start", 3, 1), Number::new("n", 4, 0)];
    let (flags_at, numbers) = if by_number { (5, &numbers[..]) } else { (3, &[][..]) };
    each_numbered_row(args, flags_at, None, numbers, |row| {
        let Some(row) = row else {
            out.append_null();
            return Ok(());
        };
        let start = if by_number { row.numbers[0] } else { 1 };
        // The number of the match to replace, or 0 for all matches.
        let nth = match by_number && args.count() > 4 {
            true => row.numbers[1],
            false => usize::from(!row.is_global()),
        };
        let result = replaced(&row, news.value(row.at), start, nth)?;
        growth += result.len().saturating_sub(row.text.len());
        if growth > GROWTH_BYTES_MAX && args.rows() > 1 {
            let detail = format!("regexp_replace needs more than {growth} bytes for a batch of rows.");
            return Err(Error::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(detail));
        }
        out.append_value(result);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

fn replaced(row: &Row<'_>, new: &str, start: usize, nth: usize) -> Result<String> {
    let Some(from) = place_of(row.text, start) else { return Ok(row.text.to_owned()) };
    let mut out = String::with_capacity(row.text.len());
    let (mut copied, mut count) = (0, 0);
    row.regex.matches(row.text, from, |spans| {
        count += 1;
        if nth > 0 && count != nth {
            return Ok(true);
        }
        if let Some((start, end)) = spans[0] {
            out.push_str(&row.text[copied..start]);
            copied = end;
        }
        let megabytes = out.len() >> 20;
        put_replacement(row, new, spans, &mut out);
        if out.len() >> 20 > megabytes {
            quiver_base::check_interrupts()?;
        }
        if out.len() > MAX_VALUE {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large"));
        }
        Ok(nth == 0)
    })?;
    out.push_str(&row.text[copied..]);
    Ok(out)
}

/// Appends the replacement text, expanding `\1` and so on to groups, `\&` to the whole match and `\\` to a backslash.
fn put_replacement(row: &Row<'_>, new: &str, spans: &Spans, out: &mut String) {
    let mut rest = new;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        let (group, length) = match rest.as_bytes().get(at + 1) {
            Some(digit @ b'1'..=b'9') => (Some(usize::from(digit - b'0')), 2),
            Some(b'&') => (Some(0), 2),
            Some(b'\\') => (None, 2),
            _ => (None, 1),
        };
        match group {
            Some(group) => out.push_str(row.part(spans, group).unwrap_or_default()),
            None => out.push('\\'),
        }
        rest = &rest[at + length..];
    }
    out.push_str(rest);
}

fn text_lists() -> ListBuilder<StringBuilder> {
    ListBuilder::new(StringBuilder::new()).with_field(Arc::new(SqlType::Text.field("item", true)))
}

fn first_match(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = text_lists();
    each_row(args, 2, Some("regexp_match"), |row| {
        let Some(row) = row else {
            out.append(false);
            return Ok(());
        };
        let found = row.regex.first(row.text)?;
        let is_found = found.is_some();
        found
            .into_iter()
            .flat_map(|spans| row.shown(&spans))
            .for_each(|part| out.values().append_option(part));
        out.append(is_found);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// Every match of `regexp_matches`; the first only without the flag `g`.
fn all_matches(args: &Args<'_>) -> Result<ArrayRef> {
    let item = SqlType::Array(Box::new(SqlType::Text)).field("item", true);
    let mut out = ListBuilder::new(text_lists()).with_field(Arc::new(item));
    each_row(args, 2, None, |row| {
        if let Some(row) = row {
            row.regex.matches(row.text, 0, |spans| {
                row.shown(spans).into_iter().for_each(|part| out.values().values().append_option(part));
                out.values().append(true);
                Ok(row.is_global())
            })?;
        }
        out.append(true);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// Returns the texts between the matches. An empty match is ignored at either end of the text and directly after another match.
fn split(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = text_lists();
    each_row(args, 2, Some("regexp_split_to_array"), |row| {
        let Some(row) = row else {
            out.append(false);
            return Ok(());
        };
        let mut last = 0;
        row.regex.matches(row.text, 0, |spans| {
            if let Some((start, end)) = spans[0]
                && start < row.text.len()
                && end > last
            {
                out.values().append_value(&row.text[last..start]);
                last = end;
            }
            Ok(true)
        })?;
        out.values().append_value(&row.text[last..]);
        out.append(true);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

fn like(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = BooleanBuilder::with_capacity(args.rows());
    each_row(args, 2, Some("regexp_like"), |row| {
        out.append_option(row.map(|row| row.regex.is_match(row.text)).transpose()?);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

fn count(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = Int32Builder::with_capacity(args.rows());
    each_numbered_row(args, 3, Some("regexp_count"), &[Number::START], |row| {
        let Some(row) = row else {
            out.append_null();
            return Ok(());
        };
        let mut count = 0;
        if let Some(from) = place_of(row.text, row.numbers[0]) {
            row.regex.matches(row.text, from, |_| {
                count += 1;
                Ok(true)
            })?;
        }
        out.append_value(count);
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// `regexp_instr(string, pattern, start, N, endoption, flags, subexpr)`.
fn position(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = Int32Builder::with_capacity(args.rows());
    let end_option = Number { most: 1, ..Number::new("endoption", 4, 0) };
    let numbers = [Number::START, Number::NTH, end_option, Number::new("subexpr", 6, 0)];
    each_numbered_row(args, 5, Some("regexp_instr"), &numbers, |row| {
        let Some(row) = row else {
            out.append_null();
            return Ok(());
        };
        let [start, nth, end_option, subexpr] = row.numbers;
        let group = row.subexpression(subexpr);
        let found = row.nth(start, nth)?.and_then(|spans| spans.get(group).copied().flatten());
        let place = found.map_or(0, |(start, end)| {
            let at = if end_option == 1 { end } else { start };
            row.text[..at].chars().count() + 1
        });
        out.append_value(i32::try_from(place).unwrap_or(i32::MAX));
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// `regexp_substr(string, pattern, start, N, flags, subexpr)`.
fn substring(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = StringBuilder::new();
    let numbers = [Number::START, Number::NTH, Number::new("subexpr", 5, 0)];
    each_numbered_row(args, 4, Some("regexp_substr"), &numbers, |row| {
        let Some(row) = row else {
            out.append_null();
            return Ok(());
        };
        let [start, nth, subexpr, _] = row.numbers;
        let found = row.nth(start, nth)?;
        out.append_option(found.and_then(|spans| row.part(&spans, row.subexpression(subexpr))));
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// The text that the first group matches, or the whole match if there are no groups.
fn first_part<'a>(text: &'a str, regex: &Regex) -> Result<Option<&'a str>> {
    let found = regex.first(text)?;
    let span = found.and_then(|spans| spans[usize::from(regex.groups() > 0)]);
    Ok(span.map(|(start, end)| &text[start..end]))
}

/// `substring(string FROM pattern)`.
fn substring_pattern(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = StringBuilder::new();
    each_row(args, 4, None, |row| {
        let found = row.map(|row| first_part(row.text, &row.regex)).transpose()?;
        out.append_option(found.flatten());
        Ok(())
    })?;
    Ok(Arc::new(out.finish()))
}

/// `substring(string FROM pattern FOR escape)`: the part that a SIMILAR TO pattern marks with `escape"`, or the whole match.
fn substring_similar(args: &Args<'_>) -> Result<ArrayRef> {
    let (texts, patterns, escapes) = (args.text(0)?, args.text(1)?, args.text(2)?);
    let (mut out, mut last) = (StringBuilder::new(), Last::default());
    for row in 0..args.rows() {
        if texts.is_null(row) || patterns.is_null(row) || escapes.is_null(row) {
            out.append_null();
            continue;
        }
        let regex = last.of(&marked_expression(patterns.value(row), escapes.value(row))?, "")?;
        out.append_option(first_part(texts.value(row), &regex)?);
    }
    Ok(Arc::new(out.finish()))
}
