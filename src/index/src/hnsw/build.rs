//! Builds a graph file from a vector column: selects the rows, links and encodes them, and writes the file.

use super::calibrate::widths;
use super::codes::{Codes, Form};
use super::encoded::Encoded;
use super::format::{CodeKind, Header, ROWS_MAX, WIDTH_MAX, scalar_stride, write};
use super::grow::{Distances, Graph, grow};
use super::kept::{Earlier, Kept};
use super::nodes::Nodes;
use super::rabitq_codes::{NodeCoder, SEED, stride};
use super::refine::refine;
use super::repair::{Seen, repair};
use super::scorers::FullScorer;
use super::stopping_rule::{Surroundings, surroundings};
use super::walk::FrozenLinks;
use super::{BuildControl, BuildStats, HnswParams, Quantization, batch};
use crate::mapped::as_bytes;
use crate::scorer::{RowScorer, score_rows};
use crate::{Metric, RowSet, VectorColumn, distance};
use quiver_base::{Error, Reservation, Result, SqlState};
use std::cell::LazyCell;
use std::io::Write;

/// The approximate number of vectors that are sampled to test whether all have the same length.
const LENGTHS_ASKED: usize = 1000;
/// Lengths count as equal up to this ratio of their squares, because normalised half-precision vectors differ slightly.
const SAME_LENGTH: f32 = 1.01;

/// Insertion is more precise with a second code of each node, rounded as a query. It has those if the build then takes at most
/// this share of the memory limit, and uses the short codes of a batch build otherwise.
const TWO_CODES_SHARE: usize = 3;
/// The memory for a node besides its code and its lowest level: the terms and errors of the code, upper levels, row numbers and
/// marks.
const NODE_BYTES: usize = 72;

/// The data and the parameters of a build.
pub(super) struct Input<'a> {
    pub(super) vectors: &'a VectorColumn,
    pub(super) metric: Metric,
    pub(super) params: HnswParams,
    /// The rows to link, or `None` for all rows.
    pub(super) only: Option<&'a RowSet>,
    /// Earlier graphs to reuse. The links of the first one are kept.
    pub(super) earlier: &'a [Earlier<'a>],
}

pub(super) fn build(input: &Input<'_>, control: &BuildControl, out: &mut dyn Write) -> Result<BuildStats> {
    let Input { vectors, metric, params, only, earlier } = *input;
    params.check(metric)?;
    if vectors.rows() >= ROWS_MAX {
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many rows for one hnsw graph"));
    }
    let codes = params.quantization.codes(metric, vectors.dim(), vectors.element());
    // Coarser codes give worse links, and full vectors are slower. Linking therefore ignores the `quantization` option.
    let linked_by = match codes {
        CodeKind::Scalar8 => CodeKind::Scalar8,
        _ => Quantization::Auto.codes(metric, vectors.dim(), vectors.element()),
    };
    let bytes = memory_bytes(input, linked_by);
    let _memory = control.memory.try_reserve("Building an hnsw index", bytes)?;
    let nodes = Nodes::of(vectors, metric, only);
    let mut header = Header {
        metric,
        params,
        codes,
        dim: vectors.dim(),
        rows: vectors.rows(),
        nodes: nodes.count(),
        linked_rows: nodes.rows.len() as u32,
        identity: nodes.count() == vectors.rows(),
        level_counts: Vec::new(),
        seed: 0,
        widths: [1.0; 3],
        growth: 0.0,
        length: if metric == Metric::InnerProduct {
            common_length(vectors, &nodes.first_rows(), LENGTHS_ASKED)
        } else {
            0.0
        },
        upper_error: 0.0,
    };
    // Under the inner product of vectors of different lengths, nearly all links lead to the few longest vectors. Kept links would
    // lead to the longest ones of their own graph only, and a search would miss those of the other graphs.
    let links_are_local = metric != Metric::InnerProduct || header.length > 0.0;
    let kept = Kept::new(earlier, &nodes, vectors)?.filter(|_| links_are_local);
    let exact = &FullDistances { vectors, metric, nodes: &nodes };
    let ((graph, around), scalar) = match linked_by {
        CodeKind::Full => (link(&header, (exact, None), kept, control)?, None),
        _ => {
            let (linked, scalar) = link_by_codes(&header, exact, kept, bytes, control)?;
            (linked, Some(scalar))
        }
    };
    header.level_counts.clone_from(&graph.level_counts);
    // The error of RaBitQ codes exceeds the margin of a stopping rule, so their beam widths are measured without one.
    header.growth = if let CodeKind::Rabitq(_) = codes { 0.0 } else { around.growth };
    header.widths = [around.width; 3];
    let mut scalar = scalar.filter(|_| codes == CodeKind::Scalar8);
    let rabitq;
    let [code_bytes, terms, quantizer, errors]: [&[u8]; 4] = if let Some(scalar) = &mut scalar {
        header.upper_error = scalar.halve(&header, &around, control)?;
        [
            &scalar.bytes,
            as_bytes(&scalar.terms),
            as_bytes(&scalar.ranges),
            as_bytes(scalar.errors.as_flattened()),
        ]
    } else if let CodeKind::Rabitq(bits) = codes {
        rabitq = encode_by_rabitq(&mut header, bits, vectors, &nodes, &graph)?;
        [&rabitq.0, &[], as_bytes(&rabitq.1), &[]]
    } else {
        [&[]; 4]
    };
    let mapping: (&[u32], &[u32]) = if header.identity { (&[], &[]) } else { (&nodes.starts, &nodes.rows) };
    let contents = [
        as_bytes(&graph.links),
        as_bytes(&graph.upper_nodes),
        as_bytes(&graph.upper_links),
        code_bytes,
        terms,
        quantizer,
        as_bytes(mapping.0),
        as_bytes(mapping.1),
        errors,
    ];
    let file_bytes = write(&header, contents, out)?;
    Ok(BuildStats { rows: header.rows, nodes: header.nodes, file_bytes })
}

/// Links the nodes in the fastest way for which there is memory besides the `reserved` bytes. Also returns their one-byte codes.
fn link_by_codes<'a>(
    header: &Header,
    exact: &FullDistances<'a>,
    kept: Option<Kept<'_>>,
    reserved: usize,
    control: &BuildControl,
) -> Result<((Graph, Surroundings), Encoded<'a>)> {
    let FullDistances { vectors, metric, nodes } = *exact;
    let encode = || Encoded::new(metric, vectors, nodes, control);
    if metric == Metric::L1 {
        let scalar = encode()?;
        return Ok((
            link(header, (&L1Distances { codes: scalar.codes() }, Some(exact)), kept, control)?,
            scalar,
        ));
    }
    // A single long vector can be the best match of most queries, so a sample is not enough here.
    let orders_like_l2 = LazyCell::new(|| {
        metric != Metric::InnerProduct
            || header.length > 0.0 && common_length(vectors, &nodes.first_rows(), usize::MAX) > 0.0
    });
    let wants_batch =
        batch::is_faster(header.nodes, kept.as_ref().map_or(0, |kept| kept.nodes)) && *orders_like_l2;
    let batch_memory =
        wants_batch.then(|| reserve_spare(batch::extra_bytes(header, control.threads), control)).flatten();
    let query_bytes = header.nodes as usize * (scalar_stride(header.dim) + size_of::<Form>());
    if batch_memory.is_none()
        && reserved + query_bytes <= control.memory.limit_bytes() / TWO_CODES_SHARE
        && let Some(_memory) = reserve_spare(query_bytes, control)
    {
        let scalar = encode()?;
        let linked = link(header, (&scalar.distances(), Some(exact)), kept, control)?;
        return Ok((linked, scalar));
    }
    let points = match *orders_like_l2 {
        true => batch::centred_points(header, vectors, nodes, control)?,
        false => batch::product_points(vectors, nodes, control)?,
    };
    let kept = kept.filter(|_| batch_memory.is_none());
    let mut graph = match batch_memory {
        Some(_memory) => batch::link(header, &points, control)?,
        None => grow(header.nodes, header.params, &points, kept, control)?,
    };
    let around = check(&mut graph, header, (&points, Some(exact)), control)?;
    drop(points);
    let scalar = encode()?;
    let links = FrozenLinks { links: &graph.links, degree: header.degree(), points: header.nodes };
    let around = around.unwrap_or_else(|| surroundings(&links, header.length, |node| scalar.seen_from(node)));
    Ok(((graph, around), scalar))
}

/// Reserves memory that only speeds a build up, unless statements and writers may need it.
fn reserve_spare(bytes: usize, control: &BuildControl) -> Option<Reservation> {
    if control.memory.is_tight_with(bytes) {
        return None;
    }
    control.memory.try_reserve("Building an hnsw index", bytes).ok()
}

/// Encodes all nodes, and measures how much wider a beam over these codes has to be. Returns the codes and their origin.
fn encode_by_rabitq(
    header: &mut Header,
    bits: u8,
    vectors: &VectorColumn,
    nodes: &Nodes,
    graph: &Graph,
) -> Result<(Vec<u8>, Vec<f32>)> {
    let (metric, stride, rows) = (header.metric, header.code_stride(), nodes.first_rows());
    let origin = NodeCoder::origin(metric, vectors, &rows);
    let coder = NodeCoder::new(metric, bits, SEED, origin.clone())?;
    let bytes = coder.encode(vectors, &rows, stride);
    let links = FrozenLinks { links: &graph.links, degree: header.degree(), points: header.nodes };
    let row = |node: u32| nodes.row(node);
    header.seed = SEED;
    let measured = widths(
        &links,
        graph.entry(),
        |node| FullScorer { asked: RowScorer::of_row(vectors, metric, row(node)), row },
        |node| coder.ask(&bytes, stride, vectors.widened(row(node), &mut Vec::new())),
    );
    header.widths = std::array::from_fn(|at| (measured[at] * header.widths[at]).min(WIDTH_MAX));
    tracing::debug!(bits, widths = ?header.widths, "encoded an hnsw graph");
    Ok((bytes, origin))
}

/// Links the nodes by insertion, and measures the result. `exact` is given if `distances` come from codes.
fn link(
    header: &Header,
    (distances, exact): (&impl Distances, Option<&FullDistances<'_>>),
    kept: Option<Kept<'_>>,
    control: &BuildControl,
) -> Result<(Graph, Surroundings)> {
    let mut graph = grow(header.nodes, header.params, distances, kept, control)?;
    let around = check(&mut graph, header, (distances, exact), control)?;
    let links = FrozenLinks { links: &graph.links, degree: header.degree(), points: header.nodes };
    let around =
        around.unwrap_or_else(|| surroundings(&links, header.length, |from| Seen { distances, from }));
    Ok((graph, around))
}

/// Relinks the regions that the codes have misordered, and makes every node reachable. If there are such regions, codes cannot
/// measure the graph either, and the result has the measurements by full vectors.
fn check(
    graph: &mut Graph,
    header: &Header,
    (distances, exact): (&impl Distances, Option<&FullDistances<'_>>),
    control: &BuildControl,
) -> Result<Option<Surroundings>> {
    let (nodes, degree) = (header.nodes, header.degree());
    // The check follows links, so it has to come after the repair.
    let repaired = repair(graph, nodes, degree, distances, control)?;
    let Some(exact) = exact else { return Ok(None) };
    let relinked = refine(graph, header, (distances, exact), control)?;
    tracing::debug!(nodes, repaired, relinked, "checked an hnsw graph");
    if relinked == 0 {
        return Ok(None);
    }
    repair(graph, nodes, degree, exact, control)?;
    let links = FrozenLinks { links: &graph.links, degree, points: nodes };
    Ok(Some(surroundings(&links, header.length, |from| Seen { distances: exact, from })))
}

/// Returns the squared length that a sample of the vectors has in common, as normalised vectors do, or 0 if the lengths differ.
fn common_length(vectors: &VectorColumn, rows: &[u32], sample: usize) -> f32 {
    let mut buffer = Vec::new();
    let asked = rows.iter().step_by(rows.len().div_ceil(sample).max(1));
    let squares = asked.map(|row| {
        let vector = vectors.widened(*row, &mut buffer);
        distance::dot(vector, vector)
    });
    let (least, most) =
        squares.fold((f32::INFINITY, 0.0f32), |(least, most), it| (least.min(it), most.max(it)));
    if most.is_finite() && most <= least * SAME_LENGTH { most } else { 0.0 }
}

/// The memory without which a build cannot run, in bytes.
fn memory_bytes(input: &Input<'_>, linked_by: CodeKind) -> usize {
    let Input { vectors, params, only, earlier, .. } = *input;
    let rows = only.map_or(vectors.present(), |only| only.len().min(vectors.present())) as usize;
    let m = usize::from(params.m);
    let kept = match params.quantization {
        Quantization::Rabitq(bits) => stride(vectors.dim(), bits),
        _ => 0,
    };
    // The stored codes are made after the codes for linking have been freed.
    let code = match linked_by {
        CodeKind::Scalar8 => scalar_stride(vectors.dim()).max(kept),
        _ => kept,
    };
    let linking = rows * (code + 2 * m * size_of::<u32>() + NODE_BYTES);
    // Kept links become the lowest level, so they only add the old and the new numbers of nodes and rows.
    let keeping = rows * 16 + vectors.rows() as usize * 4;
    let numbers = earlier.iter().map(|earlier| earlier.rows.len() * 4).sum::<usize>();
    linking + if earlier.is_empty() { 0 } else { keeping + numbers }
}

struct FullDistances<'a> {
    vectors: &'a VectorColumn,
    metric: Metric,
    nodes: &'a Nodes,
}

impl Distances for FullDistances<'_> {
    fn between(&self, node: u32, from: u32) -> f32 {
        score_rows(self.vectors, self.metric, self.nodes.row(node), self.nodes.row(from))
    }

    fn prefetch(&self, node: u32) {
        distance::prefetch(self.vectors.row_bytes(self.nodes.row(node)));
    }
}

struct L1Distances<'a> {
    codes: Codes<'a>,
}

impl Distances for L1Distances<'_> {
    fn between(&self, node: u32, from: u32) -> f32 {
        distance::l1_u8(self.codes.get(node), self.codes.get(from)) as f32
    }

    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}
