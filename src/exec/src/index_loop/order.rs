//! Sorts, limits and unions within the rows of each outer row.

use super::rows::{Node, Operator, Outer, Rows, Run};
use super::scope::{Computed, Scope};
use crate::plan_nodes::Plan;
use arrow::array::{ArrayRef, make_comparator};
use arrow::compute::{SortOptions, concat_batches};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use quiver_base::batch_bytes;
use std::cmp::Ordering;

/// The keys of a sort.
#[derive(Debug)]
pub(super) struct SortKeys {
    pub(super) values: Computed,
    options: Vec<SortOptions>,
}

impl SortKeys {
    pub(super) fn of(keys: &[PhysicalSortExpr], schema: &Schema, scope: &Scope<'_>) -> Option<SortKeys> {
        let values = Computed::of(keys.iter().map(|key| &key.expr), schema, scope)?;
        Some(SortKeys { values, options: keys.iter().map(|key| key.options).collect() })
    }

    /// The positions of rows with these keys, sorted within each outer row. Rows that tie keep their order.
    pub(super) fn order(&self, of: &[u32], keys: &[ArrayRef]) -> Result<Vec<u32>> {
        let comparators =
            keys.iter().zip(&self.options).map(|(key, options)| make_comparator(key, key, *options));
        let comparators = comparators.collect::<Result<Vec<_>, _>>()?;
        let mut order: Vec<u32> = (0..of.len() as u32).collect();
        for own in order.chunk_by_mut(|a, b| of[*a as usize] == of[*b as usize]) {
            own.sort_by(|a, b| {
                let mut outcomes = comparators.iter().map(|compare| compare(*a as usize, *b as usize));
                outcomes.find(|outcome| outcome.is_ne()).unwrap_or(Ordering::Equal)
            });
        }
        Ok(order)
    }
}

#[derive(Debug)]
struct Sort {
    input: Node,
    keys: SortKeys,
}

pub(super) fn sort(plan: &Plan, keys: &[PhysicalSortExpr], input: Node, scope: &Scope<'_>) -> Option<Node> {
    Some(Node::of(Sort { input, keys: SortKeys::of(keys, &plan.schema(), scope)? }))
}

impl Operator for Sort {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let rows = self.input.rows(outer, run)?;
        let order = self.keys.order(&rows.of, &self.keys.values.values(&rows, outer, run)?)?;
        rows.picked(order)
    }
}

#[derive(Debug)]
struct Limit {
    input: Node,
    skip: usize,
    fetch: usize,
}

pub(super) fn limited(input: Node, skip: usize, fetch: Option<usize>) -> Node {
    match (skip, fetch) {
        (0, None) => input,
        _ => Node::of(Limit { input, skip, fetch: fetch.unwrap_or(usize::MAX) }),
    }
}

impl Operator for Limit {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let rows = self.input.rows(outer, run)?;
        let (mut kept, mut start) = (Vec::new(), 0);
        for own in rows.of.chunk_by(u32::eq) {
            let end = start + own.len() as u32;
            kept.extend((start..end).skip(self.skip).take(self.fetch));
            start = end;
        }
        rows.picked(kept)
    }
}

#[derive(Debug)]
struct Union {
    branches: Vec<Node>,
    schema: SchemaRef,
}

pub(super) fn union(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    let branches = plan.children().into_iter().map(|branch| scope.translate(branch));
    Some(Node::of(Union { branches: branches.collect::<Option<_>>()?, schema: plan.schema() }))
}

impl Operator for Union {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let (mut of, mut batches, mut bytes) = (Vec::new(), Vec::new(), 0);
        for branch in &self.branches {
            let rows = branch.rows(outer, run)?;
            bytes += batch_bytes(&rows.batch);
            of.extend(rows.of);
            batches.push(rows.batch);
            run.check(of.len(), bytes)?;
        }
        Rows::grouped(of, concat_batches(&self.schema, &batches)?)
    }
}
