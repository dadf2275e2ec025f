//! The row ids of a segment, by position. Position and id are found from each other; a run without gaps costs two numbers.

mod permuted;

use crate::Blob;
use permuted::Permuted;
use quiver_base::RowId;
use roaring::RoaringTreemap;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::ops::Range;
use std::sync::Arc;

/// Distinct row ids. They ascend, unless the segment is grouped by a partition key.
#[derive(Clone, Debug, PartialEq)]
pub struct RowIds(Form);

#[derive(Clone, Debug, PartialEq)]
enum Form {
    Run { first: u64, rows: u32 },
    Set(RoaringTreemap),
    Permuted(Arc<Permuted>),
}

impl Eq for RowIds {}

impl RowIds {
    /// From ids in ascending order; `None` if they are not, or too many.
    pub fn from_ascending(ids: impl IntoIterator<Item = RowId>) -> Option<RowIds> {
        let mut builder = RowIdsBuilder::default();
        ids.into_iter().all(|id| builder.push(id)).then(|| builder.finish()).flatten()
    }

    /// From the id at each position, in any order.
    pub(super) fn from_positions(ids: Vec<RowId>) -> quiver_base::Result<RowIds> {
        match RowIds::from_ascending(ids.iter().copied()) {
            Some(ascending) => Ok(ascending),
            None => Ok(RowIds(Form::Permuted(Arc::new(Permuted::new(ids)?)))),
        }
    }

    /// Whether the position of a row is the rank of its id.
    pub(super) fn is_ascending(&self) -> bool {
        !matches!(self.0, Form::Permuted(_))
    }

    fn sorted(&self) -> &RowIds {
        match &self.0 {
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

    /// How many.
    pub fn len(&self) -> u32 {
        match &self.0 {
            Form::Run { rows, .. } => *rows,
            Form::Set(set) => set.len() as u32,
            Form::Permuted(permuted) => permuted.ids.len() as u32,
        }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The smallest.
    pub fn first(&self) -> Option<RowId> {
        self.sorted().row_id(0)
    }

    /// The largest.
    pub fn last(&self) -> Option<RowId> {
        self.sorted().row_id(self.len().checked_sub(1)?)
    }

    /// Where a row is.
    pub fn position(&self, id: RowId) -> Option<u32> {
        match &self.0 {
            Form::Run { first, rows } => {
                id.0.checked_sub(*first).filter(|at| *at < u64::from(*rows)).map(|at| at as u32)
            }
            Form::Set(set) => set.contains(id.0).then(|| set.rank(id.0) as u32 - 1),
            Form::Permuted(permuted) => {
                permuted.sorted.position(id).map(|rank| permuted.positions[rank as usize])
            }
        }
    }

    /// The row at a position.
    pub fn row_id(&self, position: u32) -> Option<RowId> {
        match &self.0 {
            Form::Run { first, rows } => (position < *rows).then(|| RowId(first + u64::from(position))),
            Form::Set(set) => set.select(u64::from(position)).map(RowId),
            Form::Permuted(permuted) => permuted.ids.get(position as usize).copied(),
        }
    }

    /// The ids at a range of positions, cut to those that there are.
    pub fn slice(&self, positions: Range<u32>) -> Vec<RowId> {
        match &self.0 {
            Form::Run { first, rows } => {
                positions.take_while(|at| at < rows).map(|at| RowId(first + u64::from(at))).collect()
            }
            Form::Set(set) => {
                let Some(start) = set.select(u64::from(positions.start)) else { return Vec::new() };
                let mut ids = set.iter();
                ids.advance_to(start);
                ids.take(positions.len()).map(RowId).collect()
            }
            Form::Permuted(permuted) => {
                let end = permuted.ids.len().min(positions.end as usize);
                permuted.ids.get(positions.start as usize..end).unwrap_or_default().to_vec()
            }
        }
    }

    /// All of them, by position.
    pub fn iter(&self) -> Box<dyn Iterator<Item = RowId> + Send + '_> {
        match &self.0 {
            Form::Run { first, rows } => Box::new((*first..*first + u64::from(*rows)).map(RowId)),
            Form::Set(set) => Box::new(set.iter().map(RowId)),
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
    /// Adds an id; false if it is not above all before it.
    pub(super) fn push(&mut self, id: RowId) -> bool {
        // The treemap compares an id only with those that share its upper 32 bits.
        let ascends = self.last < Some(id) && self.ids.try_push(id.0).is_ok();
        self.last = self.last.max(Some(id));
        ascends
    }

    /// `None` if there are more than a segment can hold.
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
                prop_assert_eq!(row_ids.position(*id), Some(at as u32));
                prop_assert_eq!(row_ids.row_id(at as u32), Some(*id));
                prop_assert_eq!(row_ids.slice(at as u32..u32::MAX), list[at..].to_vec());
                prop_assert_eq!(row_ids.slice(0..at as u32), list[..at].to_vec());
                if !ids.contains(&(id.0 + 1)) {
                    prop_assert_eq!(row_ids.position(RowId(id.0 + 1)), None);
                }
            }
            prop_assert_eq!(row_ids.row_id(list.len() as u32), None);
            let bytes = rmp_serde::to_vec(&row_ids).unwrap();
            prop_assert_eq!(rmp_serde::from_slice::<RowIds>(&bytes).unwrap(), row_ids);
        }

        #[test]
        fn ids_in_any_order_survive_their_stored_form(
            list in proptest::collection::btree_set(prop_oneof![0u64..900, 0u64..1 << 40], 0..700)
                .prop_map(|ids| ids.into_iter().map(RowId).collect::<Vec<_>>())
                .prop_shuffle(),
        ) {
            let written = RowIds::from_positions(list.clone()).unwrap();
            let read: RowIds = rmp_serde::from_slice(&rmp_serde::to_vec(&written).unwrap()).unwrap();
            prop_assert_eq!(&read, &written);
            prop_assert_eq!(read.slice(0..u32::MAX), list.clone());
            prop_assert_eq!(read.first(), list.iter().min().copied());
            for (at, id) in (0..).zip(&list) {
                prop_assert_eq!((read.position(*id), read.row_id(at)), (Some(at), Some(*id)));
            }
            prop_assert_eq!(read.position(RowId(1 << 41)), None);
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
