//! The row ids of a segment whose rows are grouped by a partition key, and are therefore not in the order of their ids.
//!
//! This form is held in memory while a segment is written. Afterwards it is kept only if the manifest uses the format that
//! earlier releases need.
//!
//! The positions divide into runs of ascending ids, at most one for each key. The stored form lists the run of each id, in
//! ascending order of the ids. That takes about one byte a row for a few hundred keys, and next to nothing if each key was loaded
//! in one piece.

use super::RowIds;
use quiver_base::{Error, Result, RowId};

/// The number of bytes in a run's number. Each byte is stored in a plane of its own, because the upper bytes are mostly zero.
const PLANES: usize = size_of::<u32>();

/// Distinct row ids in any order.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::segment) struct Permuted {
    /// The ids in ascending order.
    pub(super) sorted: RowIds,
    /// The position of each id in `sorted`.
    pub(in crate::segment) positions: Vec<u32>,
    /// The id at each position.
    pub(in crate::segment) ids: Vec<RowId>,
    /// The stored form. It is kept because every checkpoint writes it again.
    pub(super) runs: Vec<u8>,
}

impl Permuted {
    /// Builds the permutation from the id at each position.
    pub(in crate::segment) fn new(ids: Vec<RowId>) -> Result<Permuted> {
        let mut positions: Vec<u32> = (0..).take(ids.len()).collect();
        positions.sort_by_key(|position| ids[*position as usize]);
        let sorted = RowIds::from_ascending(positions.iter().map(|position| ids[*position as usize]));
        let sorted = sorted.ok_or_else(|| Error::internal("row ids of a segment are not distinct"))?;
        let mut run = 0u32;
        let next_run = |at: usize| {
            run += u32::from(at > 0 && ids[at] < ids[at - 1]);
            run
        };
        let run_at: Vec<u32> = (0..ids.len()).map(next_run).collect();
        let mut planes = Vec::with_capacity(PLANES * ids.len());
        for plane in 0..PLANES {
            planes.extend(positions.iter().map(|position| run_at[*position as usize].to_le_bytes()[plane]));
        }
        let runs =
            zstd::bulk::compress(&planes, 1).map_err(|cause| Error::io("compressing row ids", cause))?;
        Ok(Permuted { sorted, positions, ids, runs })
    }

    /// Reads the stored form. Returns `None` if it does not fit the ids.
    pub(super) fn decode(sorted: RowIds, runs: Vec<u8>) -> Option<Permuted> {
        let rows = sorted.len() as usize;
        let planes =
            zstd::bulk::decompress(&runs, PLANES * rows).ok().filter(|it| it.len() == PLANES * rows)?;
        let run_of =
            |rank: usize| u32::from_le_bytes(std::array::from_fn(|plane| planes[plane * rows + rank]));
        // `next` first holds the length of each run, and then the position of the run's next row.
        let mut next = vec![0u32; rows];
        for rank in 0..rows {
            *next.get_mut(run_of(rank) as usize)? += 1;
        }
        let mut start = 0;
        for slot in &mut next {
            start += std::mem::replace(slot, start);
        }
        let (mut positions, mut ids) = (Vec::with_capacity(rows), vec![RowId(0); rows]);
        for (rank, id) in sorted.iter().enumerate() {
            let position = &mut next[run_of(rank) as usize];
            positions.push(*position);
            ids[*position as usize] = id;
            *position += 1;
        }
        Some(Permuted { sorted, positions, ids, runs })
    }
}
