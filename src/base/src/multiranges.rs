//! Values of multirange types: sorted lists of ranges that neither overlap nor touch.
//!
//! The stored bytes are the keys of the ranges and a terminator, which sort as the multiranges do. A `nummultirange` is
//! followed by the scales of its bounds.

use crate::ranges::{Cut, Range, RangeKind};
use crate::{Error, Result};

/// The terminator. It sorts before the first byte of any range, so a multirange sorts before longer ones that begin with it.
const END: u8 = 0;

/// The lower and the upper cut of each range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Multirange(Vec<[Cut; 2]>);

impl FromIterator<Range> for Multirange {
    /// The union of some ranges.
    fn from_iter<I: IntoIterator<Item = Range>>(ranges: I) -> Multirange {
        let mut sorted: Vec<[Cut; 2]> = ranges.into_iter().filter_map(|range| range.0).collect();
        sorted.sort();
        let mut merged: Vec<[Cut; 2]> = Vec::with_capacity(sorted.len());
        for [lower, upper] in sorted {
            match merged.last_mut() {
                Some([_, end]) if upper < *end => {}
                Some([_, end]) if lower <= *end => *end = upper,
                _ => merged.push([lower, upper]),
            }
        }
        Multirange(merged)
    }
}

impl Multirange {
    /// The ranges, in order.
    pub fn ranges(&self) -> impl ExactSizeIterator<Item = Range> {
        self.0.iter().map(|cuts| Range(Some(cuts.clone())))
    }

    /// The smallest range that contains the multirange.
    pub fn span(&self) -> Range {
        let ends = self.0.first().zip(self.0.last());
        ends.map_or(Range(None), |([lower, _], [_, upper])| Range::between(lower, upper))
    }

    /// The elements that are also in `other`.
    pub fn intersection(&self, other: &Multirange) -> Multirange {
        let (mut own, mut others, mut common) = (self.0.as_slice(), other.0.as_slice(), Vec::new());
        while let (Some(a), Some(b)) = (own.first(), others.first()) {
            common.extend(Range::between((&b[0]).max(&a[0]), (&a[1]).min(&b[1])).0);
            if a[1] < b[1] { own = &own[1..] } else { others = &others[1..] }
        }
        Multirange(common)
    }

    /// The elements that are not in `other`.
    pub fn difference(&self, other: &Multirange) -> Multirange {
        let ends = [&Cut::BelowAll].into_iter().chain(other.0.iter().map(|[_, upper]| upper));
        let starts = other.0.iter().map(|[lower, _]| lower).chain([&Cut::AboveAll]);
        self.intersection(&ends.zip(starts).map(|(lower, upper)| Range::between(lower, upper)).collect())
    }

    /// Whether the multirange has no elements.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the stored bytes, or a key.
    pub fn decode(kind: &RangeKind, mut bytes: &[u8]) -> Result<Multirange> {
        let mut ranges = Vec::new();
        while bytes.first() != Some(&END) {
            let mut cut =
                || Cut::take(kind, &mut bytes).ok_or_else(|| Error::corrupt("malformed multirange value"));
            ranges.push([cut()?, cut()?]);
        }
        Cut::set_scales(ranges.as_flattened_mut(), &bytes[1..]);
        Ok(Multirange(ranges))
    }

    /// The stored bytes without the scales, which equal multiranges share.
    pub fn key(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.0.as_flattened().iter().for_each(|cut| cut.put(&mut bytes));
        bytes.push(END);
        bytes
    }

    /// The stored bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.key();
        Cut::put_scales(self.0.as_flattened(), &mut bytes);
        bytes
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::ranges::Element;

    /// The multirange of the positions of the set bits.
    fn of_bits(bits: u8) -> Multirange {
        let single =
            |at: i64| Range::new(&RangeKind::Int4, [at, at].map(|it| Some(Element::Integer(it))), [true; 2]);
        (0..8).filter(|at| bits >> at & 1 == 1).map(|at| single(at).unwrap()).collect()
    }

    #[test]
    fn set_operations_agree_with_those_of_bits() {
        for (a, b) in (0..64).flat_map(|a| (0..64).map(move |b| (a, b))) {
            let (one, other) = (of_bits(a), of_bits(b));
            assert_eq!(one.intersection(&other), of_bits(a & b));
            assert_eq!(one.difference(&other), of_bits(a & !b));
            assert_eq!(one.ranges().chain(other.ranges()).collect::<Multirange>(), of_bits(a | b));
            assert_eq!(one.encode().cmp(&other.encode()), one.0.cmp(&other.0));
            assert_eq!(Multirange::decode(&RangeKind::Int4, &one.encode()).unwrap(), one);
        }
    }
}
