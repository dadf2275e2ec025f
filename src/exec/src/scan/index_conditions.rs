//! Extracts from a predicate the values and ranges to which it confines each column, for use by indexes. Conditions of other
//! forms are left out.

use super::range_conditions::{self, RangeCondition};
use super::stored_form::in_stored_form;
use crate::expressions::lists::Listed;
use crate::scan::term_conditions::TermCondition;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{IntervalMonthDayNano, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
};
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::{ColumnId, SqlType};
use quiver_functions::pgvector::Distance;
use quiver_storage::{Allowed, Constraint, LookupKind, Near, Share};
use quiver_types::vector::Vectors;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

/// More values than this are cheaper to find by a scan.
pub(super) const VALUES_MAX: usize = 1000;

/// An OR with more branches than this yields no constraints.
const ALTERNATIVES_MAX: usize = 64;

/// The constraints that were extracted from a predicate.
#[derive(Debug, Default)]
pub(crate) struct Constraints {
    /// A row that passes meets each of these.
    pub(crate) all: Vec<Constraint>,
    /// A row that passes also meets all constraints of one of these, which are the branches of an OR.
    pub(crate) alternatives: Vec<Vec<Constraint>>,
    /// Whether every row that meets `all` passes the predicate.
    pub(crate) is_exact: bool,
}

/// Extracts the constraints of a predicate over `schema`, whose column `i` is `columns[i]`.
pub(crate) fn of(
    predicate: &Arc<dyn PhysicalExpr>,
    schema: &Schema,
    columns: &[ColumnId],
) -> Result<Constraints> {
    let mut ranges: Vec<(usize, Range)> = Vec::new();
    let mut found = Constraints { is_exact: true, ..Constraints::default() };
    for conjunct in split_conjunction(&in_stored_form(predicate, schema)?) {
        found.all.extend(TermCondition::of(conjunct).iter().find_map(|condition| terms(condition, columns)));
        let mut of_range = |RangeCondition { column, bounds: [low, high], reach }| {
            found.all.extend(reach.map(|allowed| Constraint { column: columns[column], allowed }));
            (column, Range { low, high, is_exact: false })
        };
        if let Some((column, range)) =
            range(conjunct, schema).or_else(|| range_conditions::of(conjunct).map(&mut of_range))
        {
            match ranges.iter_mut().find(|(other, _)| *other == column) {
                Some((_, all)) => all.narrow(range),
                None => ranges.push((column, range)),
            }
            continue;
        }
        // Values of different types cannot form an array.
        let array =
            |(column, values)| Some((column, Allowed::Values(ScalarValue::iter_to_array(values).ok()?)));
        let said = values(conjunct, schema).and_then(array).or_else(|| items(conjunct));
        let said = said.or_else(|| near(conjunct)).or_else(|| listed(conjunct));
        let said =
            said.and_then(|(column, allowed)| Some(Constraint { column: *columns.get(column)?, allowed }));
        let said = said.or_else(|| null_or(conjunct, schema, columns));
        let is_exact = matches!(said, Some(Constraint { allowed: Allowed::Values(_) | Allowed::Null, .. }));
        found.is_exact &= is_exact;
        found.all.extend(said);
        found.all.extend(equal_items(conjunct, schema, columns));
        if !is_exact && found.alternatives.is_empty() {
            found.alternatives = alternatives(conjunct, schema, columns).unwrap_or_default();
        }
    }
    for (column, range) in ranges {
        let bound = |bound: Bound<ScalarValue>| match bound {
            Bound::Included(value) => value.to_array().map(Bound::Included),
            Bound::Excluded(value) => value.to_array().map(Bound::Excluded),
            Bound::Unbounded => Ok(Bound::Unbounded),
        };
        found.is_exact &= range.is_exact;
        let allowed = Allowed::Between(bound(range.low)?, bound(range.high)?);
        found.all.push(Constraint { column: columns[column], allowed });
    }
    Ok(found)
}

/// The constraints of each branch of an OR, such as `a < 1 OR a = 1 AND b < 2`, which is `(a, b) < (1, 2)`. Returns `None` if
/// a branch has no constraint.
fn alternatives(
    expr: &Arc<dyn PhysicalExpr>,
    schema: &Schema,
    columns: &[ColumnId],
) -> Option<Vec<Vec<Constraint>>> {
    if let Some((column, ranges)) = super::network_conditions::ranges(expr) {
        let side = |[low, high]: [ScalarValue; 2]| {
            let [low, high] = [low.to_array().ok()?, high.to_array().ok()?].map(Bound::Included);
            Some(vec![Constraint { column: *columns.get(column)?, allowed: Allowed::Between(low, high) }])
        };
        return ranges.into_iter().map(side).collect();
    }
    let (mut found, mut sides) = (Vec::new(), Vec::from(either(expr)?));
    while let Some(side) = sides.pop() {
        match either(side) {
            Some(more) => sides.extend(more),
            None => match of(side, schema, columns).ok()? {
                Constraints { all, alternatives, .. } if alternatives.is_empty() => found.push(all),
                Constraints { all, alternatives, .. } => {
                    found.extend(alternatives.iter().map(|inner| [&all[..], inner].concat()));
                }
            },
        }
        if found.len() + sides.len() > ALTERNATIVES_MAX || found.last().is_some_and(Vec::is_empty) {
            return None;
        }
    }
    Some(found)
}

fn either(expr: &Arc<dyn PhysicalExpr>) -> Option<[&Arc<dyn PhysicalExpr>; 2]> {
    let either = expr.downcast_ref::<BinaryExpr>().filter(|expr| *expr.op() == Operator::Or)?;
    Some([either.left(), either.right()])
}

/// Bounds of a column that is not NULL.
struct Range {
    low: Bound<ScalarValue>,
    high: Bound<ScalarValue>,
    /// Whether all values between the bounds pass.
    is_exact: bool,
}

impl Range {
    /// Narrows this range to its intersection with `other`.
    fn narrow(&mut self, other: Range) {
        self.is_exact &= other.is_exact;
        for (own, new, nearer) in
            [(&mut self.low, other.low, Ordering::Greater), (&mut self.high, other.high, Ordering::Less)]
        {
            let order = match (&new, &*own) {
                (Bound::Unbounded, _) => continue,
                (_, Bound::Unbounded) => Some(nearer),
                (
                    Bound::Included(new) | Bound::Excluded(new),
                    Bound::Included(own) | Bound::Excluded(own),
                ) => new.partial_cmp(own),
            };
            self.is_exact &= order.is_some();
            if order == Some(nearer) || order == Some(Ordering::Equal) && matches!(new, Bound::Excluded(_)) {
                *own = new;
            }
        }
    }
}

/// The bounds of a column that is less or greater than a value; `None` for other operators.
pub(crate) fn bounds<T>(op: Operator, value: T) -> Option<(Bound<T>, Bound<T>)> {
    match op {
        Operator::Lt => Some((Bound::Unbounded, Bound::Excluded(value))),
        Operator::LtEq => Some((Bound::Unbounded, Bound::Included(value))),
        Operator::Gt => Some((Bound::Excluded(value), Bound::Unbounded)),
        Operator::GtEq => Some((Bound::Included(value), Bound::Unbounded)),
        _ => None,
    }
}

/// `c < 1`, `1 <= c`, `c IS NOT NULL`, `c LIKE 'a%'`, `c ~ '^a'`, `c << '10/8'`.
fn range(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, Range)> {
    if let Some((column, start)) = prefix(expr) {
        let (at, last) = start.char_indices().next_back()?;
        let next = (last..=char::MAX).nth(1).map(|next| format!("{}{next}", &start[..at]).into());
        let high = next.map_or(Bound::Unbounded, Bound::Excluded);
        return Some((column, Range { low: Bound::Included(start.into()), high, is_exact: false }));
    }
    if let Some((column, ranges)) = super::network_conditions::ranges(expr)
        && let Ok([ends]) = <[_; 1]>::try_from(ranges)
    {
        let [low, high] = ends.map(Bound::Included);
        return Some((column, Range { low, high, is_exact: false }));
    }
    if let Some(known) = expr.downcast_ref::<IsNotNullExpr>() {
        let column = known.arg().downcast_ref::<Column>()?.index();
        return Some((column, Range { low: Bound::Unbounded, high: Bound::Unbounded, is_exact: true }));
    }
    let (column, op, value) = comparison(expr, schema).filter(|(.., value)| !value.is_null())?;
    let (low, high) = bounds(op, value)?;
    Some((column, Range { low, high, is_exact: true }))
}

/// A column, and the text with which it must begin to match a pattern.
fn prefix(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, String)> {
    let (kind, column, pattern) = match expr.downcast_ref::<LikeExpr>() {
        Some(like) if !like.negated() && !like.case_insensitive() => ("like", like.expr(), like.pattern()),
        _ => {
            let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
            let [column, pattern] = call.args() else { return None };
            (call.name(), column, pattern)
        }
    };
    let column = column.downcast_ref::<Column>()?.index();
    let Some(ScalarValue::Utf8(Some(pattern))) = literal(pattern) else { return None };
    let start = match kind {
        "like" => pattern.split(['%', '_', '\\']).next()?,
        "starts_with" => &pattern,
        "textregexeq" => regex_prefix(&pattern)?,
        _ => return None,
    };
    Some((column, start.to_owned()))
}

/// The plain characters after the `^` of a regular expression without alternatives. SIMILAR TO makes the form `^(?:…)$`.
fn regex_prefix(pattern: &str) -> Option<&str> {
    let group = pattern
        .strip_prefix("^(?:")
        .and_then(|it| it.strip_suffix(")$"))
        .filter(|it| !it.contains(['(', ')']));
    let rest = group.or(pattern.strip_prefix('^')).filter(|it| !it.contains('|'))?;
    let (plain, special) = rest.split_at(rest.find(|c| "\\.[](){}*+?^$".contains(c)).unwrap_or(rest.len()));
    // A quantifier may leave out the last character, and a comment may stand before it.
    match special.starts_with(['*', '?', '{', '(']) {
        true => Some(&plain[..plain.char_indices().next_back()?.0]),
        false => Some(plain),
    }
}

/// Recognises `c = 1`, `c IN (1, 2)` and `c = 1 OR c = 2`.
fn values(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, Vec<ScalarValue>)> {
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        let column = list.expr().downcast_ref::<Column>()?.index();
        let fits = !list.negated() && list.list().len() <= VALUES_MAX;
        let values = list.list().iter().map(literal).collect::<Option<Vec<_>>>()?;
        return fits.then_some((column, values)).filter(|(_, values)| !values.is_empty());
    }
    if let Some(either) = expr.downcast_ref::<BinaryExpr>().filter(|expr| *expr.op() == Operator::Or) {
        let (column, mut all) = values(either.left(), schema)?;
        let (other, more) = values(either.right(), schema)?;
        all.extend(more);
        return (column == other && all.len() <= VALUES_MAX).then_some((column, all));
    }
    // `c = true` is simplified to `c`.
    let negated = expr.downcast_ref::<NotExpr>().map(NotExpr::arg);
    if let Some(column) = negated.unwrap_or(expr).downcast_ref::<Column>() {
        return Some((column.index(), vec![negated.is_none().into()]));
    }
    match comparison(expr, schema)? {
        (column, Operator::Eq, value) => Some((column, vec![value])),
        _ => None,
    }
}

/// Recognises `c IS NULL` and `c IS NULL OR c < 1`.
fn null_or(expr: &Arc<dyn PhysicalExpr>, schema: &Schema, columns: &[ColumnId]) -> Option<Constraint> {
    let null = |expr: &Arc<dyn PhysicalExpr>| {
        let tested = expr.downcast_ref::<IsNullExpr>()?.arg().downcast_ref::<Column>()?.index();
        columns.get(tested).copied()
    };
    if let Some(column) = null(expr) {
        return Some(Constraint { column, allowed: Allowed::Null });
    }
    let either = expr.downcast_ref::<BinaryExpr>().filter(|expr| *expr.op() == Operator::Or)?;
    let (column, other) = match (null(either.left()), null(either.right())) {
        (Some(column), _) => (column, either.right()),
        (_, Some(column)) => (column, either.left()),
        _ => return None,
    };
    let is_own = |other: &Constraint| other.column == column && LookupKind::Values.serves(&other.allowed);
    let own = of(other, schema, columns).ok()?.all.into_iter().find(is_own)?;
    Some(Constraint { column, allowed: Allowed::NullOr(Box::new(own.allowed)) })
}

/// Recognises `c @@ 'a & b'`, `c LIKE '%a%'`, `c % 'a'` and `c @? '$.a ? (@ == 1)'`.
fn terms(condition: &TermCondition, columns: &[ColumnId]) -> Option<Constraint> {
    let column = *columns.get(condition.indexed.downcast_ref::<Column>()?.index())?;
    Some(Constraint { column, allowed: condition.allowed(&literal(&condition.value)?)? })
}

/// Recognises `c = ANY (list)`.
fn listed(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, Allowed)> {
    let (value, members) = Listed::of(expr)?;
    Some((value.downcast_ref::<Column>()?.index(), Allowed::Values(members.values().clone())))
}

/// The positions among a call's two arguments at which a column with a gin index lets [`items`] understand the call.
pub(crate) fn indexed_arguments(call: &ScalarFunctionExpr) -> &'static [usize] {
    match call.name() {
        "arrayoverlap" => &[0, 1],
        "= any" => &[1],
        "arraycontains" | "jsonb_contains" | "jsonb_exists" | "jsonb_exists_all" | "jsonb_exists_any" => &[0],
        _ => &[],
    }
}

/// `c @> ARRAY[1, 2]`, `c && ARRAY[1, 2]`, `1 = ANY(c)`; `c @> '{"a": 1}'`, `c ? 'a'`, `c ?| ARRAY['a']`, `c ?& ARRAY['a']`.
fn items(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, Allowed)> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let [left, right] = call.args() else { return None };
    let column = |side: &Arc<dyn PhysicalExpr>| Some(side.downcast_ref::<Column>()?.index());
    let list = |side| match literal(side)? {
        ScalarValue::List(list) if list.is_valid(0) => Some(list.value(0)),
        _ => None,
    };
    let text = |side| match literal(side)? {
        ScalarValue::Utf8(text) => text,
        _ => None,
    };
    // No array contains all items of a list that has a NULL, so there is nothing to search for.
    let known = |list: &ArrayRef| list.null_count() == 0;
    let (column, allowed) = match call.name() {
        "arraycontains" => (column(left)?, Allowed::Items(list(right).filter(known)?, Share::All)),
        "arrayoverlap" => match column(left) {
            Some(column) => (column, Allowed::Items(list(right)?, Share::Any)),
            None => (column(right)?, Allowed::Items(list(left)?, Share::Any)),
        },
        "= any" => {
            let value = literal(left).filter(|value| !value.is_null())?;
            (column(right)?, Allowed::Items(value.to_array().ok()?, Share::All))
        }
        "jsonb_contains" => (column(left)?, Allowed::Document(text(right)?)),
        "jsonb_exists" => (column(left)?, Allowed::Keys(vec![text(right)?], Share::All)),
        "jsonb_exists_all" => (column(left)?, Allowed::Keys(texts(&list(right)?)?, Share::All)),
        "jsonb_exists_any" => (column(left)?, Allowed::Keys(texts(&list(right)?)?, Share::Any)),
        _ => return None,
    };
    Some((column, allowed))
}

/// What `c = ARRAY[1, 2]` tells a gin index: the column has all of these items.
fn equal_items(expr: &Arc<dyn PhysicalExpr>, schema: &Schema, columns: &[ColumnId]) -> Option<Constraint> {
    let (column, Operator::Eq, ScalarValue::List(list)) = comparison(expr, schema)? else { return None };
    let items = list.iter().next()??;
    let is_plain = !items.is_empty() && items.null_count() == 0 && !items.data_type().is_nested();
    let is_array = SqlType::of_field(schema.field(column))?.is_array();
    let allowed = Allowed::Items(items, Share::All);
    (is_plain && is_array).then_some(Constraint { column: *columns.get(column)?, allowed })
}

/// The non-NULL strings of a list.
fn texts(list: &ArrayRef) -> Option<Vec<String>> {
    Some(list.as_string_opt::<i32>()?.iter().flatten().map(str::to_owned).collect())
}

/// Recognises a bound on a distance, such as `c <-> '[1,2]' < 3`.
fn near(expr: &Arc<dyn PhysicalExpr>) -> Option<(usize, Allowed)> {
    let comparison = expr.downcast_ref::<BinaryExpr>()?;
    let (measured, op, radius) = match (literal(comparison.left()), literal(comparison.right())) {
        (None, Some(radius)) => (comparison.left(), *comparison.op(), radius),
        (Some(radius), None) => (comparison.right(), comparison.op().swap()?, radius),
        _ => return None,
    };
    let ScalarValue::Float64(Some(radius)) = radius else { return None };
    let radius = match op {
        Operator::Lt => Bound::Excluded(radius),
        Operator::LtEq => Bound::Included(radius),
        _ => return None,
    };
    let call = measured.downcast_ref::<ScalarFunctionExpr>()?;
    let distance = call.fun().inner().downcast_ref::<Distance>().filter(|distance| !distance.is_negated())?;
    let [left, right] = call.args() else { return None };
    let (column, query) = match (literal(left), literal(right)) {
        (None, Some(query)) => (left, query),
        (Some(query), None) => (right, query),
        _ => return None,
    };
    let column = column.downcast_ref::<Column>()?.index();
    let query = query.to_array().ok()?;
    let query = Vectors::from_array(&query).ok()?.row(0)?.to_vec();
    Some((column, Allowed::Near(Near { metric: distance.metric(), query, radius })))
}

/// Recognises a comparison of a column with a value of its type, and normalises it so that the column is on the left.
fn comparison(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, Operator, ScalarValue)> {
    let binary = expr.downcast_ref::<BinaryExpr>()?;
    let (operand, op, value) = match (literal(binary.left()), literal(binary.right())) {
        (None, Some(value)) => (binary.left(), *binary.op(), value),
        (Some(value), None) => (binary.right(), binary.op().swap()?, value),
        _ => return None,
    };
    if let Some(column) = operand.downcast_ref::<Column>() {
        return Some((column.index(), op, value));
    }
    let call = operand.downcast_ref::<ScalarFunctionExpr>()?;
    let [argument] = call.args() else { return None };
    let column = argument.downcast_ref::<Column>()?.index();
    let is_interval = matches!(SqlType::of_field(schema.field(column))?, SqlType::Interval(_));
    (is_interval && call.name() == "interval_key").then_some((column, op, interval(&value)?))
}

/// Converts a number of nanoseconds to an interval. Returns `None` for NULL or a value out of range.
fn interval(nanos: &ScalarValue) -> Option<ScalarValue> {
    const DAY: i128 = 86_400_000_000_000;
    let ScalarValue::Decimal128(Some(nanos), _, 0) = nanos else { return None };
    let days = i32::try_from(nanos / DAY).ok()?;
    let rest = i64::try_from(nanos % DAY).ok()?;
    Some(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(0, days, rest))))
}

/// The value of a constant, after applying any cast that the planner left on it.
pub(super) fn literal(expr: &Arc<dyn PhysicalExpr>) -> Option<ScalarValue> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return literal(cast.expr())?.cast_to(cast.cast_type()).ok();
    }
    expr.downcast_ref::<Literal>().map(|literal| literal.value().clone())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::{DataType, Field};
    use datafusion::common::DFSchema;
    use datafusion::execution::context::SessionContext;
    use datafusion::logical_expr::{Expr, col, lit};

    fn constraints(expr: Expr) -> Vec<String> {
        let fields = vec![Field::new("n", DataType::Int32, true), Field::new("t", DataType::Utf8, true)];
        let schema = DFSchema::try_from(Schema::new(fields)).unwrap();
        let physical = SessionContext::new().state().create_physical_expr(expr, &schema).unwrap();
        let shown = |array: &ArrayRef| {
            let value = |row| ScalarValue::try_from_array(array, row).unwrap().to_string();
            (0..array.len()).map(value).collect::<Vec<_>>().join(" ")
        };
        let end = |end: &Bound<ArrayRef>| match end {
            Bound::Included(value) => shown(value),
            Bound::Excluded(value) => format!("({})", shown(value)),
            Bound::Unbounded => String::new(),
        };
        let allowed = |allowed: &Allowed| match allowed {
            Allowed::Values(values) => shown(values),
            Allowed::Between(low, high) => format!("{}..{}", end(low), end(high)),
            Allowed::Patterns(quiver_storage::Formula::One(pattern)) => format!("like {pattern}"),
            other => format!("{other:?}"),
        };
        let text = |constraint: &Constraint| match &constraint.allowed {
            Allowed::NullOr(other) => format!("{}: NULL or {}", constraint.column, allowed(other)),
            other => format!("{}: {}", constraint.column, allowed(other)),
        };
        of(&physical, schema.as_arrow(), &[ColumnId(1), ColumnId(2)]).unwrap().all.iter().map(text).collect()
    }

    #[test]
    fn conjuncts_confine_columns() {
        assert_eq!(constraints(col("n").eq(lit(3)).and(col("t").not_eq(lit("x")))), ["1: 3"]);
        assert_eq!(constraints(col("n").in_list(vec![lit(1), lit(2)], false)), ["1: 1 2"]);
        assert_eq!(constraints(lit(5).gt(col("n")).and(col("n").gt_eq(lit(2)))), ["1: 2..(5)"]);
        assert_eq!(constraints(col("n").gt(lit(2)).and(col("n").gt(lit(4)))), ["1: (4).."]);
        assert_eq!(constraints(col("n").lt(lit(2)).and(col("n").lt(lit(4)))), ["1: ..(2)"]);
        assert_eq!(constraints(col("t").like(lit("ab%c"))), ["2: like ab%c", "2: ab..(ac)"]);
        assert_eq!(constraints(col("t").like(lit("%ab"))), ["2: like %ab"]);
        assert_eq!(constraints(col("t").is_null()), ["2: Null"]);
        let late = col("n").is_null().or(col("n").gt(lit(3)));
        assert_eq!(constraints(late.clone()), ["1: NULL or (3).."]);
        assert_eq!(constraints(late.and(col("n").lt(lit(9)))), ["1: NULL or (3)..", "1: ..(9)"]);
    }

    #[test]
    fn a_regular_expression_has_a_prefix_only_if_every_match_begins_with_it() {
        let with_prefix = [
            ("^ab.c", "ab"),
            ("^(?:a-b.*)$", "a-b"),
            ("^abc*", "ab"),
            ("^aé{0}", "a"),
            ("^ab+", "ab"),
            ("^ab(?#x)?", "a"),
        ];
        for (pattern, prefix) in with_prefix {
            assert_eq!(regex_prefix(pattern), Some(prefix), "{pattern}");
        }
        for pattern in ["ab", "^a|b", "^(?:a|b)$", "^(?:a)?(b)$", "^a?", "^[ab]", "(?i)^a"] {
            assert_eq!(regex_prefix(pattern).unwrap_or_default(), "", "{pattern}");
        }
    }

    #[test]
    fn what_is_not_understood_confines_nothing() {
        assert!(constraints(col("n").eq(lit(3)).or(col("t").eq(lit("x")))).is_empty());
        assert!(constraints(col("n").is_null().or(col("t").eq(lit("x")))).is_empty());
        assert!(constraints(col("n").in_list(vec![lit(1), lit(2)], true)).is_empty());
        assert!(constraints(col("t").not_like(lit("ab%"))).is_empty());
        assert!(constraints(col("n").lt(lit(ScalarValue::Int32(None)))).is_empty());
    }
}
