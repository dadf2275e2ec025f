//! A group of points in the layout of the matrix kernel, and the comparison of many queries with it.

use super::nearest::Nearest;
use super::points::Points;
use crate::distance;
use crate::distance::tile::{BIAS, COLUMNS, ColumnTerms, GROUP, ROWS, TileRows};
use crate::hnsw::grow::Distances;

const LINE_BYTES: usize = 64;
/// Codes are prefetched this many points before they are packed.
const AHEAD: usize = 4;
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

#[derive(Default)]
pub(super) struct Panels {
    codes: Vec<u8>,
    /// The first panel begins at this offset, which is the start of a cache line.
    start: usize,
    columns: Vec<Columns>,
}

impl Panels {
    /// Replaces the contents with some points.
    pub(super) fn pack(&mut self, points: &Points, members: &[u32]) {
        members.iter().take(AHEAD).for_each(|point| points.prefetch(*point));
        let (panel_bytes, panels) = (COLUMNS * points.stride(), members.len().div_ceil(COLUMNS));
        self.codes.resize(self.codes.len().max(panels * panel_bytes + LINE_BYTES), 0);
        self.start = self.codes.as_ptr().addr().wrapping_neg() % LINE_BYTES;
        self.columns.clear();
        let panels = self.codes[self.start..].chunks_exact_mut(panel_bytes).take(panels).enumerate();
        self.columns.extend(panels.map(|(at, panel)| pack_panel(points, &members[at * COLUMNS..], panel)));
    }

    /// Offers each point to some of the queries of `nearest`, which are given by their positions.
    pub(super) fn compare(&self, positions: &[u32], nearest: &mut Nearest<'_>) {
        let (points, queries) = (nearest.points, nearest.queries);
        let panel_bytes = COLUMNS * points.stride();
        let (block, end) = ((BLOCK_BYTES / panel_bytes).max(1), self.columns.len());
        let mut scores = [0.0; ROWS * COLUMNS];
        for first in (0..end).step_by(block) {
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
                    let (codes, columns) = (
                        &self.codes[self.start + panel * panel_bytes..][..panel_bytes],
                        &self.columns[panel],
                    );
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

/// Packs as many of the first points as a panel holds.
fn pack_panel(points: &Points, members: &[u32], panel: &mut [u8]) -> Columns {
    let mut columns = UNUSED;
    let lines = panel.as_chunks_mut::<GROUP>().0.as_chunks_mut::<COLUMNS>().0;
    for (column, point) in members.iter().take(COLUMNS).enumerate() {
        if let Some(next) = members.get(column + AHEAD) {
            points.prefetch(*next);
        }
        for (line, group) in lines.iter_mut().zip(points.code(*point).as_chunks::<GROUP>().0) {
            line[column] = (u32::from_ne_bytes(*group) ^ u32::from_ne_bytes([BIAS; GROUP])).to_ne_bytes();
        }
        let terms = points.terms(*point);
        columns.points[column] = *point;
        columns.terms.biases[column] = terms.bias;
        columns.terms.scales[column] = terms.scale;
        columns.terms.squares[column] = terms.square;
    }
    columns
}
