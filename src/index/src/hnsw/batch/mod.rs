//! The batch build, which links the lowest level of a graph by matrix products instead of one search for each node.
//!
//! The idea of comparing all pairs within overlapping partitions is that of PiPNN (arXiv 2602.21247).

mod clusters;
mod combine;
mod groups;
mod nearest;
mod outgoing;
mod panels;
mod points;
mod routes;
mod select;

use super::codes::prepare;
use super::format::{Header, NO_LINK, scalar_stride};
use super::grow::{Graph, grow_upper_levels};
use super::nodes::Nodes;
use super::walk::Candidate;
use crate::distance::tile::COLUMNS;
use crate::{BuildControl, HnswParams, Metric, VectorColumn};
use clusters::{Clusters, SIZE_MAX, cluster_count};
use groups::Groups;
use points::Points;
use quiver_base::Result;

/// Smaller graphs are built about as fast by insertion.
const NODES_MIN: u32 = 4096;
/// Linking a node in a batch takes at least this share of the time of inserting it.
const COST_MIN: f64 = 1.0 / 3.0;
/// The share grows with the square root of the nodes. These are estimates of where it reaches one, with and without AVX2.
const BREAK_EVEN_NODES: f64 = if cfg!(target_arch = "x86_64") { 16e6 } else { 1e6 };

/// Whether linking all nodes in a batch is faster than inserting those that have no links to keep.
pub(super) fn is_faster(nodes: u32, kept: u32) -> bool {
    let cost = (f64::from(nodes) / BREAK_EVEN_NODES).sqrt().max(COST_MIN);
    nodes >= NODES_MIN && f64::from(nodes.saturating_sub(kept)) > cost * f64::from(nodes)
}

/// Returns how much more memory a batch build needs than insertion. Both hold one code and the links of each node.
pub(super) fn extra_bytes(header: &Header, threads: usize) -> usize {
    let (nodes, params, stride) = (header.nodes as usize, header.params, scalar_stride(header.dim));
    let clusters = cluster_count(nodes);
    let query = 2 * outgoing::wanted(params) * size_of::<Candidate>() + probes(params) * size_of::<u32>();
    let panels = (SIZE_MAX * nodes / clusters + COLUMNS) * stride;
    let task = outgoing::task_nodes(nodes, params, threads) * query + panels;
    let first_pass = nodes * probes(params) * size_of::<u16>() + threads.max(1) * task;
    let second_pass = nodes * (outgoing::width(params) * size_of::<u32>() + size_of::<usize>());
    first_pass.max(second_pass) + 2 * clusters * stride
}

/// Returns the number of clusters in which a node looks for neighbours, which is 24 by default.
fn probes(params: HnswParams) -> usize {
    (9 * usize::from(params.ef_construction)).isqrt()
}

/// Links all nodes by Euclidean distance, which must order their neighbours as the graph's metric does.
pub(super) fn link(header: &Header, points: &Points, control: &BuildControl) -> Result<Graph> {
    let params = header.params;
    let mut graph = grow_upper_levels(header.nodes, params, points, control)?;
    let distant = upper_links(&graph, header.nodes as usize, params.m.into());
    let (level, members) = {
        let clusters = Clusters::new(points, probes(params), control)?;
        (outgoing::find(points, &clusters, &distant, params, control)?, clusters.members)
    };
    combine::combine(&level, &distant, points, members.items(), control)?;
    graph.links = level.into_links();
    routes::add_routes(&mut graph, header.degree(), points, members.items(), control)?;
    Ok(graph)
}

/// Encodes the vectors so that their distances order them by the inner product.
pub(super) fn product_points(
    vectors: &VectorColumn,
    nodes: &Nodes,
    control: &BuildControl,
) -> Result<Points> {
    let mut points = Points::encode(nodes.count(), scalar_stride(vectors.dim()), control, |node, out| {
        prepare(Metric::InnerProduct, vectors.widened(nodes.row(node), &mut Vec::new()), out);
    })?;
    points.ignore_lengths();
    Ok(points)
}

/// The vectors whose median is the origin of the codes.
const CENTRE_SAMPLE: usize = 256;

/// Encodes the vectors relative to their median, so that neither a common offset nor an outlier costs precision.
pub(super) fn centred_points(
    header: &Header,
    vectors: &VectorColumn,
    nodes: &Nodes,
    control: &BuildControl,
) -> Result<Points> {
    let read = |node, out: &mut Vec<f32>| {
        prepare(header.metric, vectors.widened(nodes.row(node), &mut Vec::new()), out)
    };
    let (mut dimensions, mut vector) = (vec![Vec::new(); header.dim.into()], Vec::new());
    for node in (0..header.nodes).step_by((header.nodes as usize).div_ceil(CENTRE_SAMPLE).max(1)) {
        read(node, &mut vector);
        dimensions.iter_mut().zip(&vector).for_each(|(values, value)| values.push(*value));
    }
    let median = |mut values: Vec<f32>| {
        let middle = values.len() / 2;
        if values.is_empty() { 0.0 } else { *values.select_nth_unstable_by(middle, f32::total_cmp).1 }
    };
    let centre: Vec<f32> = dimensions.into_iter().map(median).collect();
    Points::encode(header.nodes, scalar_stride(header.dim), control, |node, out| {
        read(node, out);
        out.iter_mut().zip(&centre).for_each(|(value, centre)| *value -= centre);
    })
}

/// Returns the nodes that each node links to on any upper level.
fn upper_links(graph: &Graph, nodes: usize, m: usize) -> Groups<u32> {
    let node = |slot: u32| graph.upper_nodes[slot as usize];
    let slots = graph.level_counts.iter().flat_map(|count| 0..*count);
    let links = slots.zip(graph.upper_links.chunks_exact(m)).flat_map(|(slot, links)| {
        links.iter().take_while(|link| **link != NO_LINK).map(move |link| (node(slot), node(*link)))
    });
    Groups::new(nodes, links)
}
