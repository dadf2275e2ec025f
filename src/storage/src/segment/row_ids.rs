//! The row ids of a segment, as stored in its manifest entry. A run of ids without gaps takes only two numbers.

mod columns;
mod permuted;

pub(super) use permuted::Permuted;

use crate::Blob;
use quiver_base::RowId;
use roaring::RoaringTreemap;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::ops::Range;
use std::sync::Arc;

/// Distinct row ids, each in a *slot* that is found without I/O. The slot is the row's position, except in a segment that is
/// grouped by a partition key. There it is the rank of the id, and only the [`Segment`](crate::Segment) can tell the position.
#[derive(Clone, Debug, PartialEq)]
pub struct RowIds(Form);

#[derive(Clone, Debug, PartialEq)]
enum Form {
    Run {
        first: u64,
        rows: u32,
    },
    Set(RoaringTreemap),
    /// The ids of a grouped segment in ascending order.
    Ranked(Box<RowIds>),
    /// The form of a grouped segment that earlier releases can read. Its slots are positions.
    Permuted(Arc<Permuted>),
}

impl Eq for RowIds {}

impl RowIds {
    /// Builds the set from ids in ascending order. Returns `None` if they do not strictly ascend, or if there are too many.
    pub fn from_ascending(ids: impl IntoIterator<Item = RowId>) -> Option<RowIds> {
        let mut builder = RowIdsBuilder::default();
        ids.into_iter().all(|id| builder.push(id)).then(|| builder.finish()).flatten()
    }

    /// Converts ids that do not ascend into the form in which the manifest stores them.
    pub(super) fn of_grouped(order: Permuted, for_earlier_releases: bool) -> RowIds {
        match for_earlier_releases {
            true => RowIds(Form::Permuted(Arc::new(order))),
            false => RowIds(Form::Ranked(Box::new(order.sorted))),
        }
    }

    /// Whether the position of a row is the rank of its id.
    pub(super) fn is_ascending(&self) -> bool {
        matches!(self.0, Form::Run { .. } | Form::Set(_))
    }

    /// Whether the slot of each row is its position.
    pub(super) fn slots_are_positions(&self) -> bool {
        !matches!(self.0, Form::Ranked(_))
    }

    /// Whether this holds the position of each row in memory.
    pub(crate) fn lists_positions(&self) -> bool {
        matches!(self.0, Form::Permuted(_))
    }

    fn sorted(&self) -> &RowIds {
        match &self.0 {
            Form::Ranked(sorted) => sorted,
            Form::Permuted(permuted) => &permuted.sorted,
            Form::Run { .. } | Form::Set(_) => self,
        }
    }

    fn from_set(mut set: RoaringTreemap) -> Option<RowIds> {
        let rows = u32::try_from(set.len()).ok()?;
        let (Some(first), Some(last)) = (set.min(), set.max()) else {
            return Some(RowIds(Form::Run { first: 0, rows: 0 }));
        };
        if last - first == u64::from(rows) - 1 {
            return Some(RowIds(Form::Run { first, rows }));
        }
        set.optimize();
        Some(RowIds(Form::Set(set)))
    }

    /// The number of ids.
    pub fn len(&self) -> u32 {
        match &self.0 {
            Form::Run { rows, .. } => *rows,
            Form::Set(set) => set.len() as u32,
            Form::Ranked(sorted) => sorted.len(),
            Form::Permuted(permuted) => permuted.ids.len() as u32,
        }
    }

    /// Whether there are no ids.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The smallest id.
    pub fn first(&self) -> Option<RowId> {
        self.sorted().id_in(0)
    }

    /// The largest id.
    pub fn last(&self) -> Option<RowId> {
        self.sorted().id_in(self.len().checked_sub(1)?)
    }

    /// The slot of a row.
    pub(crate) fn slot(&self, id: RowId) -> Option<u32> {
        match &self.0 {
            Form::Run { first, rows } => {
                id.0.checked_sub(*first).filter(|at| *at < u64::from(*rows)).map(|at| at as u32)
            }
            Form::Set(set) => set.contains(id.0).then(|| set.rank(id.0) as u32 - 1),
            Form::Ranked(sorted) => sorted.slot(id),
            Form::Permuted(permuted) => {
                permuted.sorted.slot(id).map(|rank| permuted.positions[rank as usize])
            }
        }
    }

    /// The id of the row in a slot.
    pub(crate) fn id_in(&self, slot: u32) -> Option<RowId> {
        match &self.0 {
            Form::Run { first, rows } => (slot < *rows).then(|| RowId(first + u64::from(slot))),
            Form::Set(set) => set.select(u64::from(slot)).map(RowId),
            Form::Ranked(sorted) => sorted.id_in(slot),
            Form::Permuted(permuted) => permuted.ids.get(slot as usize).copied(),
        }
    }

    /// The ids in a range of slots. Slots past the end are ignored.
    fn slice(&self, slots: Range<u32>) -> Vec<RowId> {
        match &self.0 {
            Form::Run { first, rows } => {
                slots.take_while(|at| at < rows).map(|at| RowId(first + u64::from(at))).collect()
            }
            Form::Set(set) => {
                let Some(start) = set.select(u64::from(slots.start)) else { return Vec::new() };
                let mut ids = set.iter();
                ids.advance_to(start);
                ids.take(slots.len()).map(RowId).collect()
            }
            Form::Ranked(sorted) => sorted.slice(slots),
            Form::Permuted(permuted) => {
                let end = permuted.ids.len().min(slots.end as usize);
                permuted.ids.get(slots.start as usize..end).unwrap_or_default().to_vec()
            }
        }
    }

    /// Iterates over all ids in the order of their slots.
    pub(super) fn iter(&self) -> Box<dyn Iterator<Item = RowId> + Send + '_> {
        match &self.0 {
            Form::Run { first, rows } => Box::new((*first..*first + u64::from(*rows)).map(RowId)),
            Form::Set(set) => Box::new(set.iter().map(RowId)),
            Form::Ranked(sorted) => sorted.iter(),
            Form::Permuted(permuted) => Box::new(permuted.ids.iter().copied()),
        }
    }
}

/// Collects ids in ascending order.
#[derive(Debug, Default)]
pub(super) struct RowIdsBuilder {
    ids: RoaringTreemap,
    last: Option<RowId>,
}

impl RowIdsBuilder {
    /// Adds an id. Returns false if it is not greater than all earlier ids.
    pub(super) fn push(&mut self, id: RowId) -> bool {
        // `try_push` would scan a bitmap for its highest id each time.
        let ascends = self.last < Some(id) && self.ids.insert(id.0);
        self.last = self.last.max(Some(id));
        ascends
    }

    /// Returns `None` if there are more ids than a segment can hold.
    pub(super) fn finish(self) -> Option<RowIds> {
        RowIds::from_set(self.ids)
    }
}

#[derive(Serialize, Deserialize)]
enum Stored {
    Run(u64, u32),
    /// Roaring's portable 64-bit format.
    Set(Vec<u8>),
    /// The ids in ascending order, and the run of each. Releases that assume ascending ids refuse this variant.
    Permuted(Box<RowIds>, Blob),
    /// The ids in ascending order. The Parquet object has their positions. Versions before 0.3.0 refuse this variant.
    Ranked(Box<RowIds>),
}

impl Serialize for RowIds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = match &self.0 {
            Form::Run { first, rows } => Stored::Run(*first, *rows),
            Form::Set(set) => {
                let mut bytes = Vec::with_capacity(set.serialized_size());
                set.serialize_into(&mut bytes).map_err(serde::ser::Error::custom)?;
                Stored::Set(bytes)
            }
            Form::Ranked(sorted) => Stored::Ranked(sorted.clone()),
            Form::Permuted(permuted) => {
                Stored::Permuted(Box::new(permuted.sorted.clone()), Blob(permuted.runs.clone()))
            }
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RowIds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Stored::deserialize(deserializer)? {
            Stored::Run(first, rows) if first.checked_add(u64::from(rows)).is_some() => {
                Ok(RowIds(Form::Run { first, rows }))
            }
            Stored::Run(..) => Err(D::Error::custom("row ids run past the last one")),
            Stored::Set(bytes) => {
                let set = RoaringTreemap::deserialize_from(&bytes[..]).map_err(D::Error::custom)?;
                RowIds::from_set(set).ok_or_else(|| D::Error::custom("too many row ids"))
            }
            Stored::Ranked(sorted) if sorted.is_ascending() => Ok(RowIds(Form::Ranked(sorted))),
            Stored::Ranked(_) => Err(D::Error::custom("ranked row ids do not ascend")),
            Stored::Permuted(sorted, runs) => {
                let permuted = sorted.is_ascending().then(|| Permuted::decode(*sorted, runs.0)).flatten();
                let permuted =
                    permuted.ok_or_else(|| D::Error::custom("the order of row ids cannot be read"))?;
                Ok(RowIds(Form::Permuted(Arc::new(permuted))))
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn positions_and_ids_find_each_other(
            ids in proptest::collection::btree_set(prop_oneof![0u64..50, 0u64..1 << 40], 0..80),
            gaps in any::<bool>(),
        ) {
            let ids: BTreeSet<u64> = if gaps { ids } else { (7..7 + ids.len() as u64).collect() };
            let row_ids = RowIds::from_ascending(ids.iter().copied().map(RowId)).unwrap();
            let list: Vec<_> = ids.iter().copied().map(RowId).collect();
            prop_assert_eq!(row_ids.iter().collect::<Vec<_>>(), list.clone());
            prop_assert_eq!(row_ids.first(), list.first().copied());
            prop_assert_eq!(row_ids.last(), list.last().copied());
            for (at, id) in list.iter().enumerate() {
                prop_assert_eq!(row_ids.slot(*id), Some(at as u32));
                prop_assert_eq!(row_ids.id_in(at as u32), Some(*id));
                prop_assert_eq!(row_ids.slice(at as u32..u32::MAX), list[at..].to_vec());
                prop_assert_eq!(row_ids.slice(0..at as u32), list[..at].to_vec());
                if !ids.contains(&(id.0 + 1)) {
                    prop_assert_eq!(row_ids.slot(RowId(id.0 + 1)), None);
                }
            }
            prop_assert_eq!(row_ids.id_in(list.len() as u32), None);
            let bytes = rmp_serde::to_vec(&row_ids).unwrap();
            prop_assert_eq!(rmp_serde::from_slice::<RowIds>(&bytes).unwrap(), row_ids);
        }

        #[test]
        fn ids_in_any_order_survive_their_stored_form(
            list in proptest::collection::btree_set(prop_oneof![0u64..900, 0u64..1 << 40], 0..700)
                .prop_map(|ids| ids.into_iter().map(RowId).collect::<Vec<_>>())
                .prop_shuffle(),
        ) {
            let written = RowIds::of_grouped(Permuted::new(list.clone()).unwrap(), true);
            let read: RowIds = rmp_serde::from_slice(&rmp_serde::to_vec(&written).unwrap()).unwrap();
            prop_assert_eq!(&read, &written);
            prop_assert_eq!(read.slice(0..u32::MAX), list.clone());
            prop_assert_eq!(read.first(), list.iter().min().copied());
            for (at, id) in (0..).zip(&list) {
                prop_assert_eq!((read.slot(*id), read.id_in(at)), (Some(at), Some(*id)));
            }
            prop_assert_eq!(read.slot(RowId(1 << 41)), None);
            let ranked = RowIds::of_grouped(Permuted::new(list.clone()).unwrap(), false);
            prop_assert_eq!(&rmp_serde::from_slice::<RowIds>(&rmp_serde::to_vec(&ranked).unwrap()).unwrap(), &ranked);
            prop_assert!(ranked.iter().is_sorted() && ranked.len() as usize == list.len());
        }
    }

    #[test]
    fn ids_out_of_order_are_refused() {
        assert!(RowIds::from_ascending([RowId(2), RowId(1)]).is_none());
        assert!(RowIds::from_ascending([RowId(2), RowId(2)]).is_none());
        assert!(RowIds::from_ascending([RowId(1 << 32), RowId(0)]).is_none());
        assert!(RowIds::from_ascending([]).unwrap().is_empty());
    }
}
