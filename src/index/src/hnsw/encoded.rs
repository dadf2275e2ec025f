//! The one-byte codes of all nodes while a graph is built, and the distances between nodes that they give.

use super::BuildControl;
use super::codes::{Codes, Form, Layout, Quantizer};
use super::format::{Header, scalar_stride};
use super::grow::Distances;
use super::high_nibbles;
use super::nodes::Nodes;
use super::pages::zeroed_pages;
use super::scalar_pruner::CodeError;
use super::scorers::Scorer;
use super::stopping_rule::Surroundings;
use super::workers::{TASK_NODES, run_tasks};
use crate::{Metric, VectorColumn};
use memmap2::MmapMut;
use quiver_base::Result;

pub(super) struct Encoded<'a> {
    pub(super) bytes: MmapMut,
    pub(super) terms: Vec<f32>,
    pub(super) errors: Vec<CodeError>,
    /// The quantizer as a file stores it.
    pub(super) ranges: Vec<f32>,
    quantizer: Quantizer,
    stride: usize,
    vectors: &'a VectorColumn,
    nodes: &'a Nodes,
}

impl<'a> Encoded<'a> {
    pub(super) fn new(
        metric: Metric,
        vectors: &'a VectorColumn,
        nodes: &'a Nodes,
        control: &BuildControl,
    ) -> Result<Encoded<'a>> {
        let (stride, rows) = (scalar_stride(vectors.dim()), nodes.first_rows());
        let ranges = Quantizer::train(metric, vectors, &rows);
        let quantizer = Quantizer::from_numbers(metric, &ranges);
        let mut bytes = zeroed_pages(rows.len() * stride)?;
        let tasks = rows.chunks(TASK_NODES).zip(bytes.chunks_mut(TASK_NODES * stride));
        let measured = run_tasks(control, tasks, |(rows, codes)| {
            let (mut buffer, mut vector, mut measured) = (Vec::new(), Vec::new(), Vec::new());
            for (row, code) in rows.iter().zip(codes.chunks_exact_mut(stride)) {
                quantizer.prepare(vectors.widened(*row, &mut buffer), &mut vector);
                quantizer.encode(&vector, code);
                if metric != Metric::L1 {
                    measured.push(quantizer.measure(&vector, code));
                }
            }
            measured
        })?;
        let errors = measured.iter().flatten().map(|code| [code.error, code.reach]).collect();
        let terms =
            measured.iter().flatten().filter(|_| metric == Metric::L2).map(|code| code.term).collect();
        Ok(Encoded { bytes, terms, errors, ranges, quantizer, stride, vectors, nodes })
    }

    pub(super) fn codes(&self) -> Codes<'_> {
        Codes { bytes: &self.bytes, stride: self.stride, layout: Layout::Bytes, terms: &self.terms }
    }

    fn prepared(&self, node: u32) -> Vec<f32> {
        let mut vector = Vec::new();
        self.quantizer.prepare(self.vectors.widened(self.nodes.row(node), &mut Vec::new()), &mut vector);
        vector
    }

    /// Moves the high nibbles of each code to its front, if they suffice for a traversal. Returns their error, or 0 if they do
    /// not.
    pub(super) fn halve(
        &mut self,
        header: &Header,
        around: &Surroundings,
        control: &BuildControl,
    ) -> Result<f32> {
        let (metric, stride) = (header.metric, self.stride);
        if !high_nibbles::may_suffice(metric, stride, header.length, around.growth) {
            return Ok(0.0);
        }
        let upper = self.quantizer.upper();
        let halve = |codes: &mut [u8]| {
            let (mut terms, mut buffer, mut whole) = (Vec::new(), Vec::new(), vec![0; stride]);
            for code in codes.chunks_exact_mut(stride) {
                if metric == Metric::L2 {
                    terms.push(upper.term_of_high_nibbles(code, &mut buffer));
                }
                whole.copy_from_slice(code);
                let (high, low) = code.split_at_mut(stride / 2);
                crate::distance::split_halves(&whole, high, low);
            }
            terms
        };
        // The test works on copies of single codes, so that all codes can then be rearranged in place.
        let score = |node, query: &[i8], form| {
            let mut code = self.codes().get(node).to_vec();
            let terms = halve(&mut code);
            Codes { bytes: &code, stride, layout: Layout::UpperHalves, terms: &terms }.score(0, query, form)
        };
        let Some(error) = high_nibbles::suffice(metric, (stride, score), &upper, &around.sample, |node| {
            self.prepared(node)
        }) else {
            return Ok(0.0);
        };
        let mut terms = run_tasks(control, self.bytes.chunks_mut(TASK_NODES * stride), halve)?.concat();
        terms.append(&mut self.terms);
        self.terms = terms;
        Ok(error)
    }

    /// Rounds one node as a query.
    pub(super) fn seen_from(&self, node: u32) -> impl Scorer {
        let mut query = vec![0; self.stride];
        let form = self.quantizer.form(&self.prepared(node), &mut query);
        NodeQuery { codes: self.codes(), query, form }
    }

    /// Rounds every node as a query.
    pub(super) fn distances(&self) -> impl Distances {
        let mut queries = vec![0i8; self.bytes.len()];
        let form = |(query, node)| self.quantizer.form(&self.prepared(node), query);
        let forms = queries.chunks_exact_mut(self.stride).zip(0..).map(form).collect();
        ProductDistances { codes: self.codes(), queries, forms }
    }
}

struct NodeQuery<'a> {
    codes: Codes<'a>,
    query: Vec<i8>,
    form: Form,
}

impl Scorer for NodeQuery<'_> {
    fn score(&self, node: u32) -> f32 {
        self.codes.score(node, &self.query, self.form)
    }

    fn scores(&self, nodes: [u32; 4]) -> [f32; 4] {
        self.codes.scores(nodes, &self.query, self.form)
    }

    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}

struct ProductDistances<'a> {
    codes: Codes<'a>,
    queries: Vec<i8>,
    forms: Vec<Form>,
}

impl ProductDistances<'_> {
    #[inline(always)]
    fn query(&self, node: u32) -> &[i8] {
        let start = node as usize * self.codes.stride;
        &self.queries[start..start + self.codes.stride]
    }
}

impl Distances for ProductDistances<'_> {
    #[inline(always)]
    fn between(&self, node: u32, from: u32) -> f32 {
        self.codes.score(node, self.query(from), self.forms[from as usize])
    }

    #[inline(always)]
    fn four(&self, nodes: [u32; 4], from: u32) -> [f32; 4] {
        self.codes.scores(nodes, self.query(from), self.forms[from as usize])
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}
