//! The constructors, operators and functions of multiranges. A range beside a multirange counts as a multirange of one range.

use super::ranges::{POSITIONS, PROPERTIES, has_element};
use super::values::{Items, Value, binary, unary};
use crate::Function;
use quiver_base::SqlType::{self, Bool};
use quiver_base::ranges::{Element, Range, RangeKind};
use quiver_base::{Error, Multirange, SqlState};

/// An operand that is a range or a multirange.
trait Operand: Value {
    fn set(&self) -> Multirange;
}

impl Operand for Range {
    fn set(&self) -> Multirange {
        [self.clone()].into_iter().collect()
    }
}

impl Operand for Multirange {
    fn set(&self) -> Multirange {
        self.clone()
    }
}

pub(super) fn functions() -> impl Iterator<Item = Function> {
    RangeKind::ALL.into_iter().flat_map(|kind| of_kind(&kind))
}

pub(super) fn of_kind(kind: &RangeKind) -> Vec<Function> {
    let (multi, range, element) =
        (&SqlType::Multirange(kind.clone()), &SqlType::Range(kind.clone()), &kind.element());
    let [multis, ranges] = &[multi, range].map(|item| SqlType::Array(Box::new(item.clone())));
    let has = |set: &Multirange, item: &Element| Ok(set.ranges().any(|range| has_element(&range, item)));
    let mut all = vec![
        unary("multirange", [range, multi], |a: &Range| Ok(a.set())),
        unary("multirange", [ranges, multi], |Items(all): &Items<Range>| {
            all.iter().cloned().collect::<Option<Multirange>>().ok_or_else(|| {
                Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members")
            })
        }),
        unary("range_merge", [multi, range], |a: &Multirange| Ok(a.span())),
        unary("multirange_ranges", [multi, ranges], |a: &Multirange| {
            Ok(Items(a.ranges().map(Some).collect()))
        }),
        unary("lower", [multi, element], |a: &Multirange| Ok(a.span().bounds()[0].cloned())),
        unary("upper", [multi, element], |a: &Multirange| Ok(a.span().bounds()[1].cloned())),
        binary("@>", [multi, element, &Bool], has),
        binary("<@", [element, multi, &Bool], move |item, set| has(set, item)),
        binary("+", [multi; 3], |a: &Multirange, b: &Multirange| {
            Ok(a.ranges().chain(b.ranges()).collect::<Multirange>())
        }),
        binary("-", [multi; 3], |a: &Multirange, b| Ok(a.difference(b))),
        binary("*", [multi; 3], |a: &Multirange, b| Ok(a.intersection(b))),
        // The aggregates get the array of their values.
        unary("range_agg", [ranges, multi], |all: &Items<Range>| Ok(union(all))),
        unary("range_agg", [multis, multi], |all: &Items<Multirange>| Ok(union(all))),
        unary("range_intersect_agg", [ranges, range], |all: &Items<Range>| {
            Ok(intersection(all).map(|it| it.span()))
        }),
        unary("range_intersect_agg", [multis, multi], |all: &Items<Multirange>| Ok(intersection(all))),
    ];
    all.extend(
        PROPERTIES.map(|(name, test)| unary(name, [multi, &Bool], move |a: &Multirange| Ok(test(&a.span())))),
    );
    all.extend(relations::<Multirange, Multirange>([multi, multi, &Bool]));
    all.extend(relations::<Multirange, Range>([multi, range, &Bool]));
    all.extend(relations::<Range, Multirange>([range, multi, &Bool]));
    all
}

fn union<T: Operand>(Items(all): &Items<T>) -> Option<Multirange> {
    let sets: Vec<Multirange> = all.iter().flatten().map(T::set).collect();
    (!sets.is_empty()).then(|| sets.iter().flat_map(Multirange::ranges).collect())
}

fn intersection<T: Operand>(Items(all): &Items<T>) -> Option<Multirange> {
    all.iter().flatten().map(T::set).reduce(|a, b| a.intersection(&b))
}

fn relations<A: Operand, B: Operand>(types: [&SqlType; 3]) -> Vec<Function> {
    let of_sets = |name, test: fn(&Multirange, &Multirange) -> bool| {
        binary(name, types, move |a: &A, b: &B| Ok(test(&a.set(), &b.set())))
    };
    let mut all = vec![
        of_sets("&&", |a, b| !a.intersection(b).is_empty()),
        of_sets("@>", |a, b| b.difference(a).is_empty()),
        of_sets("<@", |a, b| a.difference(b).is_empty()),
    ];
    all.extend(POSITIONS.map(|(name, test)| {
        binary(name, types, move |a: &A, b: &B| {
            Ok(a.set().span().0.zip(b.set().span().0).is_some_and(|(a, b)| test(&a, &b)))
        })
    }));
    all
}
