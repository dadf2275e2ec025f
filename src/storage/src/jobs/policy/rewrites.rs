//! Chooses the segments that are rewritten because of their dead rows or their outdated form, and the smaller segments that such
//! a rewrite takes in.

use super::{Pace, Policy, SMALL_MERGE_ROWS, Wanted};
use crate::jobs::job::{Job, JobInput, JobKind};
use crate::jobs::merge::unknown_columns;
use crate::jobs::segment_size::Sizing;
use crate::snapshot::part::Part;
use crate::version::sealed::Sealed;
use quiver_base::SegmentId;

/// The key indexes that a shard builds in memory, for segments that are older than a key, may take this share of the memory
/// limit.
const UNFILED_KEYS_SHARE: usize = 64;
/// The bytes of a row in a key index.
const KEY_ENTRY_BYTES: usize = 12;

impl Policy<'_> {
    /// Rewrites a segment if many of its rows are dead for every reader, or if it [is outdated](Self::is_outdated).
    pub(super) fn rewrite(&self) -> Option<Job> {
        let waits = self.pace == Pace::Trickle && self.merges_many_rows();
        let rows_max = if waits { SMALL_MERGE_ROWS } else { u64::MAX };
        let may_run = |sealed: &&Sealed| {
            self.written_rows(sealed) <= rows_max
                && self.env.objects.has_room_for_merge(self.written_bytes(sealed))
        };
        let unfiled = self.version.segments.iter().map(|it| self.unfiled_keys(it) * it.meta().rows as usize);
        let needs_key_files =
            unfiled.sum::<usize>() * KEY_ENTRY_BYTES > self.env.memory.limit_bytes() / UNFILED_KEYS_SHARE;
        // Such a rewrite frees no disk space, so it leaves the reserve to the jobs that do.
        let outdated = |sealed: &Sealed| {
            self.is_outdated(sealed, needs_key_files)
                && self.env.objects.has_room_beside_reserve(self.written_bytes(sealed))
        };
        self.free_segments().filter(may_run).find_map(|sealed| {
            let mut inputs = vec![sealed.meta().id];
            if self.has_many_dead(sealed, self.reclaimable_rows(sealed)) {
                inputs.extend(self.taken_in(sealed, rows_max));
            } else if !outdated(sealed) {
                return None;
            }
            self.job(JobKind::Compact, JobInput::Segments(inputs))
        })
    }

    /// The smaller segments that the rewrite of a segment with a graph takes in. They usually hold the new versions of its dead
    /// rows, which then keep their nodes. A rewrite without them would repair the graph around those nodes, and a later merge
    /// would insert the same vectors again.
    ///
    /// The result may include busy segments. The rewrite then waits for their jobs, until half of the rows are dead.
    fn taken_in(&self, sealed: &Sealed, rows_max: u64) -> Vec<SegmentId> {
        let (meta, rows) = (sealed.meta(), self.written_rows(sealed));
        // A load may go on to replace the remaining rows, and each further rewrite would then copy the new ones too.
        if meta.graphs.is_empty() || matches!(self.pace, Pace::Load | Pace::Stream) {
            return Vec::new();
        }
        let may_wait = 2 * rows > u64::from(meta.rows);
        let unknown = |sealed: &Sealed| unknown_columns(self.layout, &Part::Segment(sealed.clone()));
        let own_unknown = unknown(sealed);
        let mut members: Vec<&Sealed> = self
            .unreserved_segments()
            .filter(|other| other.meta().id != meta.id && (may_wait || !self.is_busy(other)))
            .filter(|other| self.written_rows(other) <= rows && unknown(other) == own_unknown)
            .collect();
        members.sort_by_key(|other| self.written_rows(other));
        members.insert(0, sealed);
        // The smaller segments at most double the work, so that dead rows are not reclaimed much later.
        let segment_rows_max = Sizing::of(self.env).segment_rows_max(self.env, self.layout) as u64;
        let rows_max = rows_max.min(segment_rows_max).min(2 * rows);
        let wanted = Wanted { rows_min: 0, rows_max, ratio: Some(1.0), count: 1 };
        self.similar(&members, &wanted).into_iter().skip(1).collect()
    }

    /// Whether a segment is not grouped by the table's partition key, or needs memory for each row that a new one would not need.
    fn is_outdated(&self, sealed: &Sealed, needs_key_files: bool) -> bool {
        let meta = sealed.meta();
        self.layout.partition_key.is_some_and(|key| meta.grouped_by != Some(key))
            || meta.row_ids.lists_positions() && !self.env.has_mixed_releases()
            || needs_key_files && self.unfiled_keys(sealed) > 0
    }

    /// The number of keys for which a segment has no file.
    fn unfiled_keys(&self, sealed: &Sealed) -> usize {
        self.layout.keys.iter().filter(|key| sealed.meta().key_file(key).is_none()).count()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use crate::jobs::job::JobInput;
    use crate::testing::{Row, VECTOR, layout, rows};
    use crate::*;
    use quiver_base::{IndexId, MemoryBudget, RowId, SegmentId, ShardId, Timestamp};
    use quiver_index::{HnswParams, Metric, VectorIndexKind};
    use std::ops::Range;
    use std::sync::Arc;
    use std::time::Duration;

    /// A shard into which rows trickle. It begins with the rows 0 to 1,999 in one segment that has a graph.
    struct Table {
        shard: Arc<Shard>,
        layout: TableLayout,
        now: Timestamp,
        _dir: tempfile::TempDir,
    }

    impl Table {
        fn new() -> Table {
            let dir = tempfile::tempdir().unwrap();
            let objects = Objects::local(dir.path(), Arc::new(objects::RealFs)).unwrap();
            let options = StorageOptions {
                index_rows_min: 100,
                settle_after: Duration::from_secs(3600),
                trickle_bytes_per_second: usize::MAX,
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
            let mut table = Table { shard, layout, now: Timestamp(0), _dir: dir };
            table.write(0..2_000, 0..0);
            table.drain(Table::awaited);
            table
        }

        /// Commits and flushes the versions with the numbers in `inserts`. Numbers that differ by 10,000 have equal values.
        fn write(&mut self, inserts: Range<u64>, deletes: Range<u64>) {
            let version = |at: u64| Row { id: at + 1, ..Row::new(at % 10_000, (at % 10_000) as i64) };
            let inserts = vec![rows(&inserts.map(version).collect::<Vec<_>>())];
            let deletes = deletes.map(|at| RowId(at + 1)).collect();
            self.now = Timestamp(self.now.0 + 1);
            self.shard.commit(self.now, ShardWrite { inserts, deletes }, None);
            self.run(&self.shard.flush_job().unwrap());
        }

        fn awaited(&self) -> Option<Job> {
            self.shard.pending_work_now(&self.layout, &[], self.now)
        }

        fn trickling(&self) -> Option<Job> {
            self.shard.pending_work(&self.layout, &[], &[], self.now)
        }

        /// Runs a job, and returns the number of rows that it has written.
        fn run(&self, job: &Job) -> u32 {
            let publish = self.shard.run_job(job, &self.layout, self.now, &JobControl::default()).unwrap();
            assert_eq!(self.shard.publish(&publish), PublishOutcome::Done);
            publish.added().iter().map(|meta| meta.rows).sum()
        }

        /// Runs jobs until there are no more, and returns the number of rows that they have written.
        fn drain(&self, next: fn(&Table) -> Option<Job>) -> u32 {
            std::iter::from_fn(|| next(self)).map(|job| self.run(&job)).sum()
        }

        fn segment_with(&self, rows: u32) -> SegmentId {
            let version = self.shard.version();
            let found = version.segments.iter().find(|it| it.meta().rows == rows);
            found.unwrap().meta().id
        }
    }

    #[test]
    fn a_rewrite_takes_in_the_new_versions_of_its_rows() {
        let mut table = Table::new();
        table.write(10_000..10_200, 0..500);
        let inputs = [2_000, 200].map(|rows| table.segment_with(rows));
        assert_eq!(table.awaited().unwrap().input, JobInput::Segments(inputs.to_vec()));
        assert_eq!(table.drain(Table::awaited), 1_700, "each row is written once");
        assert!(table.shard.is_indexed(&table.layout, IndexId(7)));
        assert_eq!((table.shard.stats().segments, table.shard.stats().live_rows), (1, 1_700));
    }

    #[test]
    fn a_rewrite_waits_for_a_busy_smaller_segment_until_half_of_its_rows_are_dead() {
        for (dead, waits) in [(500, true), (1_100, false)] {
            let mut table = Table::new();
            table.write(10_000..10_200, 0..dead);
            let only = |rows| JobInput::Segments(vec![table.segment_with(rows)]);
            let build = Job { kind: JobKind::BuildIndex, shard: ShardId(1), input: only(200) };
            let job = table.shard.pending_work_now(&table.layout, &[build], table.now);
            assert_eq!(job.map(|job| job.input), (!waits).then(|| only(2_000)));
        }
    }

    #[test]
    fn the_flushes_of_a_few_hot_rows_rewrite_no_other_rows() {
        let mut table = Table::new();
        for old in [0, 10_000, 20_000] {
            table.write(old + 10_000..old + 10_005, old..old + 5);
            assert_eq!(table.drain(Table::trickling), 0);
            assert_eq!((table.shard.stats().segments, table.shard.stats().live_rows), (2, 2_000));
        }
    }
}
