//! One search of an opened graph: the way that is planned, the walk over codes, and the comparison of what it
//! found with the vectors themselves.

use super::codes::Quantizer;
use super::format::{GraphFile, Header, Section};
use super::high_nibbles::UpperError;
use super::plan::{Patience, Plan, SORTED_BEAM_MAX};
use super::rabitq_codes::RabitqPruner;
use super::rows::NodeRows;
use super::scalar_pruner::ScalarPruner;
use super::scorers::{FullScorer, L1Scorer, ProductScorer, Scorer};
use super::scratch::Scratch;
use super::sketch::{Certainty, answers, likely, scalar_codes, sketch, upper_halves};
use super::stopping_rule::StoppingRule;
use super::two_hop::two_hop_beam;
use super::walk::{Candidate, Ending, FrozenLinks, beam, beam_of_some, filtered_beam, greedy};
use super::{HnswGraph, NodesCoder};
use crate::bound_pruning::{BLOCK, Sketch, pruned_outcome};
use crate::scorer::RowScorer;
use crate::segment::exact_outcome;
use crate::{Effort, Metric, Rival, RowSet, SearchOutcome, Strategy, TopK, VectorColumn, distance};
use std::cell::RefCell;
use std::collections::HashMap;

/// From this share of allowed rows on the others are few enough to be sorted among them.
const MOST_ROWS: f64 = 0.5;

/// What to look for.
pub(super) struct Question<'a> {
    pub(super) vectors: &'a VectorColumn,
    pub(super) query: &'a [f32],
    pub(super) k: usize,
    pub(super) effort: Effort,
    pub(super) allowed: Option<&'a RowSet>,
}

impl Question<'_> {
    /// Rows that can be an answer.
    fn survivors(&self) -> u32 {
        self.allowed.map_or(self.vectors.present(), RowSet::len).min(self.vectors.present())
    }

    /// Whether all rows can: then a walk keeps all nodes.
    fn is_everything(&self) -> bool {
        self.allowed.is_none_or(|allowed| allowed.len() == self.vectors.rows())
    }

    /// What ends a walk sooner: one that keeps only some of the nodes goes on, whatever others have.
    fn rival(&self) -> Option<Rival> {
        self.effort.rival.filter(|_| self.is_everything())
    }

    /// The way to answer it.
    pub(super) fn plan(&self, graph: &HnswGraph) -> Plan {
        let (header, element) = (&graph.file.header, self.vectors.element());
        Plan::new(header, element, self.k, self.effort.ef, self.survivors(), self.rival())
    }
}

pub(super) fn search(graph: &HnswGraph, question: &Question<'_>) -> SearchOutcome {
    let metric = graph.metric();
    let Question { vectors, query, k, allowed, .. } = *question;
    if !answers(graph, vectors, query) || k == 0 {
        return exact_outcome(vectors, metric, query, k, allowed);
    }
    let plan = question.plan(graph);
    let rival = question.effort.rival.map(|rival| rival.score);
    let by_codes = || plan.by_codes.then(|| sketch(graph, vectors, query, Certainty::Likely)).flatten();
    let exact = || match by_codes() {
        Some(sketch) => pruned_outcome(&sketch, vectors, metric, query, k, allowed, rival),
        None => exact_outcome(vectors, metric, query, k, allowed),
    };
    if plan.exact {
        return SearchOutcome { expected: allowed.map(|_| plan.expected), ..exact() };
    }
    let question = Question {
        allowed: allowed.filter(|_| !question.is_everything()),
        effort: Effort { ef: plan.ef, rival: question.rival(), ..question.effort },
        ..*question
    };
    let mut scratch = Scratch::take();
    let outcome = with_scorer(graph, &question, &mut scratch, &plan);
    let compared = scratch.compared_in_all();
    drop(scratch);
    let expected = question.allowed.map(|_| plan.expected);
    let wanted = k.min(question.survivors() as usize);
    match outcome {
        // Beside other segments perhaps none is near enough.
        Some(outcome) if outcome.neighbors.len() >= wanted || question.effort.rival.is_some() => {
            SearchOutcome { expected, ..outcome }
        }
        // The walk gave up, or found too few: perhaps some of the survivors are NULL, perhaps not.
        short => {
            let mut outcome = exact();
            outcome.visited += short.map_or(compared, |short| short.visited);
            SearchOutcome { expected, ..outcome }
        }
    }
}

/// Walks with what the file's codes are compared by. `None` when the walk gave up.
pub(super) fn with_scorer(
    graph: &HnswGraph,
    question: &Question<'_>,
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<SearchOutcome> {
    let (file, metric) = (&graph.file, graph.file.header.metric);
    let Question { vectors, query, .. } = *question;
    match &graph.coder {
        NodesCoder::Full => {
            let rows = NodeRows::of(file);
            let row = |node: u32| rows.of_node(node).first().unwrap_or(node);
            let scorer = FullScorer { asked: RowScorer::new(vectors, metric, query), row };
            walk(graph, question, &scorer, None, scratch, plan)
        }
        NodesCoder::Rabitq(coder) => {
            let asked = coder.ask(file.section(Section::Codes), file.header.code_stride(), query);
            let deviations = likely(&asked);
            let pruner = RabitqPruner { asked, deviations, node: only_nodes };
            walk(
                graph,
                question,
                &pruner.asked,
                Some(&|found, to| lowers_of(&pruner, found, to)),
                scratch,
                plan,
            )
        }
        NodesCoder::Scalar(whole, upper) => {
            let mut prepared = std::mem::take(&mut scratch.query_f32);
            whole.prepare(query, &mut prepared);
            let by_halves = upper
                .as_ref()
                .and_then(|upper| with_upper_halves(graph, upper, question, &prepared, scratch, plan));
            let outcome = by_halves.unwrap_or_else(|| {
                let before = if upper.is_some() { scratch.compared_in_all() } else { 0 };
                let outcome = with_scalar_scorer(graph, whole, question, &prepared, scratch, plan);
                outcome.map(|outcome| SearchOutcome { visited: outcome.visited + before, ..outcome })
            });
            scratch.query_f32 = prepared;
            outcome
        }
    }
}

fn with_scalar_scorer(
    graph: &HnswGraph,
    quantizer: &Quantizer,
    question: &Question<'_>,
    prepared: &[f32],
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<SearchOutcome> {
    let codes = scalar_codes(&graph.file);
    if graph.metric() == Metric::L1 {
        let mut query = std::mem::take(&mut scratch.query_u8);
        query.clear();
        query.resize(codes.stride, 0);
        quantizer.encode(prepared, &mut query);
        let scorer = L1Scorer { codes, query: &query, step: quantizer.l1_step() };
        let outcome = walk(graph, question, &scorer, None, scratch, plan);
        scratch.query_u8 = query;
        return outcome;
    }
    let mut query = std::mem::take(&mut scratch.query_i8);
    query.clear();
    query.resize(codes.stride, 0);
    let unit = quantizer.round(prepared, &mut query);
    let (form, left_out) = quantizer.search_form(prepared, &query, unit);
    let scorer = ProductScorer { codes, query: &query, form, left_out, error: None };
    let errors = graph.file.code_errors();
    let outcome = if errors.is_empty() {
        walk(graph, question, &scorer, None, scratch, plan)
    } else {
        let rounded = (query.as_slice().into(), unit);
        let pruner =
            ScalarPruner::new(graph.metric(), quantizer, codes, errors, prepared, rounded, only_nodes);
        walk(graph, question, &scorer, Some(&|found, to| lowers_of(&pruner, found, to)), scratch, plan)
    };
    scratch.query_i8 = query;
    outcome
}

/// By the high nibbles of codes. How wrong these are says which candidates are not worth comparing in full. `None` among near copies, which they do
/// not tell apart.
fn with_upper_halves(
    graph: &HnswGraph,
    upper: &Quantizer,
    question: &Question<'_>,
    prepared: &[f32],
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<Option<SearchOutcome>> {
    let header = &graph.file.header;
    let codes = upper_halves(&graph.file);
    let mut query = std::mem::take(&mut scratch.query_i8);
    query.clear();
    query.resize(codes.stride, 0);
    let unit = upper.round(prepared, &mut query);
    let (form, left_out_of_scores) = upper.search_form(prepared, &query, unit);
    let error = UpperError::new(header.metric, upper, distance::norm(prepared), header.upper_error);
    let left_out_of_scores = left_out_of_scores - error.bias as f32;
    let scorer =
        ProductScorer { codes, query: &query, form, left_out: left_out_of_scores, error: Some(error) };
    let outcome =
        walk(graph, question, &scorer, Some(&|found, to| scorer.lowers(error, found, to)), scratch, plan);
    let blurred = scorer.blurred();
    scratch.query_i8 = query;
    let kth = outcome.as_ref().and_then(|outcome| outcome.neighbors.get(question.k - 1)).map(|kth| kth.score);
    let bound = nearer(kth, question.effort.rival.map(|rival| rival.score));
    let far = bound.map_or(f32::INFINITY, |bound| bound + left_out(header, question.query));
    (far > blurred).then_some(outcome)
}

/// For a pruner that is asked for nodes.
fn only_nodes(_row: u32) -> Option<u32> {
    None
}

/// Writes numbers that the scores of some candidates, [`BLOCK`] at most, are surely not below, or hardly ever.
type Lowers<'a> = &'a dyn Fn(&[Candidate], &mut [f64; BLOCK]);

/// What codes say of candidates: see [`Sketch::lowers`].
fn lowers_of(pruner: &impl Sketch, found: &[Candidate], lowers: &mut [f64; BLOCK]) {
    let mut nodes = [0; BLOCK];
    nodes.iter_mut().zip(found).for_each(|(node, candidate)| *node = candidate.point());
    pruner.lowers(&nodes[..found.len()], lowers);
}

/// Descends to the lowest level, walks there and compares what was found in full.
fn walk(
    graph: &HnswGraph,
    question: &Question<'_>,
    scorer: &impl Scorer,
    lowers: Option<Lowers<'_>>,
    scratch: &mut Scratch,
    plan: &Plan,
) -> Option<SearchOutcome> {
    let file = &graph.file;
    let header = &file.header;
    let rows = NodeRows::of(file);
    scratch.compared_before = 0;
    let start = descend(file, scorer, &mut scratch.compared_before)?;
    let links =
        FrozenLinks { links: file.numbers(Section::Links), degree: header.degree(), points: header.nodes };
    let ef = question.effort.ef;
    let left_out = left_out(header, question.query) - scorer.limit(0.0);
    let stopping_rule = StoppingRule::new(header.growth, question.k, ef, left_out, scorer.blurred());
    let crowds = RefCell::default();
    let found_by_heap;
    let (found, strategy): (&[Candidate], Strategy) = match question.allowed {
        None if ef <= SORTED_BEAM_MAX => {
            let rival = question.effort.rival.map_or(f32::INFINITY, |rival| scorer.limit(rival.score));
            let ending = Ending { rival, looked_from: plan.looked_from, stopping_rule: Some(stopping_rule) };
            (beam(&links, scorer, &[start], ef, ending, scratch), Strategy::Graph)
        }
        None => {
            found_by_heap = filtered_beam(&links, scorer, start, ef, Patience::ENDLESS, |_| true, scratch)?;
            (&found_by_heap, Strategy::Graph)
        }
        Some(allowed) => {
            let keep = |node| is_allowed(allowed, node, &rows, &crowds);
            let wanted = question.k.min(question.survivors() as usize);
            let found = if plan.two_hop {
                let ending = Ending { stopping_rule: Some(stopping_rule), ..Ending::LAST };
                two_hop_beam(&links, scorer, start, ef, ending, keep, scratch)?
            } else {
                let mut kept = 0;
                if stopping_rule.ends_early() && plan.share >= MOST_ROWS && ef <= SORTED_BEAM_MAX {
                    let ending =
                        Ending { stopping_rule: Some(stopping_rule.among(plan.share)), ..Ending::LAST };
                    kept = beam_of_some(&links, scorer, start, ef, ending, keep, scratch).len();
                    if kept < wanted {
                        scratch.compared_before = scratch.compared_in_all();
                    }
                }
                if kept >= wanted {
                    &scratch.beam[..kept]
                } else {
                    found_by_heap = filtered_beam(&links, scorer, start, ef, plan.patience, keep, scratch)?;
                    &found_by_heap
                }
            };
            (found, Strategy::FilteredGraph)
        }
    };
    let neighbors = compare_in_full(question, header.metric, found, &rows, lowers);
    Some(SearchOutcome { neighbors, visited: scratch.compared_in_all(), strategy, expected: None })
}

/// Whether a filter lets any row of a node through. The answer for a node of many rows is kept: a walk meets it again and again.
#[inline(always)]
fn is_allowed(
    allowed: &RowSet,
    node: u32,
    rows: &NodeRows<'_>,
    crowds: &RefCell<HashMap<u32, bool>>,
) -> bool {
    let own = rows.of_node(node);
    let any = || own.any(|row| allowed.contains(row));
    if own.is_crowd() { *crowds.borrow_mut().entry(node).or_insert_with(any) } else { any() }
}

/// What makes half a squared distance of a negative inner product, where all vectors have one length: that to the query if it had this length, too, as how long
/// it is changes no order.
fn left_out(header: &Header, query: &[f32]) -> f32 {
    if header.length > 0.0 { (distance::dot(query, query) * header.length).sqrt() } else { 0.0 }
}

/// From the top to the node where the walk at the lowest level starts. `None` in a damaged file.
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

/// The lower of two bounds.
fn nearer(a: Option<f32>, b: Option<f32>) -> Option<f32> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}

/// Scores the candidates' rows by the vectors themselves and keeps the best. Candidates come the nearest first: once there are
/// enough rows, the codes of most of the others say that they are no better.
fn compare_in_full(
    question: &Question<'_>,
    metric: Metric,
    found: &[Candidate],
    rows: &NodeRows<'_>,
    lowers: Option<Lowers<'_>>,
) -> Vec<crate::Neighbor> {
    const AHEAD: usize = 2;
    let rival = question.effort.rival.map(|rival| rival.score);
    let vectors = question.vectors;
    let asked = RowScorer::new(vectors, metric, question.query);
    let mut top = TopK::new(question.k);
    let mut known = [f64::NEG_INFINITY; BLOCK];
    // Those of the first have nothing to be compared with yet.
    let unlimited = if rival.is_some() { 0 } else { question.k.min(found.len()) };
    for (at, candidate) in found.iter().enumerate() {
        if let (Some(lowers), Some(turn)) = (lowers, at.checked_sub(unlimited)) {
            if turn % BLOCK == 0 {
                lowers(&found[at..found.len().min(at + BLOCK)], &mut known);
            }
            if nearer(top.bound(), rival).is_some_and(|bound| known[turn % BLOCK] > f64::from(bound)) {
                continue;
            }
        }
        let lower_ahead = at.checked_sub(unlimited).and_then(|turn| known.get(turn % BLOCK + AHEAD));
        let is_excluded = lower_ahead
            .zip(nearer(top.bound(), rival))
            .is_some_and(|(lower, bound)| *lower > f64::from(bound));
        if let Some(ahead) = found.get(at + AHEAD).filter(|_| !is_excluded)
            && let Some(row) = rows.of_node(ahead.point()).first()
        {
            asked.prefetch(row);
        }
        // One comparison for all rows of a node: their vectors are the same.
        let mut score = None;
        for row in rows.of_node(candidate.point()).iter() {
            if question.allowed.is_some_and(|allowed| !allowed.contains(row)) {
                continue;
            }
            if vectors.is_present(row) {
                top.push(*score.get_or_insert_with(|| asked.score(row)), row);
            }
        }
    }
    top.into_neighbors()
}
