//! The function behind `@#`, the MaxSim distance between two arrays of vectors. NULL items are skipped.

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, Float32Array};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_index::MaxSim;
use quiver_types::vector::Vectors;
use std::sync::Arc;

/// The function's name, by which the planner recognises it.
pub const MAXSIM: &str = "maxsim_distance";

pub(crate) fn functions() -> Vec<Function> {
    vec![Function::new(MAXSIM, Volatility::Immutable, SqlType::Float4, distances).keeping_constants()]
}

/// The vectors of one array.
#[derive(Debug)]
pub struct VectorItems {
    vectors: Vectors,
    count: usize,
}

impl VectorItems {
    /// Reads a row of a column of arrays. Returns `None` for NULL.
    pub fn of(arrays: &ArrayRef, row: usize) -> Result<Option<VectorItems>> {
        let Some(arrays) = arrays.as_list_opt::<i32>().filter(|it| it.is_valid(row)) else { return Ok(None) };
        let items = arrays.value(row);
        Ok(Some(VectorItems { vectors: Vectors::from_array(&items)?, count: items.len() }))
    }

    /// The vectors that are not NULL.
    pub fn iter(&self) -> impl Iterator<Item = &[f32]> {
        (0..self.count).filter_map(|at| self.vectors.row(at))
    }
}

fn distances(args: &Args<'_>) -> Result<ArrayRef> {
    let read = |at: usize, row| VectorItems::of(args.array(at), if args.is_constant(at) { 0 } else { row });
    let is_half = matches!(args.ty(0), SqlType::Array(item) if matches!(**item, SqlType::Halfvec(_)));
    let (mut query, mut out) = (None, Float32Array::builder(args.rows()));
    for row in 0..args.rows() {
        if row == 0 || !args.is_constant(1) {
            query = read(1, row)?;
        }
        let pair = read(0, row)?.zip(query.as_ref());
        out.append_option(pair.map(|(items, query)| distance(&items, query, is_half)).transpose()?);
    }
    Ok(Arc::new(out.finish()))
}

fn distance(items: &VectorItems, query: &VectorItems, is_half: bool) -> Result<f32> {
    let mut dims = items.iter().chain(query.iter()).map(<[f32]>::len);
    if let Some(first) = dims.next()
        && let Some(other) = dims.find(|dim| *dim != first)
    {
        let ty = if is_half { "halfvec" } else { "vector" };
        return Err(Error::new(
            SqlState::DATA_EXCEPTION,
            format!("different {ty} dimensions {first} and {other}"),
        ));
    }
    let mut distance = MaxSim::new(query.iter());
    items.iter().try_for_each(|item| distance.add(item))?;
    Ok(distance.finish_row())
}
