//! The constructors, operators and functions of ranges.

use super::values::{binary, signature, ternary, unary};
use crate::Function;
use quiver_base::SqlType::{self, Bool, Text};
use quiver_base::ranges::{Cut, Element, Range, RangeKind};
use quiver_base::{Error, Result, SqlState};

/// NULL stands for no bound.
type Bound = Option<Element>;

type Property = fn(&Range) -> bool;
type Position = fn(&[Cut; 2], &[Cut; 2]) -> bool;

pub(super) const PROPERTIES: [(&str, Property); 5] = [
    ("isempty", |a| a.0.is_none()),
    ("lower_inc", |a| a.is_inclusive()[0]),
    ("upper_inc", |a| a.is_inclusive()[1]),
    ("lower_inf", |a| matches!(a.0, Some([Cut::BelowAll, _]))),
    ("upper_inf", |a| matches!(a.0, Some([_, Cut::AboveAll]))),
];

/// The operators that tell how two ranges lie. They are false if one is empty.
pub(super) const POSITIONS: [(&str, Position); 5] = [
    ("<<", |a, b| a[1] <= b[0]),
    (">>", |a, b| a[0] >= b[1]),
    ("&<", |a, b| a[1] <= b[1]),
    ("&>", |a, b| a[0] >= b[0]),
    ("-|-", |a, b| a[1] == b[0] || b[1] == a[0]),
];

pub(super) fn functions() -> impl Iterator<Item = Function> {
    RangeKind::ALL.into_iter().flat_map(|kind| of_kind(&kind).into_iter().chain(range_constructors(&kind)))
}

/// The functions that make a range of two bounds, without and with a third argument that says which bounds it includes.
pub fn range_constructors(kind: &RangeKind) -> [Function; 2] {
    let (range, element, own) = (&SqlType::Range(kind.clone()), &kind.element(), kind.clone());
    let new =
        move |lower: &Bound, upper: &Bound, flags| Range::new(&own, [lower.clone(), upper.clone()], flags);
    let plain = new.clone();
    let name =
        if let RangeKind::Defined(it) = kind { format!("range {}", it.oid) } else { kind.name().to_owned() };
    let half_open = binary("range", [element, element, range], move |a, b| plain(a, b, [true, false]));
    [
        Function { name: signature(&name, &[element.clone(), element.clone()]), ..half_open },
        ternary(&name, [element, element, &Text, range], move |a, b, text: &Option<String>| {
            new(a, b, flags(text.as_deref())?)
        }),
    ]
}

pub(super) fn of_kind(kind: &RangeKind) -> Vec<Function> {
    let (range, element) = (&SqlType::Range(kind.clone()), &kind.element());
    let mut all = vec![
        unary("lower", [range, element], |a: &Range| Ok(a.bounds()[0].cloned())),
        unary("upper", [range, element], |a: &Range| Ok(a.bounds()[1].cloned())),
        binary("@>", [range, range, &Bool], |a, b| Ok(contains(a, b))),
        binary("<@", [range, range, &Bool], |a, b| Ok(contains(b, a))),
        binary("@>", [range, element, &Bool], |a, b| Ok(has_element(a, b))),
        binary("<@", [element, range, &Bool], |a, b| Ok(has_element(b, a))),
        binary("+", [range; 3], union),
        binary("-", [range; 3], difference),
        binary("*", [range; 3], |a, b| Ok(intersection(a, b))),
        binary("range_merge", [range; 3], |a, b| Ok(merged(a, b))),
    ];
    all.extend(PROPERTIES.map(|(name, test)| unary(name, [range, &Bool], move |a: &Range| Ok(test(a)))));
    all.extend(POSITIONS.into_iter().chain([("&&", overlap as Position)]).map(|(name, test)| {
        binary(name, [range, range, &Bool], move |a: &Range, b: &Range| {
            Ok(both(a, b).is_some_and(|(a, b)| test(a, b)))
        })
    }));
    all
}

fn flags(text: Option<&str>) -> Result<[bool; 2]> {
    match text.map(str::as_bytes) {
        Some([lower @ (b'[' | b'('), upper @ (b']' | b')')]) => Ok([*lower == b'[', *upper == b']']),
        Some(_) => Err(Error::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint(r#"Valid values are "[]", "[)", "(]", and "()"."#)),
        None => {
            Err(Error::new(SqlState::DATA_EXCEPTION, "range constructor flags argument must not be null"))
        }
    }
}

fn both<'a>(a: &'a Range, b: &'a Range) -> Option<(&'a [Cut; 2], &'a [Cut; 2])> {
    a.0.as_ref().zip(b.0.as_ref())
}

fn overlap(a: &[Cut; 2], b: &[Cut; 2]) -> bool {
    a[0] < b[1] && b[0] < a[1]
}

fn contains(a: &Range, b: &Range) -> bool {
    both(a, b).map_or(b.0.is_none(), |(a, b)| a[0] <= b[0] && b[1] <= a[1])
}

pub(super) fn has_element(range: &Range, element: &Element) -> bool {
    let before = Cut::At(element.clone(), false);
    range.0.as_ref().is_some_and(|[lower, upper]| (lower..upper).contains(&&before))
}

fn not_contiguous(operation: &str) -> Error {
    Error::new(SqlState::DATA_EXCEPTION, format!("result of range {operation} would not be contiguous"))
}

// Equal numeric bounds can differ in scale. The order of the operands of `min` and `max` selects the one that PostgreSQL keeps.
fn merged(a: &Range, b: &Range) -> Range {
    match both(a, b) {
        Some(([low_a, high_a], [low_b, high_b])) => Range::between(low_b.min(low_a), high_a.max(high_b)),
        None => Range(a.0.as_ref().or(b.0.as_ref()).cloned()),
    }
}

fn intersection(a: &Range, b: &Range) -> Range {
    both(a, b).map_or(Range(None), |([low_a, high_a], [low_b, high_b])| {
        Range::between(low_b.max(low_a), high_a.min(high_b))
    })
}

fn union(a: &Range, b: &Range) -> Result<Range> {
    let has_gap = both(a, b).is_some_and(|(a, b)| a[1] < b[0] || b[1] < a[0]);
    if has_gap { Err(not_contiguous("union")) } else { Ok(merged(a, b)) }
}

fn difference(whole: &Range, part: &Range) -> Result<Range> {
    match both(whole, part).filter(|(a, b)| overlap(a, b)) {
        None => Ok(whole.clone()),
        Some((a, b)) if b[0] <= a[0] => Ok(Range::between(&b[1], &a[1])),
        Some((a, b)) if a[1] <= b[1] => Ok(Range::between(&a[0], &b[0])),
        Some(_) => Err(not_contiguous("difference")),
    }
}
