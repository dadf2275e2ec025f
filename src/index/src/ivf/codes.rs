//! The codes of IVFFlat lists, which are RaBitQ codes of each vector's difference from the centre of its list.

use super::format::Header;
use crate::Metric;
use crate::rabitq::{Aim, Centre, Coder, Query};
use quiver_base::Result;
use std::borrow::Cow;

/// The bits for each dimension. With 4, a search reads hardly more full vectors than it returns, and a list is a seventh of the
/// size of its vectors.
const CODE_BITS: u8 = 4;
/// With fewer dimensions, a code is hardly smaller than its vector, and its error bound is of little use.
const CODED_DIM_MIN: u16 = 17;
/// The seed of the rotation. It is part of the format, because files do not store it.
const SEED: u64 = 0x6c69_7374_7321;
/// The standard deviations that the bounds cover on either side of an estimate. One error in several hundred is larger.
const DEVIATIONS: f32 = 3.0;

/// Returns the bits for each dimension of a new file's codes, or 0 if it gets no codes.
pub(super) fn bits_for(metric: Metric, dim: u16) -> u8 {
    let coded = matches!(metric, Metric::L2 | Metric::InnerProduct | Metric::Cosine) && dim >= CODED_DIM_MIN;
    if coded { CODE_BITS } else { 0 }
}

/// Makes and reads the codes of one file.
#[derive(Clone, Debug)]
pub(super) struct ListCoder {
    coder: Coder,
    length: f32,
}

impl ListCoder {
    pub(super) fn new(header: &Header, origin: &[f32]) -> Result<ListCoder> {
        let coder = Coder::new(header.metric, header.bits, SEED, origin.to_vec())?;
        Ok(ListCoder { coder, length: header.length })
    }

    /// Scales a centre to the length of the vectors. Centres lie on the unit sphere if lists are chosen by direction alone.
    fn scaled<'a>(&self, point: &'a [f32]) -> Cow<'a, [f32]> {
        if self.length == 1.0 {
            point.into()
        } else {
            point.iter().map(|value| value * self.length).collect()
        }
    }

    pub(super) fn centre(&self, point: &[f32]) -> Centre {
        self.coder.centre(&self.scaled(point))
    }

    pub(super) fn encode(&self, vector: &[f32], centre: &Centre, code: &mut [u8]) {
        self.coder.encode(vector, centre, code);
    }

    pub(super) fn ask(&self, query: &[f32]) -> PreparedQuery<'_> {
        PreparedQuery { coder: self, query: self.coder.query(query) }
    }
}

/// Returns the mean of a file's centres, scaled to the length of the vectors.
pub(super) fn origin(header: &Header, centres: &[f32]) -> Vec<f32> {
    let dim = usize::from(header.dim);
    let mut sums = vec![0.0f64; dim];
    for centre in centres.chunks_exact(dim) {
        sums.iter_mut().zip(centre).for_each(|(sum, value)| *sum += f64::from(*value));
    }
    let scale = f64::from(header.length) / f64::from(header.lists.max(1));
    sums.into_iter().map(|sum| (sum * scale) as f32).collect()
}

/// A query that is prepared for scoring codes.
pub(super) struct PreparedQuery<'a> {
    coder: &'a ListCoder,
    query: Query,
}

/// The bounds that almost certainly contain a row's score.
#[derive(Clone, Copy, Debug)]
pub(super) struct Between {
    pub(super) least: f32,
    pub(super) most: f32,
}

impl PreparedQuery<'_> {
    pub(super) fn aim(&self, centre: &[f32]) -> Aim {
        self.query.aim_at(&self.coder.scaled(centre))
    }

    #[inline]
    pub(super) fn score(&self, aim: Aim, code: &[u8]) -> Between {
        let estimate = self.query.score(aim, code);
        let off = DEVIATIONS * estimate.deviation;
        Between { least: estimate.score - off, most: estimate.score + off }
    }
}
