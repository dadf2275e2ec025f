//! The cost model of a search. It chooses between a graph traversal, a scan of full vectors and a scan that reads codes first.

use super::calibrate::widened;
use super::format::{CodeKind, Header};
use super::two_hop::{holds_together, width};
use super::within_cutoff::{self, Reach};
use crate::{Cutoff, Effort, Element, Expected};

/// Beyond this many candidates a heap is cheaper than a sorted array.
pub(super) const SORTED_BEAM_MAX: usize = 1024;
/// The cost of rounding a query before the first code is read, in nanoseconds.
const PRUNING_START_NS: f64 = 1500.0;
/// The expected number of rows that codes cannot exclude, in addition to three for each result.
const PRUNING_COMPARED: f64 = 40.0;

/// Up to this many bytes of codes stay in a CPU core's cache between searches. The two factors give the cost of a scanned code
/// and of a visited node in that case, relative to uncached ones. With 384 dimensions, a code was measured at 21 ns and a node at
/// 26 ns for 2,600 rows, and at 18 to 25 ns and 45 ns for 115,659 rows.
const CACHED_BYTES_MAX: usize = 3 << 19;
const CACHED_CODE: f64 = 0.45;
const CACHED_NODE: f64 = 0.3;
/// The cost of a node if only its high nibbles are read, relative to its whole code.
const HALVED_NODE: f64 = 0.8;
/// The share of an exact scan's cost that a traversal may take, in the estimate and at run time. A scan is more predictable.
const GIVEN_UP: f64 = 0.7;
/// A traversal may always take this multiple of its expected cost, because the estimate is right only on average.
const LENIENT: f64 = 1.25;
/// A traversal beside other segments is expected to expand at most this many times the candidates that it expands in any case.
const EXPECTED_LOOKED_FROM: usize = 2;
/// Above this share of allowed rows, a traversal that also compares the excluded nodes is as fast and has a higher recall.
const TWO_HOP_SHARE_MAX: f64 = 0.2;
/// The cost of a candidate of a two-hop traversal, in compared nodes for each unit of `m`. With 5 to 15 % of the rows allowed,
/// 46 candidates were measured at 190 to 250 µs, and one node at 75 ns.
const TWO_HOP_NODES: f64 = 4.2;
/// A traversal checks its progress at the point where a random filter would have given it this share of its candidates.
const ASKED_AFTER: f64 = 0.5;

/// Above this many nodes, the candidates may grow with the fourth root of their number.
const LARGE_GRAPH_NODES: u32 = 1 << 18;

/// From this share of allowed rows on, the excluded rows are few enough to stay in the same sorted beam.
pub(super) const MOST_ROWS: f64 = 0.5;
/// A traversal within the cutoff expands at least this many times the candidates of one without a filter.
const REACH_WIDTH: f64 = 1.75;
/// It also expands at least this many, because it may replace an exact scan.
const REACH_MIN: usize = 32;
/// It gives up at this multiple of its expected candidates.
const REACH_MARGIN: usize = 2;

/// A scan of high nibbles reranks twice as many nodes as there are results and this many more, and at least `ef`.
const SCAN_SPARE: usize = 30;
/// The cost of a row in such a scan, relative to a scan of whole codes.
const HALVED_CODE: f64 = 0.75;
/// A scan of fewer rows than this for each candidate is exact, because reading only high nibbles would save little.
const SCANNED_PER_CANDIDATE: usize = 20;

/// The strategy for a search, chosen by the number of vectors that each alternative is expected to compare.
#[derive(Clone, Copy)]
pub(super) struct Plan {
    /// Whether to scan all allowed rows.
    pub(super) exact: bool,
    /// Whether a scan reads each row's code before its full vector.
    pub(super) by_codes: bool,
    /// Set if a scan reads only the high nibbles at first, to the number of nodes that it then reranks.
    pub(super) scan_candidates: Option<usize>,
    pub(super) ef: usize,
    /// The share of the linked rows that is allowed.
    pub(super) share: f64,
    /// Whether a traversal steps over excluded nodes instead of comparing them.
    pub(super) two_hop: bool,
    /// The minimum number of candidates that a traversal expands. It expands more while they are nearer than the cutoff.
    pub(super) looked_from: usize,
    /// Set if a traversal of all nodes that are nearer than the cutoff is tried first. The other fields apply if it gives up.
    pub(super) within_cutoff: Option<Reach>,
    /// The limits of a filtered traversal.
    pub(super) patience: Patience,
    pub(super) expected: Expected,
    /// The expected time of a scan of all allowed rows, in nanoseconds, without its fixed costs.
    pub(super) rows_ns: f64,
}

/// Decides when a filtered traversal gives up. If the allowed rows are far from the query, a traversal meets few of them and
/// takes several times as long as with a random filter. The share of allowed nodes soon after the start reveals this.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// The number of compared nodes after which the traversal gives up.
    pub(super) compared_max: u64,
    /// The number of compared nodes after which the share of allowed ones is checked.
    pub(super) asked_at: u64,
    ef: usize,
    m: u16,
}

impl Patience {
    /// The limits of a traversal that never gives up.
    pub(super) const ENDLESS: Patience = Patience { compared_max: u64::MAX, asked_at: u64::MAX, ef: 1, m: 1 };

    /// Whether a walk that found `kept` allowed nodes among the first `compared` may go on.
    pub(super) fn goes_on(&self, kept: usize, compared: u64) -> bool {
        let share = kept as f64 / compared.max(1) as f64;
        walked(self.m, self.ef, share) <= self.compared_max as f64
    }
}

/// Returns the expected number of comparisons of a traversal in which `share` of the nodes are allowed. Measurements show that
/// comparisons grow more slowly than candidates, because more and more links lead to nodes that were already visited.
fn walked(m: u16, ef: usize, share: f64) -> f64 {
    3.4 * f64::from(m) * (ef as f64 / share.max(1e-9)).powf(0.75)
}

impl Plan {
    /// `survivors` is the number of allowed rows.
    pub(super) fn new(
        header: &Header,
        element: Element,
        k: usize,
        ef: usize,
        survivors: u32,
        cutoff: Option<Cutoff>,
    ) -> Plan {
        let scan_candidates = (header.is_halved() && survivors < header.rows / 2)
            .then(|| ef.max(k.saturating_mul(2).saturating_add(SCAN_SPARE)))
            .filter(|count| survivors as usize / SCANNED_PER_CANDIDATE >= *count);
        let ef = effort(header, k, ef);
        // The measured nanoseconds of one comparison. Rows are read sequentially and nodes at random.
        // Both wait for memory, so the cost depends on the bytes.
        let row_bytes = element.row_bytes(header.dim) as f64;
        let row_ns = 4.0 + if survivors < header.rows / 2 { 0.1125 * row_bytes } else { 0.05 * row_bytes };
        let is_cached = header.codes != CodeKind::Full
            && header.nodes as usize * header.code_stride() <= CACHED_BYTES_MAX;
        let (code_share, node_share) = if is_cached { (CACHED_CODE, CACHED_NODE) } else { (1.0, 1.0) };
        let node_ns = node_share
            * match header.codes {
                CodeKind::Full => 30.0 + 0.125 * row_bytes,
                _ if header.is_halved() => HALVED_NODE * (30.0 + 0.2 * header.code_stride() as f64),
                _ => 30.0 + 0.2 * header.code_stride() as f64,
            };
        // The allowed rows may include some that have no node.
        let share = (f64::from(survivors) / f64::from(header.linked_rows.max(1))).min(1.0);
        let width = width(header.degree(), share, header.nodes);
        let wider = (2 * k).max((ef as f64 * width) as usize);
        let two_hop =
            share < TWO_HOP_SHARE_MAX && holds_together(header.degree(), share) && wider <= SORTED_BEAM_MAX;
        let (unfiltered_ef, ef) = (ef, if two_hop { wider } else { ef_for_size(header, ef, share) });
        let of_other_shards = cutoff.filter(|cutoff| cutoff.is_of_other_shards);
        let looked_from = match cutoff {
            // Where the build's own searches have missed neighbours, the later candidates still add to the recall.
            Some(_) if of_other_shards.is_some() && (header.growth == 0.0 || header.widths[0] > 1.0) => ef,
            Some(cutoff) => k.max((ef as f64 * cutoff.looked_from) as usize).min(ef),
            None => ef,
        };
        // The more rows the cutoff comes from, the fewer of these are nearer. A narrower filter may have a `within_cutoff` instead.
        let nearer =
            of_other_shards.filter(|_| share >= MOST_ROWS).and_then(|it| expected_nearer(k, survivors, it));
        let expanded = nearer.map_or(usize::MAX, |nearer| within_cutoff::expanded(looked_from, nearer));
        let expanded = expanded.min(EXPECTED_LOOKED_FROM * looked_from).min(ef);
        let walked = match two_hop {
            true => expanded as f64 * TWO_HOP_NODES * f64::from(header.params.m),
            false => walked(header.params.m, expanded, share),
        };
        let walked = walked.min(f64::from(header.nodes));
        let plain_ns = f64::from(survivors) * row_ns;
        let compared = PRUNING_COMPARED + 3.0 * k as f64;
        let bounded = matches!(header.codes, CodeKind::Rabitq(_)) || header.has_code_errors();
        let code_share = code_share * if scan_candidates.is_some() { HALVED_CODE } else { 1.0 };
        let codes_ns =
            if bounded { f64::from(survivors) * code_share * code_ns(header) } else { f64::INFINITY };
        let pruned_ns = PRUNING_START_NS + codes_ns + compared * row_ns;
        let exact = plain_ns.min(pruned_ns) / node_ns;
        let patience = Patience {
            compared_max: (exact * GIVEN_UP).max(walked * LENIENT) as u64,
            asked_at: (ef as f64 / share.max(1e-9) * ASKED_AFTER) as u64,
            ef,
            m: header.params.m,
        };
        let within_cutoff = cutoff
            .filter(|_| share < MOST_ROWS && (bounded || header.codes == CodeKind::Full))
            .and_then(|cutoff| reach(header, (k, unfiltered_ef), cutoff, walked.min(exact * GIVEN_UP)));
        Plan {
            within_cutoff: within_cutoff.map(|(reach, _)| reach),
            exact: exact * GIVEN_UP <= walked,
            by_codes: pruned_ns < plain_ns,
            scan_candidates,
            ef,
            share,
            two_hop,
            looked_from,
            patience,
            expected: Expected {
                walk: within_cutoff.map_or(walked, |(_, walked)| walked) as u64,
                exact: exact as u64,
            },
            rows_ns: plain_ns.min(codes_ns),
        }
    }
}

/// How many of some rows are nearer than the cutoff, which is the k-th of the rows that have passed, if both are distributed
/// alike.
fn expected_nearer(k: usize, rows: u32, cutoff: Cutoff) -> Option<usize> {
    Some((k as u64).saturating_mul(rows.into()).checked_div(cutoff.rows_passed)? as usize)
}

/// Sizes a traversal of the nodes that are nearer than the cutoff. Returns it with its expected comparisons, if they are fewer
/// than `otherwise`.
fn reach(header: &Header, (k, ef): (usize, usize), cutoff: Cutoff, otherwise: f64) -> Option<(Reach, f64)> {
    let nearer = expected_nearer(k, header.nodes, cutoff)?;
    let least = REACH_MIN.max(k).max((ef as f64 * cutoff.looked_from * REACH_WIDTH) as usize);
    let expected = within_cutoff::expanded(least, nearer);
    let most = expected.saturating_mul(REACH_MARGIN);
    // In a graph without a stopping rule, a traversal misses too many of the nodes within a distance.
    let is_possible =
        header.growth > 0.0 && ef < header.nodes as usize && (1..=SORTED_BEAM_MAX).contains(&most);
    let compared = walked(header.params.m, expected, 1.0);
    (is_possible && compared < otherwise).then_some((Reach { least, nearer, most }, compared))
}

/// Sizes a traversal that pauses for the other graphs, unless `plan` has a cheaper way.
pub(super) fn paused_reach(header: &Header, plan: &Plan, k: usize, asked: Effort) -> Option<Reach> {
    if plan.exact || plan.share < MOST_ROWS {
        return plan.within_cutoff;
    }
    reach(header, (k, effort(header, k, asked.ef)), asked.cutoff?, f64::INFINITY).map(|(reach, _)| reach)
}

/// More candidates for a large graph whose build has measured misses of its links or its codes, because those grow with its size.
/// A filter that passes fewer than half of the rows widens the traversal by itself.
fn ef_for_size(header: &Header, ef: usize, share: f64) -> usize {
    if header.nodes <= LARGE_GRAPH_NODES || header.widths[0] <= 1.0 {
        return ef;
    }
    let width = (f64::from(header.nodes) / f64::from(LARGE_GRAPH_NODES)).powf(0.25);
    ((ef as f64 * width * (share / MOST_ROWS).min(1.0)) as usize).min(SORTED_BEAM_MAX).max(ef)
}

/// Returns the number of candidates that a traversal keeps.
pub(super) fn effort(header: &Header, k: usize, ef: usize) -> usize {
    // A beam of exactly k candidates would rarely hold all of the k nearest.
    let ef = ef.max(k + k / 4);
    // Older files may have no widths for whole codes.
    let ef = widened(k, ef, header.widths).max(ef);
    ef.min(header.nodes as usize).max(1)
}

/// Returns the time to score one code in a scan, in nanoseconds.
fn code_ns(header: &Header) -> f64 {
    let a_byte = if header.codes == CodeKind::Scalar8 { 0.115 } else { 0.14 };
    5.0 + a_byte * header.code_stride() as f64
}
