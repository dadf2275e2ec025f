//! OFFSET and LIMIT that each execution gives to its plan, so that one plan serves several pages.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Limit};
use quiver_analyzer::bind::param_index;
use quiver_base::{Error, Result, SqlState};
use std::ops::Range;

/// A plan for a page fetches this many extra rows, plus a quarter of the rows up to the page's end, so that it also serves the
/// next pages.
const ROWS_AHEAD: usize = 100;

/// Where the numbers of OFFSET and LIMIT come from.
#[derive(Debug)]
pub(crate) struct Page {
    skip: Count,
    fetch: Count,
}

#[derive(Debug)]
enum Count {
    /// `None`: NULL, or no clause.
    Fixed(Option<i64>),
    Param(usize),
}

impl Count {
    fn of(expr: Option<&Expr>) -> Option<Count> {
        match expr {
            None => Some(Count::Fixed(None)),
            Some(Expr::Literal(value, _)) => integer(value).map(Count::Fixed),
            Some(Expr::Placeholder(placeholder)) => param_index(&placeholder.id).map(Count::Param),
            Some(Expr::Cast(cast)) if cast.field.data_type().is_integer() => Count::of(Some(&cast.expr)),
            Some(_) => None,
        }
    }

    fn value(&self, values: &[ScalarValue], clause: &str, negative: SqlState) -> Result<Option<usize>> {
        let count = match self {
            Count::Fixed(count) => Some(*count),
            Count::Param(param) => values.get(*param).and_then(integer),
        };
        let count = count.ok_or_else(|| Error::unsupported(format!("{clause} that is no integer")))?;
        count
            .map(usize::try_from)
            .transpose()
            .map_err(|_| Error::new(negative, format!("{clause} must not be negative")))
    }
}

/// Reads an integer, or NULL as `Some(None)`.
fn integer(value: &ScalarValue) -> Option<Option<i64>> {
    match value {
        ScalarValue::Int16(count) => Some(count.map(i64::from)),
        ScalarValue::Int32(count) => Some(count.map(i64::from)),
        ScalarValue::Int64(count) => Some(*count),
        ScalarValue::Utf8(Some(text)) => text.trim().parse().ok().map(Some),
        other => other.is_null().then_some(None),
    }
}

impl Page {
    /// Returns `None` unless both OFFSET and LIMIT are constants or parameters.
    pub(crate) fn of(limit: &Limit) -> Option<Page> {
        Some(Page { skip: Count::of(limit.skip.as_deref())?, fetch: Count::of(limit.fetch.as_deref())? })
    }

    /// The page's row range for these parameter values.
    pub(crate) fn rows(&self, values: &[ScalarValue]) -> Result<Range<usize>> {
        let skip = self
            .skip
            .value(values, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?
            .unwrap_or(0);
        let fetch = self.fetch.value(values, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        Ok(skip..skip.saturating_add(fetch.unwrap_or(usize::MAX)))
    }
}

/// The number of rows to plan for, so that the plan serves this page and the next ones.
pub(super) fn rows_for(page: &Range<usize>) -> usize {
    page.end.saturating_add(page.end / 4 + ROWS_AHEAD)
}

/// Whether a plan for `planned` rows covers the page without fetching many more.
pub(super) fn serves(planned: usize, page: &Range<usize>) -> bool {
    page.end <= planned && planned <= rows_for(&(0..rows_for(page)))
}
