//! Builds an IVFFlat file from a vector column: trains centres on a sample, assigns each row to the nearest, and encodes the
//! lists.

use super::IvfParams;
use super::codes::{ListCoder, bits_for, origin};
use super::format::{Header, new_list, seal, write_head};
use super::kmeans::{Centres, Space, assign, chained, check, spread};
use super::training::{Clusters, Prepared, Training};
use crate::rowset::positions;
use crate::{BuildControl, BuildStats, Metric, RowSet, VectorColumn, distance};
use quiver_base::{Error, Result};
use std::io::Write;
use std::sync::atomic::Ordering;

/// The sample has this many vectors for each list, and at least `SAMPLE_MIN`.
const SAMPLE_PER_LIST: usize = 50;
const SAMPLE_MIN: usize = 10_000;
/// The number of rows that are assigned or encoded in one batch, between progress updates and checks for cancellation.
const ASSIGN_ROWS: usize = 16 * 1024;
/// The sample and a batch take at most these shares of the memory limit.
const SAMPLE_SHARE: usize = 4;
const BATCH_SHARE: usize = 32;
/// The maximum number of k-means rounds. After these, the centres hardly move.
const ROUNDS_MAX: usize = 12;

/// The parameters of a build.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) lists: usize,
    /// The vectors on which k-means is trained, and its rounds.
    pub(super) sample: usize,
    pub(super) rounds: usize,
    /// The vectors of the sample among which the first centres are chosen.
    pub(super) seeds: usize,
    /// Whether similar lists are stored next to each other, and followed by the list of each row.
    pub(super) is_cold: bool,
    /// The rows that are assigned together.
    pub(super) batch_rows: usize,
    /// The most bits of a code for each dimension.
    pub(super) bits_max: u8,
}

impl Plan {
    pub(super) fn of_index(params: IvfParams) -> Plan {
        let lists = usize::from(params.lists.max(1));
        let sample = SAMPLE_MIN.max(lists * SAMPLE_PER_LIST);
        Plan {
            lists,
            sample,
            rounds: ROUNDS_MAX,
            seeds: sample,
            is_cold: false,
            batch_rows: ASSIGN_ROWS,
            bits_max: u8::MAX,
        }
    }

    /// The plan with smaller batches and a smaller sample, if a memory limit calls for them.
    pub(super) fn within(self, limit_bytes: usize, dim: usize) -> Plan {
        let vectors = |share: usize| (limit_bytes / share / (dim * 4).max(1)).max(1);
        let sample = self.sample.min(vectors(SAMPLE_SHARE).max(self.lists));
        Plan { sample, seeds: sample, batch_rows: self.batch_rows.min(vectors(BATCH_SHARE)), ..self }
    }

    pub(super) fn memory_bytes(self, rows: usize, dim: usize) -> usize {
        (self.sample.min(rows) + 2 * self.batch_rows + 3 * self.lists.min(rows)) * dim * 4 + rows * 14
    }
}

pub(super) fn build(
    vectors: &VectorColumn,
    metric: Metric,
    plan: Plan,
    only: Option<&RowSet>,
    control: &BuildControl,
    out: &mut dyn Write,
) -> Result<BuildStats> {
    let mut buffer = Vec::new();
    let rows: Vec<u32> = positions(vectors.presence_words().iter().copied())
        .filter(|row| only.is_none_or(|only| only.contains(*row)))
        .filter(|row| can_link(metric, vectors.widened(*row, &mut buffer)))
        .collect();
    let (dim, lists) = (usize::from(vectors.dim()), plan.lists.min(rows.len()));
    let sampled = spread(&rows, plan.sample.min(rows.len()));
    let bytes = plan.memory_bytes(rows.len(), dim);
    let _memory = control.memory.try_reserve("Building an ivfflat index", bytes)?;
    let training =
        Training { vectors, sample: &sampled, lists, seeds: plan.seeds, rounds: plan.rounds, control };
    let Clusters { space, centres, length } = training.clusters(metric)?;
    let centres = if plan.is_cold { chained(space, &centres, dim) } else { centres };
    let owners = nearest_centres(vectors, &rows, (space, &centres), plan, control)?;
    let (starts, listed) = sorted(&rows, &owners, lists);
    let header = Header {
        metric,
        dim: vectors.dim(),
        rows: vectors.rows(),
        lists: lists as u32,
        linked: rows.len() as u32,
        bits: bits_for(metric, vectors.dim()).min(plan.bits_max),
        has_owners: plan.is_cold,
        length,
    };
    let lists = Lists { header, vectors, centres: &centres, starts: &starts, rows: &listed };
    let mut file_bytes = lists.write(control, out)?;
    if plan.is_cold {
        let owners = super::owners::encode(vectors.rows(), &rows, &owners);
        out.write_all(&owners).map_err(|e| Error::io("writing cold lists", e))?;
        file_bytes += owners.len() as u64;
    }
    Ok(BuildStats { rows: lists.header.rows, nodes: lists.header.linked, file_bytes })
}

/// `count` centroids of a column that has no NULL and at least that many rows, and the nearest of them for each row. The training
/// is short.
pub(crate) fn labelled(
    vectors: &VectorColumn,
    count: usize,
    control: &BuildControl,
) -> Result<(Vec<f32>, Vec<u32>)> {
    if count == 0 {
        return Ok(Default::default());
    }
    let plan = Plan {
        lists: count,
        sample: 16 * count,
        seeds: 2 * count,
        rounds: 4,
        batch_rows: 2048,
        ..Plan::of_index(IvfParams::default())
    };
    let rows: Vec<u32> = (0..vectors.rows()).collect();
    let _memory = control
        .memory
        .try_reserve("Clustering vectors", plan.memory_bytes(rows.len(), vectors.dim().into()))?;
    let sample = &spread(&rows, plan.sample);
    let training =
        Training { vectors, sample, lists: count, seeds: plan.seeds, rounds: plan.rounds, control };
    let centres = training.in_space(Space::Flat)?.centres;
    let labels = nearest_centres(vectors, &rows, (Space::Flat, &centres), plan, control)?;
    Ok((centres, labels))
}

fn nearest_centres(
    vectors: &VectorColumn,
    rows: &[u32],
    (space, centres): (Space, &[f32]),
    plan: Plan,
    control: &BuildControl,
) -> Result<Vec<u32>> {
    let (mut owners, targets) = (vec![0u32; rows.len()], Centres::new(space, centres, vectors.dim().into()));
    for (rows, owners) in rows.chunks(plan.batch_rows).zip(owners.chunks_mut(plan.batch_rows)) {
        let some = Prepared::of(space, vectors, rows);
        assign(&some.rows(), &targets, control.threads, owners, &control.cancel)?;
        control.done_rows.fetch_add(rows.len() as u64, Ordering::Relaxed);
    }
    Ok(owners)
}

/// The contents of a file that is to be written.
struct Lists<'a> {
    header: Header,
    vectors: &'a VectorColumn,
    centres: &'a [f32],
    starts: &'a [u32],
    rows: &'a [u32],
}

impl Lists<'_> {
    /// Writes the file; returns its length.
    fn write(&self, control: &BuildControl, out: &mut dyn Write) -> Result<u64> {
        let coder = match self.header.bits {
            0 => None,
            _ => {
                let origin = origin(&self.header, self.centres);
                Some((ListCoder::new(&self.header, &origin)?, origin))
            }
        };
        let origin = coder.as_ref().map_or(&[][..], |(_, origin)| origin);
        let coder = coder.as_ref().map(|(coder, _)| coder);
        let mut bytes = write_head(&self.header, self.centres, self.starts, origin, out)?;
        let mut list = 0;
        while list < self.header.lists {
            check(&control.cancel)?;
            let end = self.batch_end(list);
            for encoded in self.encode_batch(list, end, coder, control.threads) {
                out.write_all(&encoded).map_err(|e| Error::io("writing ivfflat lists", e))?;
                bytes += encoded.len() as u64;
            }
            list = end;
        }
        Ok(bytes)
    }

    /// Returns the end of the batch of lists that begins at `first`. The lists of a batch are encoded together.
    fn batch_end(&self, first: u32) -> u32 {
        let most = self.starts[first as usize].saturating_add(ASSIGN_ROWS as u32);
        let fits = self.starts[first as usize + 1..].partition_point(|end| *end <= most);
        first + fits.max(1) as u32
    }

    fn encode_batch(&self, first: u32, end: u32, coder: Option<&ListCoder>, threads: usize) -> Vec<Vec<u8>> {
        let lists: Vec<u32> = (first..end).collect();
        let share = lists.len().div_ceil(threads.max(1)).max(1);
        std::thread::scope(|scope| {
            let encode = |lists: &[u32]| lists.iter().map(|list| self.encode(*list, coder)).collect();
            let workers: Vec<_> = lists
                .chunks(share)
                .map(|lists| scope.spawn(move || -> Vec<Vec<u8>> { encode(lists) }))
                .collect();
            let joined = workers.into_iter().map(|worker| worker.join());
            joined.flat_map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }

    fn encode(&self, list: u32, coder: Option<&ListCoder>) -> Vec<u8> {
        let (at, dim) = (list as usize, usize::from(self.header.dim));
        let rows = &self.rows[self.starts[at] as usize..self.starts[at + 1] as usize];
        let checksums: Vec<u32> =
            rows.iter().map(|row| crc32c::crc32c(self.vectors.row_bytes(*row))).collect();
        let (mut bytes, codes) = new_list(&self.header, rows, &checksums);
        if let Some(coder) = coder {
            let centre = coder.centre(&self.centres[at * dim..(at + 1) * dim]);
            let mut buffer = Vec::new();
            for (row, code) in rows.iter().zip(bytes[codes].chunks_exact_mut(self.header.code_bytes())) {
                coder.encode(self.vectors.widened(*row, &mut buffer), &centre, code);
            }
        }
        seal(list, &mut bytes);
        bytes
    }
}

/// Whether a vector's distances are finite numbers. An exact scan finds the other rows if a search asks for more than the lists
/// yield.
fn can_link(metric: Metric, vector: &[f32]) -> bool {
    let square = distance::dot(vector, vector);
    square.is_finite() && (metric != Metric::Cosine || square > 0.0)
}

/// Where each list begins, and the rows list after list.
fn sorted(rows: &[u32], owners: &[u32], lists: usize) -> (Vec<u32>, Vec<u32>) {
    let mut starts = vec![0u32; lists + 1];
    owners.iter().for_each(|owner| starts[*owner as usize + 1] += 1);
    (0..lists).for_each(|list| starts[list + 1] += starts[list]);
    let mut next = starts.clone();
    let mut listed = vec![0u32; rows.len()];
    for (row, owner) in rows.iter().zip(owners) {
        let place = &mut next[*owner as usize];
        listed[*place as usize] = *row;
        *place += 1;
    }
    (starts, listed)
}
