//! Groups of points in the layout of the matrix kernel, and the comparison of many queries with one group.

use super::groups::Groups;
use super::nearest::Nearest;
use super::points::Points;
use crate::BuildControl;
use crate::distance;
use crate::distance::tile::{BIAS, COLUMNS, ColumnTerms, GROUP, ROWS, TileRows};
use crate::hnsw::grow::Distances;
use crate::hnsw::pages::zeroed_pages;
use crate::hnsw::workers::{TASK_NODES, run_tasks};
use memmap2::MmapMut;
use quiver_base::Result;

/// All queries are compared with this many bytes of panels before the next, so that the panels stay in the CPU's second cache.
const BLOCK_BYTES: usize = 192 << 10;

/// The points of one panel.
#[derive(Clone, Copy)]
struct Columns {
    points: [u32; COLUMNS],
    terms: ColumnTerms,
}

/// The score of an unused column is below no limit.
const UNUSED: Columns = Columns {
    points: [0; COLUMNS],
    terms: ColumnTerms { biases: [0; COLUMNS], scales: [0.0; COLUMNS], squares: [f32::INFINITY; COLUMNS] },
};

pub(super) struct Panels {
    codes: MmapMut,
    columns: Vec<Columns>,
    /// The first panel of each group, followed by the number of panels.
    starts: Vec<usize>,
}

impl Panels {
    pub(super) fn pack(points: &Points, groups: &Groups<u32>, control: &BuildControl) -> Result<Panels> {
        let (mut starts, mut members) = (vec![0], Vec::new());
        for group in groups.iter() {
            members.extend(group.chunks(COLUMNS));
            starts.push(members.len());
        }
        let (panel_bytes, task) = (COLUMNS * points.stride(), TASK_NODES / COLUMNS);
        let (mut codes, mut columns) =
            (zeroed_pages(members.len() * panel_bytes)?, vec![UNUSED; members.len()]);
        let tasks =
            members.chunks(task).zip(codes.chunks_mut(task * panel_bytes)).zip(columns.chunks_mut(task));
        run_tasks(control, tasks, |((members, codes), columns)| {
            for ((members, panel), columns) in members.iter().zip(codes.chunks_mut(panel_bytes)).zip(columns)
            {
                pack_panel(points, members, panel, columns);
            }
        })?;
        Ok(Panels { codes, columns, starts })
    }

    /// Offers each point of a group to some of the queries of `nearest`, which are given by their positions.
    pub(super) fn compare(&self, group: usize, positions: &[u32], nearest: &mut Nearest<'_>) {
        let (points, queries) = (nearest.points, nearest.queries);
        let panel_bytes = COLUMNS * points.stride();
        let (block, end) = ((BLOCK_BYTES / panel_bytes).max(1), self.starts[group + 1]);
        let mut scores = [0.0; ROWS * COLUMNS];
        for first in (self.starts[group]..end).step_by(block) {
            for (number, tile) in positions.chunks(ROWS).enumerate() {
                for next in positions.iter().skip((number + 1) * ROWS).take(ROWS) {
                    points.prefetch(queries[*next as usize]);
                    nearest.prefetch(*next as usize);
                }
                let codes = [points.code(queries[tile[0] as usize]); ROWS];
                let mut rows = TileRows { codes, factors: [0.0; ROWS], limits: [f32::NEG_INFINITY; ROWS] };
                for (row, position) in tile.iter().enumerate() {
                    let query = queries[*position as usize];
                    rows.codes[row] = points.code(query);
                    rows.factors[row] = 2.0 * points.terms(query).scale;
                    rows.limits[row] = nearest.limit(*position as usize);
                }
                for panel in first..end.min(first + block) {
                    let (codes, columns) =
                        (&self.codes[panel * panel_bytes..][..panel_bytes], &self.columns[panel]);
                    let mut below = distance::score_tile(&rows, codes, &columns.terms, &mut scores);
                    while below != 0 {
                        let at = below.trailing_zeros() as usize;
                        let (row, point) = (at / COLUMNS, columns.points[at % COLUMNS]);
                        rows.limits[row] = nearest.offer(tile[row] as usize, scores[at], point);
                        below &= below - 1;
                    }
                }
            }
        }
    }
}

fn pack_panel(points: &Points, members: &[u32], panel: &mut [u8], columns: &mut Columns) {
    members.iter().for_each(|point| points.prefetch(*point));
    let lines = panel.as_chunks_mut::<GROUP>().0.as_chunks_mut::<COLUMNS>().0;
    for (column, point) in members.iter().enumerate() {
        for (line, group) in lines.iter_mut().zip(points.code(*point).as_chunks::<GROUP>().0) {
            line[column] = (u32::from_ne_bytes(*group) ^ u32::from_ne_bytes([BIAS; GROUP])).to_ne_bytes();
        }
        let terms = points.terms(*point);
        columns.points[column] = *point;
        columns.terms.biases[column] = terms.bias;
        columns.terms.scales[column] = terms.scale;
        columns.terms.squares[column] = terms.square;
    }
}
