//! Finds the partitions that can hold rows whose keys meet the constraints of a filter. The work depends on the number of values
//! in the filter and of partitions found, and only logarithmically on the number of all partitions.

use super::directory::{PartitionDirectory, Position, bound_of};
use super::values::{Encoded, sort_keys};
use super::{PartitionBound, PartitionStrategy, RangeEdge};
use arrow::array::{Array, ArrayRef};
use quiver_base::SqlType;
use std::ops::{Bound, RangeBounds};

/// The values of a further key are not used if that would make more combinations than this.
const COMBINATIONS_MAX: usize = 10_000;

/// A constraint of a filter on one partition key.
#[derive(Debug)]
pub enum KeyValues<'a> {
    /// One of these values. NULLs among them are ignored.
    Listed(&'a ArrayRef),
    /// A value between two bounds, each of which is an array of one row.
    Between(&'a Bound<ArrayRef>, &'a Bound<ArrayRef>),
    /// NULL.
    Null,
    /// NULL, or a value that meets the other constraint.
    NullOr(Box<KeyValues<'a>>),
}

/// The values that one key may have.
struct Possible {
    /// The values other than NULL in ascending order, if they are known one by one.
    values: Option<Vec<Vec<u8>>>,
    range: (Bound<Vec<u8>>, Bound<Vec<u8>>),
    null: bool,
}

impl Possible {
    const ANY: Possible = Possible { values: None, range: (Bound::Unbounded, Bound::Unbounded), null: true };

    /// The values that a constraint allows, or `None` if the constraint is of no use for pruning.
    fn of(allowed: &KeyValues<'_>, strategy: PartitionStrategy, ty: &SqlType) -> Option<Possible> {
        let fits = |values: &ArrayRef| (*values.data_type() == ty.arrow_type()).then_some(());
        let end = |end: &Bound<ArrayRef>, ty: &SqlType| {
            let key = |value: &ArrayRef| fits(value).and_then(|()| sort_keys(value, ty).ok()?.pop()?);
            Some(match end {
                Bound::Included(value) => Bound::Included(key(value)?),
                Bound::Excluded(value) => Bound::Excluded(key(value)?),
                Bound::Unbounded => Bound::Unbounded,
            })
        };
        Some(match allowed {
            KeyValues::Listed(values) => {
                fits(values)?;
                let mut values: Vec<_> = strategy.encode(values, ty).ok()?.into_iter().flatten().collect();
                values.sort_unstable();
                values.dedup();
                Possible { values: Some(values), null: false, ..Possible::ANY }
            }
            KeyValues::Between(low, high) if strategy != PartitionStrategy::Hash => {
                // The range of a char(n) is one of padded values, so trailing blanks of the upper end count.
                let range = (end(low, ty)?, end(high, &SqlType::Text)?);
                Possible { values: None, range, null: false }
            }
            KeyValues::Between(..) => return None,
            KeyValues::Null => Possible { values: Some(Vec::new()), ..Possible::ANY },
            KeyValues::NullOr(other) => Possible { null: true, ..Possible::of(other, strategy, ty)? },
        })
    }

    fn allows(&self, value: &Vec<u8>) -> bool {
        self.range.contains(value) && self.values.as_ref().is_none_or(|all| all.binary_search(value).is_ok())
    }

    /// The intersection of two sets of values, or a superset of it.
    fn and(self, other: Possible) -> Possible {
        let null = self.null && other.null;
        let (mut kept, other) = if self.values.is_some() { (self, other) } else { (other, self) };
        kept.values.iter_mut().for_each(|values| values.retain(|value| other.allows(value)));
        let (low, high) = other.range;
        let low = std::cmp::max_by_key(kept.range.0, low, |end| lower_end(&[], end));
        let high = std::cmp::min_by_key(kept.range.1, high, |end| upper_end(&[], end));
        Possible { values: kept.values, range: (low, high), null }
    }

    /// The values one by one, NULL included.
    fn listed(&self) -> Option<Vec<Encoded>> {
        Some(self.values.as_ref()?.iter().cloned().map(Some).chain(self.null.then_some(None)).collect())
    }
}

/// A position that is not above any key which begins with `prefix` and continues with a value within the bound.
fn lower_end(prefix: &[RangeEdge<Vec<u8>>], end: &Bound<Vec<u8>>) -> Position {
    match end {
        Bound::Included(value) => [prefix, &[RangeEdge::Value(value.clone())]].concat(),
        Bound::Excluded(value) => [prefix, &[RangeEdge::Value(value.clone()), RangeEdge::Max]].concat(),
        Bound::Unbounded => [prefix, &[RangeEdge::Min]].concat(),
    }
}

/// A position that is above every such key.
fn upper_end(prefix: &[RangeEdge<Vec<u8>>], end: &Bound<Vec<u8>>) -> Position {
    match end {
        Bound::Included(value) => [prefix, &[RangeEdge::Value(value.clone()), RangeEdge::Max]].concat(),
        Bound::Excluded(value) => [prefix, &[RangeEdge::Value(value.clone())]].concat(),
        Bound::Unbounded => [prefix, &[RangeEdge::Max]].concat(),
    }
}

/// All combinations of the values of the leading keys whose values are known one by one, and the number of these keys.
fn combinations(keys: &[Possible]) -> (Vec<Vec<Encoded>>, usize) {
    let mut all = vec![Vec::new()];
    for (used, key) in keys.iter().enumerate() {
        let values = key.listed().filter(|values| used == 0 || all.len() * values.len() <= COMBINATIONS_MAX);
        let Some(values) = values else { return (all, used) };
        let mut longer = Vec::with_capacity(all.len() * values.len());
        for prefix in &all {
            longer
                .extend(values.iter().map(|value| [prefix.as_slice(), std::slice::from_ref(value)].concat()));
        }
        all = longer;
    }
    (all, keys.len())
}

impl PartitionDirectory {
    /// The ascending numbers of the partitions that can hold a row whose keys meet all constraints, which are listed by key.
    pub fn prune(&self, constraints: &[Vec<KeyValues<'_>>]) -> Vec<usize> {
        let possible = |(constraints, ty): (&Vec<KeyValues<'_>>, &SqlType)| {
            let known = constraints.iter().filter_map(|allowed| Possible::of(allowed, self.strategy, ty));
            known.reduce(Possible::and).unwrap_or(Possible::ANY)
        };
        let keys: Vec<Possible> = constraints.iter().zip(&self.types).map(possible).collect();
        let (prefixes, used) = combinations(&keys);
        let mut found: Vec<usize> = match (keys.get(used), self.strategy) {
            (None, _) => prefixes.into_iter().filter_map(|key| self.find(key.into_iter())).collect(),
            (Some(_), PartitionStrategy::Hash) => (0..self.members.len()).collect(),
            (Some(key), PartitionStrategy::List) => self.listed_within(key),
            (Some(key), PartitionStrategy::Range) => {
                let with_null = self.default.filter(|_| keys.iter().any(|key| key.null));
                prefixes
                    .into_iter()
                    .flat_map(|prefix| self.ranges_within(prefix, key))
                    .chain(with_null)
                    .collect()
            }
        };
        found.sort_unstable();
        found.dedup();
        found
    }

    fn listed_within(&self, key: &Possible) -> Vec<usize> {
        let start = match &key.range.0 {
            Bound::Unbounded => Bound::Excluded(None),
            low => low.clone().map(Some),
        };
        let listed = self.listed.range((start, Bound::Unbounded));
        let within = listed.take_while(|(value, _)| value.as_ref().is_some_and(|value| key.allows(value)));
        let with_null = self.listed.get(&None).filter(|_| key.null);
        within.map(|(_, number)| number).chain(with_null).copied().chain(self.default).collect()
    }

    /// The partitions for the keys that begin with `prefix` and continue within the range of `key`.
    fn ranges_within(&self, prefix: Vec<Encoded>, key: &Possible) -> Vec<usize> {
        let prefix: Option<Position> = prefix.into_iter().map(|value| value.map(RangeEdge::Value)).collect();
        let Some(prefix) = prefix else { return Vec::new() };
        let (low, high) = (lower_end(&prefix, &key.range.0), upper_end(&prefix, &key.range.1));
        if low >= high {
            return Vec::new();
        }
        let numbers = self.ranges_between(&low, &high);
        let ranges = &self.ranges[numbers.clone()];
        let has_gap = || {
            ranges.first().is_none_or(|(from, _)| *from > low)
                || ranges.last().is_none_or(|(_, to)| *to < high)
                || ranges.windows(2).any(|pair| pair[0].1 != pair[1].0)
        };
        numbers.chain(self.default.filter(|_| has_gap())).collect()
    }

    /// Whether every row of a partition meets a constraint on the first key, so that a filter need not test it.
    pub fn implies(&self, number: usize, allowed: &KeyValues<'_>) -> bool {
        // Constraints on these types are about one stored form of a value, and bounds are about all of its forms.
        let has_one_form = |ty: &&SqlType| {
            use SqlType::{Bpchar, Float4, Float8, Interval, Numeric};
            !matches!(ty.leaf(), Bpchar(_) | Float4 | Float8 | Interval(_) | Numeric(_))
        };
        let ty = self.types.first().filter(has_one_form).filter(|_| self.strategy != PartitionStrategy::Hash);
        let Some(key) = ty.and_then(|ty| Possible::of(allowed, self.strategy, ty)) else { return false };
        match (bound_of(&self.members[number]), self.ranges.get(number)) {
            (PartitionBound::List(values), _) => {
                values.iter().all(|value| value.as_ref().map_or(key.null, |value| key.allows(&value.key)))
            }
            (PartitionBound::Range { .. }, Some((from, to))) if self.types.len() == 1 => {
                key.values.is_none()
                    && lower_end(&[], &key.range.0) <= *from
                    && *to <= upper_end(&[], &key.range.1)
            }
            _ => false,
        }
    }
}
