//! The operands of the matrix product that a batch build uses, and its portable kernels.
//!
//! A *short code* has components of at most [`COMPONENT_MAX`] and a squared length of at most `i16::MAX`. The inner product of
//! two such codes fits in 16 bits, so a kernel can let its 16-bit sums wrap and never has to widen them. That halves the
//! multiplications on AVX2.

/// The rows of one tile of the product.
pub(crate) const ROWS: usize = 4;
/// The columns of one tile, which are stored together as a panel.
pub(crate) const COLUMNS: usize = 16;
/// A panel stores this many components of its first column, then as many of the second column, and so on.
pub(crate) const GROUP: usize = 4;
/// Rows are unsigned, with this number added to each component. Columns are signed.
pub(crate) const BIAS: u8 = 128;
/// Two products of a biased and a signed component must not saturate 16 bits.
pub(crate) const COMPONENT_MAX: f32 = 63.0;

/// The numbers that turn the products with a panel's columns into scores.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnTerms {
    /// The part of each product that comes from the bias of the row.
    pub(crate) biases: [i32; COLUMNS],
    pub(crate) scales: [f32; COLUMNS],
    pub(crate) squares: [f32; COLUMNS],
}

/// The rows of a tile. A score is `square - factor * scale * product`.
pub(crate) struct TileRows<'a> {
    pub(crate) codes: [&'a [u8]; ROWS],
    pub(crate) factors: [f32; ROWS],
    /// Only scores below the limit of their row are reported.
    pub(crate) limits: [f32; ROWS],
}

/// The scores of a tile, row by row.
pub(crate) type TileScores = [f32; ROWS * COLUMNS];

pub(super) fn score_tile(
    rows: &TileRows<'_>,
    panel: &[u8],
    terms: &ColumnTerms,
    scores: &mut TileScores,
) -> u64 {
    let mut below = 0;
    for (row, code) in rows.codes.iter().enumerate() {
        let mut sums = [0i16; COLUMNS * GROUP];
        for (group, line) in
            code.as_chunks::<GROUP>().0.iter().zip(panel.as_chunks::<{ COLUMNS * GROUP }>().0)
        {
            let repeated = [*group; COLUMNS];
            for ((sum, a), b) in sums.iter_mut().zip(repeated.as_flattened()).zip(line) {
                *sum = sum.wrapping_add(i16::from(*a).wrapping_mul(i16::from(*b as i8)));
            }
        }
        for (column, sums) in sums.as_chunks::<GROUP>().0.iter().enumerate() {
            let product = (sums.iter().map(|sum| i32::from(*sum)).sum::<i32>() - terms.biases[column]) as i16;
            let score =
                terms.squares[column] - rows.factors[row] * (terms.scales[column] * f32::from(product));
            scores[row * COLUMNS + column] = score;
            below |= u64::from(score < rows.limits[row]) << (row * COLUMNS + column);
        }
    }
    below
}

pub(super) fn dot4_short(codes: [&[u8]; 4], other: &[u8]) -> [i16; 4] {
    let product = |(a, b): (&u8, &u8)| i16::from(*a).wrapping_mul(i16::from((b ^ BIAS) as i8));
    codes.map(|code| code.iter().zip(other).map(product).fold(0, i16::wrapping_add))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn all_kernels_give_exact_products_although_their_sums_wrap() {
        let mut rng = StdRng::seed_from_u64(1);
        for (len, largest) in [(64, 22i8), (384, 9), (2048, 3)] {
            let mut codes: Vec<Vec<i8>> = (0..COLUMNS)
                .map(|_| (0..len).map(|_| rng.random_range(-largest..=largest)).collect())
                .collect();
            codes[0].fill(largest);
            codes[1].fill(-largest);
            codes[2].fill(0);
            codes[2][..8].fill(COMPONENT_MAX as i8);
            let exact = |a: usize, b: usize| -> i32 {
                codes[a].iter().zip(&codes[b]).map(|(a, b)| i32::from(*a) * i32::from(*b)).sum()
            };
            let biased: Vec<Vec<u8>> =
                codes.iter().map(|code| code.iter().map(|value| *value as u8 ^ BIAS).collect()).collect();
            let component =
                |at: usize| codes[at / GROUP % COLUMNS][at / (GROUP * COLUMNS) * GROUP + at % GROUP] as u8;
            let panel: Vec<u8> = (0..len * COLUMNS).map(component).collect();
            let biases = std::array::from_fn(|column| {
                codes[column].iter().map(|value| i32::from(*value) * i32::from(BIAS)).sum()
            });
            let terms = ColumnTerms { biases, scales: [0.5; COLUMNS], squares: [7.0; COLUMNS] };
            let rows = TileRows {
                codes: std::array::from_fn(|row| &biased[row][..]),
                factors: [2.0; ROWS],
                limits: [7.0; ROWS],
            };
            for kernels in super::super::available() {
                let mut scores = [0.0; ROWS * COLUMNS];
                // SAFETY: this CPU can run the kernels.
                let below = unsafe { (kernels.score_tile)(&rows, &panel, &terms, &mut scores) };
                for (at, score) in scores.iter().enumerate() {
                    let (row, column) = (at / COLUMNS, at % COLUMNS);
                    let product = exact(row, column);
                    assert_eq!(
                        (*score as i32, below >> at & 1 == 1),
                        (7 - product, product > 0),
                        "{}",
                        kernels.name
                    );
                    // SAFETY: as above.
                    let wrapped = unsafe { (kernels.dot4_short)(rows.codes, &biased[column]) }[row];
                    assert_eq!(
                        i32::from(wrapped.wrapping_sub(biases[column] as i16)),
                        product,
                        "{}",
                        kernels.name
                    );
                }
            }
        }
    }
}
