//! Chooses the most useful background job to run next on a shard.

mod reunions;
mod rewrites;

use super::job::{Job, JobInput, JobKind};
use super::merge::unknown_columns;
use super::run::{
    outdated_graphs, undeclared, wanted_cold_lists, wanted_graphs, wanted_lookups, wanted_orders,
    wanted_texts,
};
use super::segment_size::{SEGMENT_BYTES_MAX, Sizing, lists_build_bytes};
use crate::snapshot::part::Part;
use crate::version::Version;
use crate::version::sealed::Sealed;
use crate::{StorageEnv, TableLayout};
use quiver_base::{ColumnId, SegmentId, ShardId, Timestamp};
use reunions::Reunion;
use std::collections::BTreeMap;

/// Segments are of similar size if none is larger than this many times all smaller ones together.
const SIZE_RATIO: f64 = 4.0;
/// The size ratio for a segment that is about to get its first graph. Merging it discards no graph, and saves every search a
/// traversal.
const UNINDEXED_SIZE_RATIO: f64 = 24.0;
/// The size ratio while rows trickle in. It is lower, so that a segment is not rewritten repeatedly for a few new rows, which
/// would compete with searches.
const TRICKLE_SIZE_RATIO: f64 = 2.5;
/// The size ratio while rows trickle in, for a segment with more than `LARGE_ROWS` rows. Such a segment takes many seconds to
/// rewrite. Like the other times in this file, that assumes 384 dimensions.
const LARGE_SIZE_RATIO: f64 = 1.0;
const LARGE_ROWS: u64 = 65_536;
/// This many segments of similar size are enough for a merge, except during a bulk load or a stream.
const FAN_IN_MIN: usize = 2;
/// While rows trickle in, segments with at most this many rows in total are merged at `TINY_SIZE_RATIO`, provided that they
/// would fit in a memtable. Rewriting them takes about a second.
const TINY_ROWS: u64 = 16_384;
/// This ratio admits every segment that is large enough for a graph. A smaller one costs searches little, and each flush of a few
/// frequently updated rows leaves such a segment.
const TINY_SIZE_RATIO: u64 = 16;
/// While rows trickle in, merges of up to this many rows have priority, and only they may start while a larger merge runs. A
/// larger merge takes seconds, during which new segments would otherwise pile up and slow searches down.
const SMALL_MERGE_ROWS: u64 = 32_768;
/// During a bulk load, a small segment waits this many times `settle_after` to be merged before it gets a graph of its own.
const MERGE_PATIENCE: u32 = 10;
/// While rows arrive, a segment gets cold lists only after this many times `settle_after`. Most segments are merged away before
/// that.
const COLD_LISTS_PATIENCE: u32 = 300;

/// The share of dead rows above which a segment is rewritten during a bulk load. A load that replaces all rows then copies each
/// old row about once. With a share of a fifth, it would copy each four times.
const LOAD_DEAD_SHARE_MAX: f64 = 0.5;

/// A memtable that has reached this many times its flush threshold is flushed without waiting for a graph.
pub(crate) const OVERFULL: usize = 2;

/// A stream has up to this many times the write rate of a trickle, and is flushed at this many times the size. A batch build is
/// faster than insertion into a graph by about this factor.
pub(crate) const STREAM_FACTOR: usize = 4;
/// A stream counts as a bulk load if more than this many segments are smaller than a full memtable.
const STREAM_SEGMENTS_MAX: usize = 12;

/// During a bulk load, a segment with vectors that is smaller than this share of a memtable is a single batch, which bypassed the
/// log.
const BATCH_SHARE: u64 = 8;
/// This many batches are needed for a merge, and batches are merged only with each other. Their vectors are then written about as
/// often as flushed vectors. A stream that has just turned into a bulk load has enough small segments for such a merge.
const BATCH_FAN_IN: usize = STREAM_SEGMENTS_MAX + 1;

/// How fast rows are being written to a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// A bulk load: rows arrive too fast to be indexed in small pieces.
    Load,
    /// Too fast for insertion into a graph, but slowly enough that a batch build can follow each flush.
    Stream,
    /// Rows arrive slowly enough to be inserted into a graph.
    Trickle,
    /// Nothing has been written for a while, so all data may be brought into its final form.
    Settled,
    /// A statement is waiting for the segments to reach their final form. New rows stay in the memtable until it is full, because
    /// the wait might otherwise never end.
    Awaited,
}

impl Pace {
    /// A stream counts as a bulk load if it needs no graphs, or if small segments pile up because builds or merges fall behind.
    pub(crate) fn for_shard(self, env: &StorageEnv, version: &Version, layout: &TableLayout) -> Pace {
        let small = version
            .segments
            .iter()
            .filter(|it| it.meta().object_bytes() < env.options.memtable_bytes_max as u64);
        match self {
            Pace::Stream if layout.vector_indexes.is_empty() || small.count() > STREAM_SEGMENTS_MAX => {
                Pace::Load
            }
            pace => pace,
        }
    }
}

/// Groups of segments that can be merged with each other, keyed by those of their columns that are newer than the table's layout.
type Alike<'a> = BTreeMap<Vec<ColumnId>, Vec<&'a Sealed>>;

/// The conditions that a set of segments must meet to be merged.
#[derive(Clone, Copy)]
struct Wanted {
    /// The minimum number of rows in each input segment.
    rows_min: u64,
    /// The maximum number of rows in the new segment.
    rows_max: u64,
    /// A segment counts as similar if it is at most this many times as large as all smaller ones together. `None` selects the
    /// ratio for the current pace.
    ratio: Option<f64>,
    /// The minimum number of segments.
    count: usize,
}

/// The inputs for choosing a job.
pub(crate) struct Policy<'a> {
    pub(crate) env: &'a StorageEnv,
    pub(crate) shard: ShardId,
    pub(crate) version: &'a Version,
    pub(crate) layout: &'a TableLayout,
    pub(crate) running: &'a [Job],
    /// The kinds of jobs for which no thread is free.
    pub(crate) without_thread: &'a [JobKind],
    pub(crate) oldest_read_ts: Timestamp,
    pub(crate) pace: Pace,
    /// The result of [`Policy::find_reunions`].
    pub(crate) reunions: Vec<Reunion>,
}

impl Policy<'_> {
    /// Returns the most useful job that has a free thread and does not conflict with a running job.
    pub(crate) fn choose(&self) -> Option<Job> {
        // A segment is searched row by row until it has a graph, so building the graph can be more urgent than a merge.
        let graph_first = || match self.pace {
            Pace::Trickle | Pace::Stream => self.build_index(),
            Pace::Settled if self.is_mostly_indexed() => self.build_index(),
            Pace::Load | Pace::Settled | Pace::Awaited => None,
        };
        self.flush()
            .or_else(|| self.spill())
            .or_else(|| self.link())
            .or_else(|| self.split())
            .or_else(|| self.reunite())
            .or_else(graph_first)
            .or_else(|| self.merge())
            .or_else(|| self.rewrite())
            .or_else(|| self.build_index())
            .or_else(|| self.write_deletes())
            .or_else(|| self.build_cold_lists())
            .or_else(|| self.replace_graph())
    }

    fn reunite(&self) -> Option<Job> {
        let ready = self.reunions.iter().find(|reunion| reunion.is_ready)?;
        self.job(JobKind::Compact, JobInput::Segments(ready.segments.clone()))
    }

    /// Whether some rows lack a graph, but so few that building it adds little to the merge that follows.
    fn is_mostly_indexed(&self) -> bool {
        let (mut lacking, mut indexed) = (0, 0);
        for sealed in self.version.segments.iter() {
            let has_graphs = wanted_graphs(self.env, self.layout, sealed).is_empty();
            *if has_graphs { &mut indexed } else { &mut lacking } += self.written_rows(sealed);
        }
        lacking > 0 && indexed > LARGE_ROWS && lacking as f64 * SIZE_RATIO <= indexed as f64
    }

    fn job(&self, kind: JobKind, input: JobInput) -> Option<Job> {
        let job = Job { kind, shard: self.shard, input };
        let has_thread = !self.without_thread.contains(&kind);
        (has_thread && !self.running.iter().any(|other| other.conflicts(&job))).then_some(job)
    }

    /// A flush is due if the memtable is full, or if its rows should get a graph or a single BM25 file and the write rate allows
    /// that. It is also due if it would let dead rows be reclaimed.
    fn flush(&self) -> Option<Job> {
        let (memtable, options) = (&self.version.memtable, &self.env.options);
        let (bytes, bytes_max) = (memtable.bytes(), options.memtable_bytes_max);
        let is_searched = !self.layout.vector_indexes.is_empty() || !self.layout.text_indexes.is_empty();
        let indexed = is_searched && memtable.rows() >= options.index_rows_min;
        let bare = if indexed { memtable.bare(self.layout).bytes } else { bytes };
        // If most rows are in a graph, the new segment gets its graph before it replaces them, unless rows arrive fast or the
        // memtable is overfull.
        let is_linked = bare < bytes / 2
            && !matches!(self.pace, Pace::Load | Pace::Stream)
            && bytes < OVERFULL * bytes_max;
        let due = indexed
            && match self.pace {
                Pace::Load | Pace::Awaited => false,
                Pace::Trickle => bare >= options.trickle_bytes_max,
                Pace::Stream => bare >= options.trickle_bytes_max.saturating_mul(STREAM_FACTOR),
                Pace::Settled => true,
            };
        if bytes < bytes_max && !due && !self.is_memory_mostly_expired() && !self.holds_back_deletes() {
            return None;
        }
        self.job(if is_linked { JobKind::FlushIndexed } else { JobKind::Flush }, JobInput::Memtable)
    }

    /// The number of a segment's recently deleted rows that neither a reader nor an inherited value needs.
    fn reclaimable_rows(&self, sealed: &Sealed) -> usize {
        sealed.deletes.settled_by(self.version.reclaimable_ts(self.oldest_read_ts))
    }

    /// Whether inherited values in memory keep a job from reclaiming many rows besides their own origins.
    fn holds_back_deletes(&self) -> bool {
        let (version, options) = (self.version, &self.env.options);
        let settled = |sealed: &Sealed| sealed.deletes.settled_by(self.oldest_read_ts);
        let held = |sealed: &Sealed| settled(sealed) - self.reclaimable_rows(sealed);
        let is_due = |sealed: &Sealed| held(sealed) > 0 && self.has_many_dead(sealed, settled(sealed));
        let all: usize = version.segments.iter().map(held).sum();
        all >= version.memtable.rows() + options.index_rows_min
            && (all > options.tombstones_max || version.segments.iter().any(is_due))
    }

    /// Whether a segment is worth a rewrite that drops `deleted` rows besides those of its published bitmap.
    fn has_many_dead(&self, sealed: &Sealed, deleted: usize) -> bool {
        let meta = sealed.meta();
        let share_max = match self.pace {
            Pace::Load => self.env.options.dead_share_max.max(LOAD_DEAD_SHARE_MAX),
            _ => self.env.options.dead_share_max,
        };
        f64::from(meta.rows - meta.live_rows()) + deleted as f64 > f64::from(meta.rows) * share_max
    }

    /// Whether a table with a time to live is idle and has mostly dead rows in its memtable. Only a flush frees them.
    fn is_memory_mostly_expired(&self) -> bool {
        let memtable = &self.version.memtable;
        let dead = || {
            memtable.chunks().iter().map(|entry| entry.deletes.settled_by(self.oldest_read_ts)).sum::<usize>()
        };
        self.layout.expires && self.pace == Pace::Settled && dead() > memtable.rows() / 2
    }

    /// A link job is due if enough rows have trickled in to start a memtable graph or to extend it. On a settled shard, this
    /// applies to rows that are waiting for a flush.
    fn link(&self) -> Option<Job> {
        let memtable = &self.version.memtable;
        let may_grow = matches!(self.pace, Pace::Trickle | Pace::Settled)
            && !self.layout.vector_indexes.is_empty()
            && memtable.rows() >= self.env.options.index_rows_min;
        let due = may_grow && memtable.bare(self.layout).is_growable;
        if due { self.job(JobKind::Link, JobInput::Bare) } else { None }
    }

    fn spill(&self) -> Option<Job> {
        let bytes_max = self.env.options.memtable_bytes_max;
        let large = self.version.staged.iter().filter(|(_, staged)| staged.bytes() >= bytes_max);
        large.filter_map(|(txn, _)| self.job(JobKind::Spill, JobInput::Txn(*txn))).next()
    }

    /// Merges segments of similar size. A bulk load or a stream waits for several of them. Otherwise two are enough, since every
    /// search has to visit each segment. A large segment is left alone until the smaller ones together justify rebuilding its
    /// graph.
    fn merge(&self) -> Option<Job> {
        let (mut alike, mut batches) = (Alike::new(), Alike::new());
        let graphs_first =
            self.pace == Pace::Stream || self.pace == Pace::Settled && self.is_mostly_indexed();
        let waits =
            |sealed: &Sealed| graphs_first && !wanted_graphs(self.env, self.layout, sealed).is_empty();
        for sealed in self.free_segments().filter(|sealed| !waits(sealed)) {
            let unknown = unknown_columns(self.layout, &Part::Segment(sealed.clone()));
            let lists = if self.is_batch(sealed) { &mut batches } else { &mut alike };
            lists.entry(unknown).or_default().push(sealed);
        }
        for list in alike.values_mut().chain(batches.values_mut()) {
            list.sort_by_key(|sealed| self.written_rows(sealed));
        }
        let rows_max = Sizing::of(self.env).segment_rows_max(self.env, self.layout) as u64;
        let small =
            Wanted { rows_min: 0, rows_max: SMALL_MERGE_ROWS.min(rows_max), ratio: None, count: FAN_IN_MIN };
        let any = Wanted { rows_max, ..small };
        let fan_in = self.env.options.compaction_fan_in.max(FAN_IN_MIN);
        let many = Wanted { ratio: Some(SIZE_RATIO), count: fan_in, ..any };
        // Large segments of about equal size do not meet `LARGE_SIZE_RATIO`, so without this rule they would pile up.
        let large = Wanted { rows_min: LARGE_ROWS, ..many };
        let wanted: &[Wanted] = match self.pace {
            Pace::Trickle if self.merges_many_rows() => &[small],
            Pace::Trickle => &[small, any, large],
            // Merges must leave CPUs to the index builds that follow the flushes.
            Pace::Stream if self.merges_many_rows() => &[],
            Pace::Load | Pace::Stream => &[many],
            Pace::Settled | Pace::Awaited => &[any],
        };
        let run = self
            .longest_run(&batches, &Wanted { count: BATCH_FAN_IN, ..many })
            .or_else(|| wanted.iter().find_map(|wanted| self.longest_run(&alike, wanted)))?;
        self.job(JobKind::Compact, JobInput::Segments(run))
    }

    /// Whether a segment is a [batch](BATCH_SHARE) of a bulk load.
    fn is_batch(&self, sealed: &Sealed) -> bool {
        let (meta, bytes_max) = (sealed.meta(), self.env.options.memtable_bytes_max as u64 / BATCH_SHARE);
        self.pace == Pace::Load && meta.object_bytes() < bytes_max && meta.vector_objects().next().is_some()
    }

    /// The longest run of segments that meets the conditions for a merge. Each list in `alike` must ascend by size.
    fn longest_run(&self, alike: &Alike<'_>, wanted: &Wanted) -> Option<Vec<SegmentId>> {
        // Among runs of equal length, `max_by_key` returns the last, which has the smallest segments.
        let starts = alike.values().flat_map(|list| (0..list.len()).rev().map(move |first| &list[first..]));
        let starts = starts.filter(|list| self.written_rows(list[0]) >= wanted.rows_min);
        let run = starts.map(|list| self.similar(list, wanted)).max_by_key(|run| run.len())?;
        (run.len() >= wanted.count).then_some(run)
    }

    /// The longest prefix of `segments` whose members are of similar size and fit in one segment. The input must ascend by size.
    fn similar(&self, segments: &[&Sealed], wanted: &Wanted) -> Vec<SegmentId> {
        let (mut rows, mut bytes, mut written_bytes, mut build_bytes) = (0u64, 0u64, 0u64, 0);
        let fits = segments.iter().enumerate().take_while(|(at, sealed)| {
            let own = self.written_rows(sealed);
            let similar =
                *at == 0 || own as f64 <= rows as f64 * wanted.ratio.unwrap_or(self.size_ratio(sealed, own));
            let is_within_tiny_ratio = own <= rows * TINY_SIZE_RATIO;
            (rows, bytes) = (rows + own, bytes + sealed.meta().object_bytes());
            written_bytes += self.written_bytes(sealed);
            build_bytes += lists_build_bytes(self.layout, sealed, own);
            let is_tiny = self.pace == Pace::Trickle
                && is_within_tiny_ratio
                && rows <= TINY_ROWS
                && bytes <= self.env.options.memtable_bytes_max as u64;
            // A merge by size frees no disk space, so it leaves the disk's reserve to jobs that do, unless a statement waits for
            // it.
            let has_room = match self.pace {
                Pace::Awaited => self.env.objects.has_room_for_merge(written_bytes),
                _ => self.env.objects.has_room_beside_reserve(written_bytes),
            };
            (similar || is_tiny)
                && rows <= wanted.rows_max
                && written_bytes <= SEGMENT_BYTES_MAX
                && build_bytes <= Sizing::of(self.env).build_bytes_max()
                && has_room
        });
        fits.map(|(_, sealed)| sealed.meta().id).collect()
    }

    fn size_ratio(&self, sealed: &Sealed, rows: u64) -> f64 {
        let awaits_first_graph =
            || sealed.meta().graphs.is_empty() && !wanted_graphs(self.env, self.layout, sealed).is_empty();
        match self.pace {
            Pace::Awaited if awaits_first_graph() => UNINDEXED_SIZE_RATIO,
            Pace::Trickle if rows > LARGE_ROWS => LARGE_SIZE_RATIO,
            Pace::Trickle => TRICKLE_SIZE_RATIO,
            Pace::Load | Pace::Stream | Pace::Settled | Pace::Awaited => SIZE_RATIO,
        }
    }

    /// The number of rows that a merge would write, which are those that some reader may still see.
    fn written_rows(&self, sealed: &Sealed) -> u64 {
        let settled = self.reclaimable_rows(sealed) as u64;
        u64::from(sealed.meta().live_rows()).saturating_sub(settled)
    }

    /// The approximate size of the rows that a merge would write.
    fn written_bytes(&self, sealed: &Sealed) -> u64 {
        let meta = sealed.meta();
        let share = self.written_rows(sealed) as f64 / f64::from(meta.rows.max(1));
        (meta.object_bytes() as f64 * share) as u64
    }

    /// Whether a merge of more than `SMALL_MERGE_ROWS` rows is running on this shard. Such a merge takes seconds.
    fn merges_many_rows(&self) -> bool {
        let mut merges =
            self.running.iter().filter(|job| job.kind == JobKind::Compact && job.shard == self.shard);
        merges.any(|job| match &job.input {
            JobInput::Segments(segments) => {
                let inputs = segments.iter().filter_map(|id| self.version.segment(*id));
                inputs.map(|sealed| self.written_rows(sealed)).sum::<u64>() > SMALL_MERGE_ROWS
            }
            _ => false,
        })
    }

    fn split(&self) -> Option<Job> {
        let sealed = self.free_segments().find(|sealed| {
            Sizing::of(self.env).needs_split(self.env, self.layout, sealed)
                && self.env.objects.has_room_for_merge(self.written_bytes(sealed))
        })?;
        self.job(JobKind::Compact, JobInput::Segments(vec![sealed.meta().id]))
    }

    /// Builds a segment's missing indexes. During a bulk load, a small segment gets them only if it has not been merged for a
    /// while.
    fn build_index(&self) -> Option<Job> {
        let options = &self.env.options;
        let due = |sealed: &&Sealed| {
            self.pace != Pace::Load
                || sealed.meta().object_bytes() >= 2 * options.memtable_bytes_max as u64
                || sealed.known_since.elapsed() >= options.settle_after * MERGE_PATIENCE
        };
        let lacks = |sealed: &&Sealed| {
            !wanted_graphs(self.env, self.layout, sealed).is_empty()
                || !wanted_lookups(self.env, self.layout, sealed).is_empty()
                || !wanted_orders(self.env, self.layout, sealed).is_empty()
                || !wanted_texts(self.layout, &sealed.segment).is_empty()
                || !undeclared(self.layout, sealed).is_empty()
        };
        let sealed = self.free_segments().filter(due).find(lacks)?;
        self.job(JobKind::BuildIndex, JobInput::Segments(vec![sealed.meta().id]))
    }

    fn build_cold_lists(&self) -> Option<Job> {
        let is_quiet = matches!(self.pace, Pace::Settled | Pace::Awaited)
            && self.running.iter().all(|job| job.shard != self.shard);
        let patience = self.env.options.settle_after.saturating_mul(COLD_LISTS_PATIENCE);
        let mut due =
            self.free_segments().filter(|sealed| is_quiet || sealed.known_since.elapsed() >= patience);
        let sealed = due.find(|sealed| !wanted_cold_lists(self.layout, sealed).is_empty())?;
        self.job(JobKind::BuildIndex, JobInput::Segments(vec![sealed.meta().id]))
    }

    /// Replaces a graph that an earlier version has built. No statement waits for this job, and a shard replaces one graph at a
    /// time.
    fn replace_graph(&self) -> Option<Job> {
        let is_quiet = matches!(self.pace, Pace::Settled | Pace::Trickle)
            && self.running.iter().all(|job| job.shard != self.shard);
        let is_due =
            |sealed: &&Sealed| is_quiet && !outdated_graphs(self.env, self.layout, sealed).is_empty();
        let sealed = self.free_segments().find(is_due)?;
        self.job(JobKind::BuildIndex, JobInput::Segments(vec![sealed.meta().id]))
    }

    /// Writes a delete bitmap if the tombstones of segments take too much memory. Tombstones of memtable rows disappear with the
    /// next flush.
    fn write_deletes(&self) -> Option<Job> {
        let settled = |sealed: &Sealed| self.reclaimable_rows(sealed);
        if self.version.segments.iter().map(settled).sum::<usize>() <= self.env.options.tombstones_max {
            return None;
        }
        let most = self.free_segments().max_by_key(|sealed| settled(sealed))?;
        if settled(most) == 0 {
            return None;
        }
        self.job(JobKind::WriteDeletes, JobInput::Segments(vec![most.meta().id]))
    }

    /// Segments that no running job works on, and that are not set aside for a reunion.
    fn free_segments(&self) -> impl Iterator<Item = &Sealed> {
        self.unreserved_segments().filter(|sealed| !self.is_busy(sealed))
    }

    /// Segments that are not set aside for a reunion.
    fn unreserved_segments(&self) -> impl Iterator<Item = &Sealed> {
        let segments = self.version.segments.iter();
        segments.filter(|sealed| self.reunions.iter().all(|it| !it.segments.contains(&sealed.meta().id)))
    }

    /// Whether a running job works on a segment.
    fn is_busy(&self, sealed: &Sealed) -> bool {
        self.running.iter().any(|job| match &job.input {
            JobInput::Segments(segments) => job.shard == self.shard && segments.contains(&sealed.meta().id),
            _ => false,
        })
    }
}
