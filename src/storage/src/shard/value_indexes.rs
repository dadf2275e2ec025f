//! Finds the segments that lack the files of a btree, hash, gin or BM25 index, for a statement that waits for that index.

use super::Shard;
use crate::TableLayout;
use crate::jobs::job::{Job, JobInput, JobKind};
use crate::jobs::run::{wanted_lookups, wanted_orders, wanted_texts};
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
        let job = |sealed: &Sealed| Job {
            kind: JobKind::BuildIndex,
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
