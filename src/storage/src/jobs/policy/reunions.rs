//! Chooses the merges that bring updated rows back into the graph of the segment that they have left. See
//! [`crate::jobs::lineage`].

use super::{Pace, Policy};
use crate::jobs::lineage::Lineage;
use crate::jobs::run::wanted_graphs;
use crate::jobs::segment_size::{SEGMENT_BYTES_MAX, Sizing, lists_build_bytes};
use crate::version::sealed::Sealed;
use quiver_base::SegmentId;

/// A merge waits up to this many times `settle_after` for the readers of the old versions to finish, because it would otherwise
/// have to copy those versions.
const READERS_PATIENCE: u32 = 3;

/// A planned merge of a segment that has a graph with the unindexed segments that hold new versions of many of its rows.
#[derive(Debug)]
pub(crate) struct Reunion {
    pub(super) segments: Vec<SegmentId>,
    /// Whether the merge may start. No other job takes the segments until then.
    pub(super) is_ready: bool,
}

impl Policy<'_> {
    /// Finds all such merges, and removes the entries of the lineage that can no longer lead to one.
    pub(crate) fn find_reunions(&self, lineage: &mut Lineage) -> Vec<Reunion> {
        if lineage.is_empty() {
            return Vec::new();
        }
        let lacks_graphs = |sealed: &Sealed| !wanted_graphs(self.env, self.layout, sealed).is_empty();
        let version = self.version;
        if version.staged.is_empty()
            && version.memtable.rows() < self.env.options.index_rows_min
            && !version.segments.iter().any(lacks_graphs)
        {
            lineage.forget_through(version.max_row_id);
            return Vec::new();
        }
        let is_parent = |sealed: &&Sealed| {
            let dead = sealed.meta().rows - sealed.live_rows();
            f64::from(dead) > f64::from(sealed.meta().rows) * self.env.options.dead_share_max
                && self.layout.vector_indexes.iter().any(|index| {
                    sealed.meta().graph(index.id).is_some_and(|graph| graph.path.ends_with(".hnsw"))
                })
        };
        let parents: Vec<&Sealed> = self.free_segments().filter(is_parent).collect();
        let mut children: Vec<Vec<&Sealed>> = vec![Vec::new(); parents.len()];
        for child in self.free_segments().filter(|it| it.meta().graphs.is_empty() && lacks_graphs(it)) {
            if let Some(parent) = lineage.parent_of(child, &parents) {
                children[parent].push(child);
            }
        }
        let families = parents.into_iter().zip(children).filter(|(_, children)| !children.is_empty());
        families.filter_map(|(parent, children)| self.reunion(parent, &children, lineage)).collect()
    }

    fn reunion(&self, parent: &Sealed, children: &[&Sealed], lineage: &mut Lineage) -> Option<Reunion> {
        let (objects, is_settled) =
            (&self.env.objects, self.reclaimable_rows(parent) == parent.deletes.len());
        // A merge that has to keep the old versions frees nothing, so it leaves the reserve of the disk alone.
        let has_room = |bytes| {
            if is_settled {
                objects.has_room_for_merge(bytes)
            } else {
                objects.has_room_beside_reserve(bytes)
            }
        };
        let is_ready = is_settled
            || self.pace == Pace::Awaited
            || lineage.waited(parent.meta().id) >= self.env.options.settle_after * READERS_PATIENCE;
        let (mut rows, mut bytes) = (self.written_rows(parent), self.written_bytes(parent));
        let (sizing, mut build_bytes) = (Sizing::of(self.env), lists_build_bytes(self.layout, parent, rows));
        let fits = |child: &&&Sealed| {
            build_bytes += lists_build_bytes(self.layout, child, self.written_rows(child));
            (rows, bytes) = (rows + self.written_rows(child), bytes + self.written_bytes(child));
            !is_ready
                || rows <= sizing.segment_rows_max(self.env, self.layout) as u64
                    && build_bytes <= sizing.build_bytes_max()
                    && bytes <= SEGMENT_BYTES_MAX
                    && has_room(bytes)
        };
        let members = std::iter::once(&parent).chain(children.iter().take_while(fits));
        let segments: Vec<SegmentId> = members.map(|sealed| sealed.meta().id).collect();
        (segments.len() > 1).then_some(Reunion { segments, is_ready })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use crate::jobs::job::JobInput;
    use crate::testing::{Row, VECTOR, layout, rows};
    use crate::*;
    use quiver_base::{IndexId, MemoryBudget, RowId, ShardId, Timestamp};
    use quiver_index::{HnswParams, Metric, VectorIndexKind};
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn updated_rows_are_merged_with_the_segments_that_they_have_left() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(objects::RealFs)).unwrap();
        let settle_after = Duration::from_secs(3600);
        let options = StorageOptions {
            index_rows_min: 100,
            segment_rows_max: 1_024,
            settle_after,
            ..Default::default()
        };
        let shard = Shard::new(ShardId(1), StorageEnv::new(objects, MemoryBudget::unlimited(), options));
        let index = VectorIndexDef {
            id: IndexId(7),
            of: Indexed::Column { column: VECTOR, rows: None },
            metric: Metric::L2,
            kind: VectorIndexKind::Hnsw(HnswParams::default()),
        };
        let layout = TableLayout { vector_indexes: vec![index], ..layout() };
        let run = |job: Job, ts| {
            let publish = shard.run_job(&job, &layout, Timestamp(ts), &JobControl::default()).unwrap();
            assert_eq!(shard.publish(&publish), PublishOutcome::Done);
        };
        let old: Vec<Row> = (1..=2_048).map(|id| Row::new(id, id as i64)).collect();
        shard.commit(Timestamp(1), ShardWrite { inserts: vec![rows(&old)], deletes: Vec::new() }, None);
        run(shard.flush_job().unwrap(), 1);
        while let Some(job) = shard.pending_work_now(&layout, &[], Timestamp(1)) {
            run(job, 1);
        }
        // A parallel scan returns the batches of both segments in turn.
        let scanned = [0, 4, 1, 5, 2, 6, 3, 7].map(|batch| &old[256 * batch..][..256]).concat();
        let mut ids = 2_049..;
        for (ts, piece) in (2..).zip(scanned.chunks(1_024)) {
            let new: Vec<Row> =
                piece.iter().zip(&mut ids).map(|(row, id)| Row { id, ..row.clone() }).collect();
            let replaced = piece.iter().zip(&new).map(|(old, new)| (RowId(old.id), RowId(new.id)));
            shard.note_replacements(&replaced.collect::<Vec<_>>());
            let deletes = piece.iter().map(|row| RowId(row.id)).collect();
            shard.commit(Timestamp(ts), ShardWrite { inserts: vec![rows(&new)], deletes }, None);
            run(shard.flush_job().unwrap(), 1);
        }
        assert_eq!(shard.pending_work(&layout, &[], &[], Timestamp(1)), None, "a reader needs the old rows");
        let version = shard.version();
        let segment_of =
            |row| version.segments.iter().find(|it| it.slot(RowId(row)).is_some()).unwrap().meta().id;
        for family in [[1, 2_049, 3_073], [1_025, 2_305, 3_329]] {
            let job = shard.pending_work(&layout, &[], &[], Timestamp(5)).unwrap();
            assert_eq!(job.input, JobInput::Segments(family.map(segment_of).to_vec()));
            run(job, 5);
        }
        assert!(shard.is_indexed(&layout, IndexId(7)));
        assert_eq!((shard.stats().segments, shard.stats().live_rows), (2, 2_048));
    }
}
