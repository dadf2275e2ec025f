//! Runs one search of an opened graph: follows the plan, traverses or scans the codes, and reranks by the full vectors.

use super::codes::Quantizer;
use super::depth::{is_out_of_reach, longest_nodes};
use super::format::{GraphFile, Header, Section};
use super::high_nibbles::UpperError;
use super::plan::{MOST_ROWS, Patience, Plan, SORTED_BEAM_MAX};
use super::rabitq_codes::RabitqPruner;
use super::rerank::{Lowers, rerank};
use super::rows::{AllowedNodes, NodeRows, RowNodes};
use super::saved::Kind;
use super::scalar_pruner::ScalarPruner;
use super::scan::nearest_nodes;
use super::scorers::{FullScorer, L1Scorer, ProductScorer, Scorer};
use super::scratch::{Lease, Origin, SavedWalk, Scratch};
use super::sketch::{Certainty, answers, likely, scalar_codes, sketch, upper_halves};
use super::stopping_rule::StoppingRule;
use super::two_hop::two_hop_beam;
use super::walk::{Candidate, Ending, FrozenLinks, beam_of_some, beam_onward, filtered_beam, greedy};
use super::within_cutoff::{EXPANDED_PER_NEARER, beam_within_cutoff};
use super::{HnswGraph, NodesCoder, SearchAids};
use crate::bound_pruning::{BLOCK, Sketch, allowed_rows, pruned_outcome};
use crate::scorer::RowScorer;
use crate::segment::exact_outcome;
use crate::{
    Effort, Metric, Neighbor, RowSet, SearchOutcome, Strategy, TopK, VectorColumn, compare_scores, distance,
};
use std::borrow::Cow;
use std::sync::Arc;

/// The share of the results that one-byte codes may be expected to hide. Beyond it, the full vectors decide.
pub(super) const HIDDEN_MAX: f32 = 0.01;
/// The same for high nibbles and RaBitQ codes, whose usual error the build has checked or made up for with a wider beam.
pub(super) const HIDDEN_BY_NIBBLES_MAX: f32 = 0.05;
const HIDDEN_BY_RABITQ_MAX: f32 = 0.1;
/// The same for a scan of high nibbles, which stands in for an exact scan.
const HIDDEN_FROM_SCAN_MAX: f32 = 0.002;
/// A code counts as clipped if its error is over this many times that of rounding.
const CLIPPED_ERROR: f32 = 2.0;

/// The arguments of a search.
pub(super) struct SearchRequest<'a> {
    pub(super) vectors: &'a VectorColumn,
    pub(super) query: &'a [f32],
    pub(super) k: usize,
    pub(super) effort: Effort,
    pub(super) allowed: Option<&'a RowSet>,
    pub(super) aids: SearchAids<'a>,
}

impl SearchRequest<'_> {
    /// The number of rows that can be results.
    fn survivors(&self) -> u32 {
        self.allowed.map_or(self.vectors.present(), RowSet::len).min(self.vectors.present())
    }

    /// Whether all rows are allowed, so that a traversal needs no filter.
    pub(super) fn is_everything(&self) -> bool {
        self.allowed.is_none_or(|allowed| allowed.len() == self.vectors.rows())
    }

    /// A scratch for its traversals.
    pub(super) fn scratch(&self) -> Lease {
        Scratch::recording_if(self.aids.saved.is_some())
    }

    /// The traversal that one of this kind continues.
    pub(super) fn earlier(&self, kind: Kind) -> Option<Arc<SavedWalk>> {
        self.aids.saved?.earlier(kind, self.k)
    }

    /// Saves a finished traversal, if a later search may continue it.
    pub(super) fn save(&self, kind: Kind, scratch: &Scratch) {
        if let Some(saved) = self.aids.saved {
            saved.save(kind, self.k, scratch.save());
        }
    }

    /// Chooses the strategy for this search.
    pub(super) fn plan(&self, graph: &HnswGraph) -> Plan {
        let (header, element) = (&graph.file.header, self.vectors.element());
        Plan::new(header, element, self.k, self.effort.ef, self.survivors(), self.effort.cutoff)
    }
}

pub(super) fn search(graph: &HnswGraph, request: &SearchRequest<'_>) -> SearchOutcome {
    let metric = graph.metric();
    let SearchRequest { vectors, query, k, allowed, .. } = *request;
    if !answers(graph, vectors, query) || k == 0 {
        return exact_outcome(vectors, metric, query, k, allowed);
    }
    let plan = request.plan(graph);
    if plan.within_cutoff.is_none() || request.is_everything() {
        return as_planned(graph, request, Plan { within_cutoff: None, ..plan });
    }
    let mut scratch = request.scratch();
    if let Some(mut outcome) = with_scorer(graph, request, &mut scratch, &plan) {
        if plan.exact {
            merge(&mut outcome.neighbors, nearest_outliers(graph, request), k);
        }
        return SearchOutcome { expected: Some(plan.expected), ..outcome };
    }
    let compared = scratch.compared_in_all();
    drop(scratch);
    let outcome = as_planned(graph, request, Plan { within_cutoff: None, ..plan });
    SearchOutcome { visited: outcome.visited + compared, ..outcome }
}

/// Scans the allowed rows, or traverses the graph and falls back to the scan.
fn as_planned(graph: &HnswGraph, request: &SearchRequest<'_>, plan: Plan) -> SearchOutcome {
    let metric = graph.metric();
    let SearchRequest { vectors, query, k, allowed, .. } = *request;
    let cutoff = request.effort.cutoff.map(|cutoff| cutoff.score);
    let by_codes = || plan.by_codes.then(|| sketch(graph, vectors, query, Certainty::Likely)).flatten();
    let exact = || match by_codes() {
        Some(sketch) => pruned_outcome(&sketch, vectors, metric, query, k, allowed, cutoff),
        None => exact_outcome(vectors, metric, query, k, allowed),
    };
    let scan = || {
        plan.scan_candidates.and_then(|count| scan_high_nibbles(graph, request, count)).unwrap_or_else(exact)
    };
    if plan.exact {
        return SearchOutcome { expected: allowed.map(|_| plan.expected), ..scan() };
    }
    // A two-hop traversal does not score the nodes that it passes, so it cannot tell how deep its results are.
    let plan = Plan { two_hop: plan.two_hop && !is_out_of_reach(graph, vectors, || usize::MAX), ..plan };
    let request = SearchRequest {
        allowed: allowed.filter(|_| !request.is_everything()),
        effort: Effort { ef: plan.ef, ..request.effort },
        ..*request
    };
    let mut scratch = request.scratch();
    let outcome = with_scorer(graph, &request, &mut scratch, &plan);
    let compared = scratch.compared_in_all();
    drop(scratch);
    let expected = request.allowed.map(|_| plan.expected);
    let wanted = k.min(request.survivors() as usize);
    match outcome {
        // With a cutoff from other segments, a short result is valid, because few rows may be near enough.
        Some(outcome) if outcome.neighbors.len() >= wanted || request.effort.cutoff.is_some() => {
            SearchOutcome { expected, ..outcome }
        }
        // The traversal gave up or found too few rows. Some allowed rows may be NULL, but only a scan can tell.
        short => {
            let mut outcome = scan();
            outcome.visited += short.map_or(compared, |short| short.visited);
            SearchOutcome { expected, ..outcome }
        }
    }
}

/// The result of one traversal.
struct Walked {
    outcome: SearchOutcome,
    /// The expected share of the results that the error of the codes has hidden.
    hidden: f32,
}

/// Traverses the graph by its coarsest codes, and again by finer ones or the full vectors for as long as their error may hide
/// results. Returns `None` if a traversal gave up.
pub(super) fn with_scorer(
    graph: &HnswGraph,
    request: &SearchRequest<'_>,
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<SearchOutcome> {
    let file = &graph.file;
    scratch.forget_comparisons();
    let (walked, hidden_max) = match &graph.coder {
        NodesCoder::Full => return Some(with_full_vectors(graph, request, scratch, plan)?.outcome),
        NodesCoder::Rabitq(coder) => {
            let asked = coder.ask(file.section(Section::Codes), file.header.code_stride(), request.query);
            let deviations = likely(&asked);
            let pruner = RabitqPruner { asked, deviations, node: only_nodes };
            let lowers: Lowers<'_> = &|found, to| lowers_of(&pruner, found, to);
            (walk(graph, request, &pruner.asked, Some(lowers), scratch, plan)?, HIDDEN_BY_RABITQ_MAX)
        }
        NodesCoder::Scalar(whole, upper) => {
            let mut prepared = std::mem::take(&mut scratch.query_f32);
            whole.prepare(request.query, &mut prepared);
            let by_halves =
                upper.as_ref().map(|it| with_upper_halves(graph, it, request, &prepared, scratch, plan));
            let walked = match by_halves {
                Some(Some(walked)) if walked.hidden <= HIDDEN_BY_NIBBLES_MAX => {
                    Some((walked, HIDDEN_BY_NIBBLES_MAX))
                }
                Some(None) => None,
                _ => {
                    with_scalar_scorer(graph, whole, request, &prepared, scratch, plan).zip(Some(HIDDEN_MAX))
                }
            };
            scratch.query_f32 = prepared;
            walked?
        }
    };
    if walked.hidden <= hidden_max {
        return Some(walked.outcome);
    }
    let mut outcome = with_full_vectors(graph, request, scratch, plan)?.outcome;
    // The traversals may have ended in different regions.
    merge(&mut outcome.neighbors, walked.outcome.neighbors, request.k);
    Some(outcome)
}

fn with_full_vectors(
    graph: &HnswGraph,
    request: &SearchRequest<'_>,
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<Walked> {
    let rows = NodeRows::of(&graph.file);
    let row = |node: u32| rows.of_node(node).first().unwrap_or(node);
    let scorer = FullScorer { asked: RowScorer::new(request.vectors, graph.metric(), request.query), row };
    let lowers: Lowers<'_> =
        &|found, to| to.iter_mut().zip(found).for_each(|(to, it)| *to = it.score().into());
    walk(graph, request, &scorer, Some(lowers), scratch, plan)
}

fn with_scalar_scorer(
    graph: &HnswGraph,
    quantizer: &Quantizer,
    request: &SearchRequest<'_>,
    prepared: &[f32],
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<Walked> {
    let codes = scalar_codes(&graph.file);
    if graph.metric() == Metric::L1 {
        let mut query = std::mem::take(&mut scratch.query_u8);
        query.clear();
        query.resize(codes.stride, 0);
        quantizer.encode(prepared, &mut query);
        let scorer = L1Scorer { codes, query: &query, step: quantizer.l1_step() };
        let outcome = walk(graph, request, &scorer, None, scratch, plan);
        scratch.query_u8 = query;
        return outcome;
    }
    let mut query = std::mem::take(&mut scratch.query_i8);
    let (scorer, unit) = whole_code_scorer(graph, quantizer, prepared, &mut query);
    let errors = graph.file.code_errors();
    let outcome = if errors.is_empty() {
        walk(graph, request, &scorer, None, scratch, plan)
    } else {
        let rounded = (scorer.query.into(), unit);
        let pruner =
            ScalarPruner::new(graph.metric(), quantizer, codes, errors, prepared, rounded, only_nodes);
        walk(graph, request, &scorer, Some(&|found, to| lowers_of(&pruner, found, to)), scratch, plan)
    };
    scratch.query_i8 = query;
    outcome
}

/// Rounds a prepared query into `query`. Returns its scorer over whole codes, and the unit of the rounding.
pub(super) fn whole_code_scorer<'a>(
    graph: &'a HnswGraph,
    quantizer: &Quantizer,
    prepared: &[f32],
    query: &'a mut Vec<i8>,
) -> (ProductScorer<'a>, f32) {
    let codes = scalar_codes(&graph.file);
    query.clear();
    query.resize(codes.stride, 0);
    let unit = quantizer.round(prepared, query);
    let (form, left_out) = quantizer.search_form(prepared, query, unit);
    (ProductScorer { codes, query, form, left_out, error: None }, unit)
}

/// Traverses by the high nibbles of the codes. Their known error tells which candidates are not worth reranking.
fn with_upper_halves(
    graph: &HnswGraph,
    upper: &Quantizer,
    request: &SearchRequest<'_>,
    prepared: &[f32],
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<Walked> {
    let mut query = std::mem::take(&mut scratch.query_i8);
    let (scorer, error) = high_nibble_scorer(graph, upper, prepared, &mut query);
    let outcome =
        walk(graph, request, &scorer, Some(&|found, to| scorer.lowers(error, found, to)), scratch, plan);
    scratch.query_i8 = query;
    outcome
}

/// Rounds a prepared query into `query`. Returns its scorer over high nibbles, and the error of those scores.
pub(super) fn high_nibble_scorer<'a>(
    graph: &'a HnswGraph,
    upper: &Quantizer,
    prepared: &[f32],
    query: &'a mut Vec<i8>,
) -> (ProductScorer<'a>, UpperError) {
    let (header, codes) = (&graph.file.header, upper_halves(&graph.file));
    query.clear();
    query.resize(codes.stride, 0);
    let unit = upper.round(prepared, query);
    let (form, left_out) = upper.search_form(prepared, query, unit);
    let error = UpperError::new(header.metric, upper, distance::norm(prepared), header.upper_error);
    (ProductScorer { codes, query, form, left_out: left_out - error.bias as f32, error: Some(error) }, error)
}

/// Scores every allowed row by its high nibbles, and reranks the `count` nearest. A row whose code is clipped or missing is
/// compared in full. Returns `None` if that may have missed a result.
fn scan_high_nibbles(graph: &HnswGraph, request: &SearchRequest<'_>, count: usize) -> Option<SearchOutcome> {
    let NodesCoder::Scalar(whole, Some(upper)) = &graph.coder else { return None };
    let (mut prepared, mut query, nodes) = (Vec::new(), Vec::new(), RowNodes::of(graph));
    whole.prepare(request.query, &mut prepared);
    let (scorer, error) = high_nibble_scorer(graph, upper, &prepared, &mut query);
    let outliers = outliers(graph, whole);
    let full = RowScorer::new(request.vectors, graph.metric(), request.query);
    let mut top = TopK::new(request.k);
    let gathered =
        request.aids.gathered.and_then(|source| source()).filter(|it| it.is_of(graph)).zip(request.allowed);
    let found = if let Some((found, outliers)) =
        gathered.and_then(|(it, allowed)| it.scan(&scorer, allowed, count))
    {
        for row in outliers.into_iter().filter(|row| request.vectors.is_present(*row)) {
            top.push(full.score(row), row);
        }
        found
    } else {
        let coded = allowed_rows(request.vectors, request.allowed).filter_map(|row| {
            let node = nodes.of_row(row).filter(|_| outliers.is_empty() || !outliers.contains(row));
            if node.is_none() {
                top.push(full.score(row), row);
            }
            node
        });
        nearest_nodes(&scorer, coded, count)
    };
    let lowers: Lowers<'_> = &|found, to| scorer.lowers(error.doubled(), found, to);
    let (neighbors, hidden) = reranked(graph, request, (&found, &scorer), Some(lowers));
    for neighbor in neighbors {
        top.push(neighbor.score, neighbor.row);
    }
    if let Some(last) = found.get(count - 1) {
        // `hidden` rests on the results of this segment, of which a cutoff may have left none.
        let beyond = error.lower(f64::from(last.score()) + f64::from(scorer.left_out));
        let cutoff = request.effort.cutoff.filter(|cutoff| top.bound().is_none_or(|own| cutoff.score < own));
        if hidden > HIDDEN_FROM_SCAN_MAX || cutoff.is_some_and(|cutoff| beyond <= f64::from(cutoff.score)) {
            return None;
        }
    }
    let (neighbors, visited) = (top.into_neighbors(), request.survivors().into());
    Some(SearchOutcome { neighbors, visited, strategy: Strategy::CodeScan, expected: None })
}

/// The rows whose code is clipped or missing. Reading the error of each code during a scan would cost one more cache miss for
/// every row.
pub(super) fn outliers<'g>(graph: &'g HnswGraph, whole: &Quantizer) -> &'g RowSet {
    graph.outliers.get_or_init(|| {
        let (errors, error_max) = (graph.file.code_errors(), CLIPPED_ERROR * whole.lost().0.sqrt() as f32);
        let is_unclipped =
            |node: u32| errors.get(node as usize).is_some_and(|[error, _]| *error <= error_max);
        let nodes = RowNodes::of(graph);
        RowSet::from_fn(graph.rows(), |row| !nodes.of_row(row).is_some_and(is_unclipped))
    })
}

/// Compares the allowed outliers in full, as a scan would have done.
pub(super) fn nearest_outliers(graph: &HnswGraph, request: &SearchRequest<'_>) -> Vec<Neighbor> {
    let (NodesCoder::Scalar(whole, _), Some(allowed)) = (&graph.coder, request.allowed) else {
        return Vec::new();
    };
    if outliers(graph, whole).is_empty() {
        return Vec::new();
    }
    let full = RowScorer::new(request.vectors, graph.metric(), request.query);
    let mut top = TopK::new(request.k);
    for row in
        allowed_rows(request.vectors, Some(outliers(graph, whole))).filter(|row| allowed.contains(*row))
    {
        top.push(full.score(row), row);
    }
    top.into_neighbors()
}

/// Keeps the best `k` rows of two results.
pub(super) fn merge(neighbors: &mut Vec<Neighbor>, others: Vec<Neighbor>, k: usize) {
    neighbors.extend(others);
    neighbors.sort_unstable_by(|a, b| compare_scores(a.score, b.score).then(a.row.cmp(&b.row)));
    neighbors.dedup_by_key(|neighbor| neighbor.row);
    neighbors.truncate(k);
}

/// The row-to-node mapping for a pruner that is only given nodes.
pub(super) fn only_nodes(_row: u32) -> Option<u32> {
    None
}

/// Writes lower bounds for the scores of candidates; see [`Sketch::lowers`].
pub(super) fn lowers_of(pruner: &impl Sketch, found: &[Candidate], lowers: &mut [f64; BLOCK]) {
    let mut nodes = [0; BLOCK];
    nodes.iter_mut().zip(found).for_each(|(node, candidate)| *node = candidate.point());
    pruner.lowers(&nodes[..found.len()], lowers);
}

/// Descends to the lowest level or continues an earlier traversal, walks there and compares what was found in full.
fn walk(
    graph: &HnswGraph,
    request: &SearchRequest<'_>,
    scorer: &impl Scorer,
    lowers: Option<Lowers<'_>>,
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<Walked> {
    let file = &graph.file;
    let header = &file.header;
    let rows = NodeRows::of(file);
    let is_two_hop = plan.two_hop && plan.within_cutoff.is_none() && request.allowed.is_some();
    let kind = Kind { precision: scorer.precision(), is_two_hop };
    let earlier = request.earlier(kind);
    let start = origin(file, scorer, earlier.as_deref(), scratch)?;
    let links = lowest_level(graph);
    let ef = request.effort.ef;
    let left_out = left_out(header, request.query) - scorer.limit(0.0);
    let stopping_rule = StoppingRule::new(header.growth, request.k, ef, left_out, scorer.blurred());
    let cutoff = request.effort.cutoff.map_or(f32::INFINITY, |cutoff| scorer.limit(cutoff.score));
    // Deleted rows around the query would otherwise use up the candidates that are expanded in any case.
    let per_nearer = request.effort.cutoff.filter(|it| it.is_of_other_shards).map(|_| EXPANDED_PER_NEARER);
    let ending =
        Ending { cutoff, looked_from: plan.looked_from, per_nearer, stopping_rule: Some(stopping_rule) };
    let found_by_heap;
    let (found, strategy): (&[Candidate], Strategy) = match request.allowed {
        None if ef <= SORTED_BEAM_MAX => {
            scratch.begin(&links, start);
            (beam_onward(&links, scorer, ef, ending, scratch), Strategy::Graph)
        }
        None => {
            let limits = (ending, Patience::ENDLESS);
            found_by_heap = filtered_beam(&links, scorer, start, ef, limits, |_| true, scratch)?;
            (&found_by_heap, Strategy::Graph)
        }
        Some(allowed) if let Some(reach) = plan.within_cutoff => {
            let allowed = AllowedNodes::new(allowed, rows);
            let keep = |node| allowed.contains(node);
            scratch.begin(&links, start);
            let limits = (request.effort.cutoff?.score, reach);
            (beam_within_cutoff(&links, (scorer, lowers?), limits, keep, scratch)?, Strategy::FilteredGraph)
        }
        Some(allowed) => {
            let allowed = AllowedNodes::new(allowed, rows);
            let keep = |node| allowed.contains(node);
            let wanted = request.k.min(request.survivors() as usize);
            let found = if plan.two_hop {
                two_hop_beam(&links, scorer, start, ef, ending, &allowed, scratch)?
            } else {
                let mut kept = 0;
                if stopping_rule.ends_early() && plan.share >= MOST_ROWS && ef <= SORTED_BEAM_MAX {
                    let ending = ending.among(plan.share);
                    kept = beam_of_some(&links, scorer, start, ef, ending, keep, scratch).len();
                }
                if kept >= wanted {
                    &scratch.beam[..kept]
                } else {
                    let limits = (ending, plan.patience);
                    found_by_heap = filtered_beam(&links, scorer, start, ef, limits, keep, scratch)?;
                    &found_by_heap
                }
            };
            // With a cutoff, the caller cannot tell from a short result that the traversal has met too few allowed nodes.
            if request.effort.cutoff.is_some() && found.len() < wanted {
                return None;
            }
            (found, Strategy::FilteredGraph)
        }
    };
    let found = with_longest(graph, request, scorer, found);
    let (neighbors, hidden) = reranked(graph, request, (&found, scorer), lowers);
    let last = found.get(request.k - 1).map_or(cutoff, |last| last.score().min(cutoff));
    let depth = || scratch.beam.iter().filter(|candidate| candidate.score() <= last).count();
    if is_out_of_reach(graph, request.vectors, depth) {
        return None;
    }
    request.save(kind, scratch);
    let outcome = SearchOutcome { neighbors, visited: scratch.compared_in_all(), strategy, expected: None };
    Some(Walked { outcome, hidden })
}

/// The candidates of a traversal, with the allowed ones of the [longest nodes](longest_nodes) that are as near.
fn with_longest<'a>(
    graph: &HnswGraph,
    request: &SearchRequest<'_>,
    scorer: &impl Scorer,
    found: &'a [Candidate],
) -> Cow<'a, [Candidate]> {
    let longest = longest_nodes(graph, request.vectors);
    if longest.is_empty() || found.is_empty() {
        return Cow::Borrowed(found);
    }
    let allowed = request.allowed.map(|allowed| AllowedNodes::new(allowed, NodeRows::of(&graph.file)));
    let longest = longest.iter().copied().filter(|node| allowed.as_ref().is_none_or(|it| it.contains(*node)));
    let mut all = nearest_nodes(scorer, longest, found.len());
    all.extend(found.iter().map(|candidate| candidate.unmarked()));
    // The two scores of a node may differ in their rounding.
    all.sort_unstable_by_key(|candidate| candidate.point());
    all.dedup_by_key(|candidate| candidate.point());
    all.sort_unstable();
    all.truncate(found.len());
    Cow::Owned(all)
}

/// The best rows of some candidates, and the expected share of the results that the error of their scores has hidden.
pub(super) fn reranked(
    graph: &HnswGraph,
    request: &SearchRequest<'_>,
    (found, scorer): (&[Candidate], &impl Scorer),
    lowers: Option<Lowers<'_>>,
) -> (Vec<Neighbor>, f32) {
    let (header, rows) = (&graph.file.header, NodeRows::of(&graph.file));
    let (neighbors, errors) = rerank(request, header.metric, (found, scorer), &rows, lowers);
    let cutoff = request.effort.cutoff.map_or(f32::INFINITY, |cutoff| cutoff.score);
    let results = &neighbors[..neighbors.partition_point(|it| it.score <= cutoff)];
    let misses = match found.last().filter(|_| found.len() < header.nodes as usize) {
        Some(edge) => errors.expected_misses(results, edge.score(), |score| scorer.limit(score)),
        None => 0.0,
    };
    (neighbors, misses / request.k as f32)
}

/// Returns the offset that turns a negative inner product into a multiple of a squared distance, if all vectors have one length.
/// That distance is to the query scaled to the same length, which does not change the order. Returns 0 for other graphs.
fn left_out(header: &Header, query: &[f32]) -> f32 {
    if header.length > 0.0 { (distance::dot(query, query) * header.length).sqrt() } else { 0.0 }
}

pub(super) fn lowest_level(graph: &HnswGraph) -> FrozenLinks<'_> {
    let header = &graph.file.header;
    FrozenLinks { links: graph.file.numbers(Section::Links), degree: header.degree(), points: header.nodes }
}

/// Where a traversal of the lowest level begins. `None` in a damaged file.
pub(super) fn origin<'a>(
    file: &GraphFile,
    scorer: &impl Scorer,
    earlier: Option<&'a SavedWalk>,
    scratch: &mut Scratch,
) -> Option<Origin<'a>> {
    match earlier {
        Some(earlier) => Some(Origin::Earlier(earlier)),
        None => descend(file, scorer, &mut scratch.compared_before).map(Origin::Point),
    }
}

/// Descends through the upper levels to the node at which the lowest level's traversal starts. Returns `None` in a damaged file.
fn descend(file: &GraphFile, scorer: &impl Scorer, visited: &mut u64) -> Option<u32> {
    let header = &file.header;
    let (nodes, upper) = (file.numbers(Section::UpperNodes), file.numbers(Section::UpperLinks));
    if header.level_counts.is_empty() {
        return (header.nodes > 0).then_some(0);
    }
    let scorer = SlotScorer { scorer, nodes, points: header.nodes };
    let mut slot = 0;
    for level in (1..=header.level_counts.len()).rev() {
        let links = FrozenLinks {
            links: upper.get(header.level_range(level))?,
            degree: header.upper_degree(),
            points: header.level_counts[level - 1],
        };
        slot = greedy(&links, &scorer, slot, visited);
    }
    nodes.get(slot as usize).copied().filter(|node| *node < header.nodes)
}

struct SlotScorer<'a, S> {
    scorer: &'a S,
    nodes: &'a [u32],
    points: u32,
}

impl<S: Scorer> Scorer for SlotScorer<'_, S> {
    fn score(&self, slot: u32) -> f32 {
        match self.nodes.get(slot as usize) {
            Some(node) if *node < self.points => self.scorer.score(*node),
            _ => f32::NAN,
        }
    }

    fn scores(&self, slots: [u32; 4]) -> [f32; 4] {
        let nodes = slots.map(|slot| self.nodes.get(slot as usize).copied().unwrap_or(u32::MAX));
        if nodes.iter().all(|node| *node < self.points) {
            return self.scorer.scores(nodes);
        }
        slots.map(|slot| self.score(slot))
    }

    fn prefetch(&self, slot: u32) {
        if let Some(node) = self.nodes.get(slot as usize) {
            self.scorer.prefetch(*node);
        }
    }
}
