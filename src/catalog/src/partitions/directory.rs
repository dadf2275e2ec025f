//! The partitions of one table, arranged by their bounds, so that a row's partition is found without a look at the others.

use super::values::Encoded;
use super::{PartitionBound, PartitionStrategy, RangeEdge, hash};
use crate::Table;
use arrow::array::ArrayRef;
use quiver_base::ComputedValues;
use quiver_base::{Result, SqlType};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// A position in the sort order of a range key. It may have fewer or more parts than the key.
pub(super) type Position = Vec<RangeEdge<Vec<u8>>>;

/// The direct partitions of a partitioned table. A partition's number is its place in [`PartitionDirectory::members`].
pub struct PartitionDirectory {
    pub(super) strategy: PartitionStrategy,
    pub(super) types: Vec<SqlType>,
    pub(super) members: Vec<Arc<Table>>,
    /// The lower and upper bound of each range partition, ascending.
    pub(super) ranges: Vec<(Position, Position)>,
    /// The partition of each listed value.
    pub(super) listed: BTreeMap<Encoded, usize>,
    /// The partition of each remainder, by modulus.
    remainders: BTreeMap<u32, BTreeMap<u32, usize>>,
    pub(super) default: Option<usize>,
    /// The keys that are expressions, compiled when pruning first needs them.
    pub expressions: OnceLock<Vec<Option<Arc<dyn ComputedValues>>>>,
}

quiver_base::opaque_debug!(PartitionDirectory);

pub(super) fn position(edges: &[RangeEdge]) -> Position {
    let encoded = |edge: &RangeEdge| match edge {
        RangeEdge::Min => RangeEdge::Min,
        RangeEdge::Value(value) => RangeEdge::Value(value.key.clone()),
        RangeEdge::Max => RangeEdge::Max,
    };
    edges.iter().map(encoded).collect()
}

impl PartitionBound {
    /// Whether this is a range whose lower bound is not below its upper bound.
    pub fn is_empty_range(&self) -> bool {
        matches!(self, PartitionBound::Range { from, to } if position(from) >= position(to))
    }

    /// Sorts bounds as PostgreSQL does: by their least value, followed by a list of NULL alone and the default.
    fn rank(&self) -> (u8, Position, u32, u32) {
        match self {
            PartitionBound::Range { from, .. } => (0, position(from), 0, 0),
            PartitionBound::List(values) => match values.iter().flatten().map(|value| &value.key).min() {
                Some(least) => (0, vec![RangeEdge::Value(least.clone())], 0, 0),
                None => (1, Vec::new(), 0, 0),
            },
            PartitionBound::Hash { modulus, remainder } => (0, Vec::new(), *modulus, *remainder),
            PartitionBound::Default => (2, Vec::new(), 0, 0),
        }
    }
}

pub(super) fn bound_of(member: &Table) -> &PartitionBound {
    member.partition_of.as_ref().map_or(&PartitionBound::Default, |place| &place.bound)
}

impl PartitionDirectory {
    pub(super) fn new(parent: &Table, strategy: PartitionStrategy, mut members: Vec<Arc<Table>>) -> Self {
        members.sort_by_cached_key(|member| bound_of(member).rank());
        let (mut ranges, mut listed, mut default) = (Vec::new(), BTreeMap::new(), None);
        let mut remainders: BTreeMap<u32, BTreeMap<u32, usize>> = BTreeMap::new();
        for (number, member) in members.iter().enumerate() {
            match bound_of(member) {
                PartitionBound::Default => default = Some(number),
                PartitionBound::List(values) => {
                    listed
                        .extend(values.iter().map(|value| (value.as_ref().map(|it| it.key.clone()), number)));
                }
                PartitionBound::Range { from, to } => ranges.push((position(from), position(to))),
                PartitionBound::Hash { modulus, remainder } => {
                    remainders.entry(*modulus).or_default().insert(*remainder, number);
                }
            }
        }
        let (types, expressions) = (parent.partition_key_types(), OnceLock::new());
        PartitionDirectory { strategy, types, members, ranges, listed, remainders, default, expressions }
    }

    /// The partitions in the order of their bounds. The default partition is the last.
    pub fn members(&self) -> &[Arc<Table>] {
        &self.members
    }

    /// The default partition.
    pub fn default_partition(&self) -> Option<&Arc<Table>> {
        self.default.map(|number| &self.members[number])
    }

    /// The number of each row's partition, from one array for each key; `None` where a row belongs to none.
    pub fn route(&self, keys: &[ArrayRef]) -> Result<Vec<Option<usize>>> {
        let encoded = keys.iter().zip(&self.types).map(|(values, ty)| self.strategy.encode(values, ty));
        let mut columns = encoded.collect::<Result<Vec<_>>>()?;
        let rows = 0..columns.first().map_or(0, Vec::len);
        Ok(rows.map(|row| self.find(columns.iter_mut().map(|values| values[row].take()))).collect())
    }

    /// The partition of one row.
    pub(super) fn find(&self, mut key: impl Iterator<Item = Encoded>) -> Option<usize> {
        let found = match self.strategy {
            PartitionStrategy::List => self.listed.get(&key.next()?).copied(),
            PartitionStrategy::Range => {
                key.map(|value| value.map(RangeEdge::Value)).collect::<Option<Position>>().and_then(|row| {
                    let number = self.ranges.partition_point(|(_, to)| *to <= row);
                    self.ranges.get(number).filter(|(from, _)| *from <= row).map(|_| number)
                })
            }
            PartitionStrategy::Hash => {
                let hashes = key.filter_map(|hash| Some(u64::from_be_bytes(hash?.try_into().ok()?)));
                let hash = hashes.fold(0, hash::combine);
                let mut moduli = self.remainders.iter();
                moduli.find_map(|(modulus, found)| found.get(&((hash % u64::from(*modulus)) as u32)).copied())
            }
        };
        found.or(self.default)
    }

    /// An existing partition that overlaps a new bound. A second default partition overlaps the first.
    pub fn overlapping(&self, bound: &PartitionBound) -> Option<&Arc<Table>> {
        let number = match bound {
            PartitionBound::Default => self.default,
            PartitionBound::List(values) => values
                .iter()
                .find_map(|value| self.listed.get(&value.as_ref().map(|it| it.key.clone())))
                .copied(),
            PartitionBound::Range { from, to } => self.ranges_between(&position(from), &position(to)).next(),
            PartitionBound::Hash { modulus, remainder } => {
                let all =
                    self.remainders.iter().flat_map(|(other, found)| found.iter().map(move |it| (other, it)));
                let shared = all.filter(|(other, (theirs, _))| {
                    let divisor = *modulus.min(other);
                    remainder % divisor == *theirs % divisor
                });
                shared.min_by_key(|(_, (theirs, _))| **theirs).map(|(_, (_, number))| *number)
            }
        };
        number.map(|number| &self.members[number])
    }

    /// A partition, with its modulus, of which a new modulus is neither a factor nor a multiple.
    pub fn incompatible_modulus(&self, modulus: u32) -> Option<(u32, &Arc<Table>)> {
        let is_incompatible = |other: &u32| !modulus.max(*other).is_multiple_of(modulus.min(*other));
        let smaller =
            self.remainders.range(..modulus).next_back().filter(|(other, _)| is_incompatible(other));
        let larger = self.remainders.range(modulus..).next().filter(|(other, _)| is_incompatible(other));
        let smaller = smaller.and_then(|(other, found)| Some((*other, *found.values().next_back()?)));
        let larger = larger.and_then(|(other, found)| Some((*other, *found.values().next()?)));
        smaller.or(larger).map(|(other, number)| (other, &self.members[number]))
    }

    /// The range partitions that have a position from `low` up to, and not including, `high`.
    pub(super) fn ranges_between(&self, low: &Position, high: &Position) -> std::ops::Range<usize> {
        let first = self.ranges.partition_point(|(_, to)| to <= low);
        first..self.ranges.partition_point(|(from, _)| from < high).max(first)
    }
}
