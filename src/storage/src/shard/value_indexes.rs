//! Finds the segments that lack the files of a btree, hash, gin or BM25 index, for a statement that waits for that index.

use super::Shard;
use crate::TableLayout;
use crate::jobs::job::{Job, JobInput, JobKind};
use crate::jobs::run::{wanted_lookups, wanted_orders, wanted_texts};
use crate::jobs::segment_size::needs_split;
use crate::version::sealed::Sealed;
use quiver_base::IndexId;

impl Shard {
    /// One job for each segment that lacks a file of this index of values. The list is empty once the index is built.
    pub fn value_index_jobs(&self, layout: &TableLayout, index: IndexId) -> Vec<Job> {
        let lacks_file = |sealed: &&Sealed| {
            wanted_lookups(&self.env, layout, sealed).iter().any(|(lookup, _)| lookup.id == index)
                || wanted_orders(&self.env, layout, sealed).iter().any(|order| order.id == index)
                || wanted_texts(layout, &sealed.segment).iter().any(|text| text.id == index)
        };
        let splits = |sealed: &Sealed| {
            needs_split(&self.env, layout, sealed)
                && self.env.objects.has_room_for_merge(sealed.meta().object_bytes())
        };
        let job = |sealed: &Sealed| Job {
            kind: if splits(sealed) { JobKind::Compact } else { JobKind::BuildIndex },
            shard: self.id,
            input: JobInput::Segments(vec![sealed.meta().id]),
        };
        self.version().segments.iter().filter(lacks_file).map(job).collect()
    }

    /// The first of [`Shard::value_index_jobs`] whose segment none of the running jobs works on.
    pub fn next_value_index_job(&self, layout: &TableLayout, index: IndexId, running: &[Job]) -> Option<Job> {
        let mut jobs = self.value_index_jobs(layout, index).into_iter();
        jobs.find(|job| !running.iter().any(|other| other.conflicts(job)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use crate::testing::{Row, layout, rows};
    use crate::*;
    use arrow::datatypes::DataType;
    use quiver_base::{IndexId, MemoryBudget, ShardId, Timestamp};
    use std::sync::Arc;

    #[test]
    fn a_segment_that_is_too_large_for_a_gin_index_is_split() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(objects::RealFs)).unwrap();
        let env = StorageEnv::new(objects, MemoryBudget::new(64 << 20), StorageOptions::default());
        let (shard, mut layout) = (Shard::new(ShardId(1), env), layout());
        let run = |job: Job, layout: &TableLayout| {
            let publish = shard.run_job(&job, layout, Timestamp(1), &JobControl::default()).unwrap();
            assert_eq!(shard.publish(&publish), PublishOutcome::Done);
            (shard.stats().segments, shard.stats().live_rows)
        };
        let all: Vec<Row> = (1..=21_000).map(|id| Row::new(id, id as i64)).collect();
        shard.commit(Timestamp(1), ShardWrite { inserts: vec![rows(&all)], deletes: Vec::new() }, None);
        assert_eq!(run(shard.flush_job().unwrap(), &layout), (1, 21_000));
        let column = layout.columns.iter().find(|it| *it.field.data_type() == DataType::Utf8).unwrap().id;
        for (id, kind, segments) in
            [(IndexId(70), LookupKind::Values, 1), (IndexId(71), LookupKind::Trigrams, 2)]
        {
            layout.lookups.push(LookupDef { id, column, kind });
            assert_eq!(
                run(shard.next_value_index_job(&layout, id, &[]).unwrap(), &layout),
                (segments, 21_000)
            );
            assert!(shard.value_index_jobs(&layout, id).is_empty());
        }
    }
}
