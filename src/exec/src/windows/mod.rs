//! Computes window functions over sorted rows. DataFusion plans them, but its operators keep a state for each partition, find each frame by
//! comparing single values, and hold their rows outside of the memory limit. Here one pass serves all partitions of a batch, and a row gets
//! its results as soon as its frames have arrived.
//!
//! | file | job |
//! |---|---|
//! | `calls.rs` | describes a planned function by what it computes |
//! | `function.rs` | computes one function, and keeps the values that later rows need |
//! | `layout.rs` | tracks partitions and peers, and finds frames |
//!
//! The operator that holds the rows themselves is in `spill/window.rs`.

mod calls;
mod function;
mod layout;

pub(crate) use calls::{Call, calls_of, function_name, is_reversed, own_aggregate, own_function};

use crate::plan_nodes::Expression;
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::{concat, partition};
use calls::Frames;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::Literal;
use function::{Function, evaluated};
use layout::{Layout, Place};
use quiver_base::array_bytes;
use std::sync::Arc;

/// Finds where the values of some keys change from one row to the next, over a sequence of batches.
#[derive(Debug)]
pub(crate) struct KeyChanges {
    keys: Vec<Expression>,
    /// The keys of the last row so far.
    last: Option<Vec<ArrayRef>>,
}

impl KeyChanges {
    pub(crate) fn of(keys: impl IntoIterator<Item = Expression>) -> KeyChanges {
        KeyChanges { keys: keys.into_iter().filter(|key| !key.is::<Literal>()).collect(), last: None }
    }

    /// The rows of the next batch that have no predecessor or differ from it. The batch must not be empty.
    pub(crate) fn starts(&mut self, rows: &RecordBatch) -> Result<Vec<usize>> {
        let keys = evaluated(&self.keys, rows)?;
        let before = self.last.replace(keys.iter().map(|key| key.slice(key.len() - 1, 1)).collect());
        if keys.is_empty() {
            return Ok(if before.is_some() { Vec::new() } else { vec![0] });
        }
        let pairs = before.iter().flatten().zip(&keys).map(|(last, next)| concat(&[last, &next.slice(0, 1)]));
        let continues = before.is_some() && partition(&pairs.collect::<Result<Vec<_>, _>>()?)?.len() == 1;
        Ok(partition(&keys)?.ranges().iter().map(|run| run.start).skip(continues.into()).collect())
    }
}

/// Some functions with the same partitions and the same order, over one sequence of rows.
#[derive(Debug)]
pub(crate) struct Window {
    functions: Vec<Function>,
    /// Finds the groups of peers. If no function needs them, each partition is one group.
    peers: KeyChanges,
    layout: Layout,
    /// The places of some rows, of which the first `done` have their results.
    places: Vec<Place>,
    done: usize,
    returned: usize,
}

impl Window {
    pub(crate) fn new(calls: &[Arc<Call>], order: &[PhysicalSortExpr]) -> Window {
        let needs_peers = calls.iter().any(|call| call.needs_peers());
        Window {
            functions: calls.iter().cloned().map(Function::new).collect(),
            peers: KeyChanges::of(order.iter().filter(|_| needs_peers).map(|key| key.expr.clone())),
            layout: Layout::default(),
            places: Vec::new(),
            done: 0,
            returned: 0,
        }
    }

    /// The results of each function for all rows at once, of which there must be some. They are held outside of the memory limit, so the
    /// result is `None` if they are large.
    pub(crate) fn of_all(
        mut self,
        rows: &RecordBatch,
        partitions: &[usize],
    ) -> Result<Option<Vec<ArrayRef>>> {
        const BYTES_MAX: usize = 32 << 20;
        self.receive(rows, partitions)?;
        self.end();
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        while let ready @ 1.. = self.ready() {
            if bytes > BYTES_MAX {
                return Ok(None);
            }
            let piece = self.results(&rows.slice(rows.num_rows() - ready, ready))?;
            bytes += piece.iter().map(|it| array_bytes(it)).sum::<usize>();
            pieces.push(piece);
        }
        let column = |at: usize| concat(&pieces.iter().map(|piece| piece[at].as_ref()).collect::<Vec<_>>());
        Ok(Some((0..self.functions.len()).map(column).collect::<Result<_, _>>()?))
    }

    /// Takes the next rows, given the positions among them at which partitions begin. The batch must not be empty.
    pub(crate) fn receive(&mut self, rows: &RecordBatch, partitions: &[usize]) -> Result<()> {
        let mut groups = self.peers.starts(rows)?;
        groups.extend(partitions);
        // A stable sort merges two sorted runs in linear time.
        groups.sort();
        groups.dedup();
        let numbers = self.layout.add(rows.num_rows(), partitions, &groups);
        self.functions.iter_mut().try_for_each(|function| function.receive(rows, numbers.clone()))
    }

    /// Notes that no more rows come.
    pub(crate) fn end(&mut self) {
        self.layout.end();
    }

    /// The number of further rows that can get their results now.
    pub(crate) fn ready(&self) -> usize {
        let ends = self.functions.iter().map(|function| self.layout.ready(function.call.reach()));
        ends.min().unwrap_or(0).saturating_sub(self.returned)
    }

    /// The results of each function for the next rows, which must be ready. If they are long, only the first rows get theirs.
    pub(crate) fn results(&mut self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        if self.done == self.places.len() {
            self.places.clear();
            self.places.extend((0..rows.num_rows()).map(|_| self.layout.take_place()));
            self.done = 0;
        }
        let places = &self.places[self.done..];
        let mut count = places.len().min(rows.num_rows());
        let mut results = Vec::with_capacity(self.functions.len());
        for function in &mut self.functions {
            let next = match function.pending.take() {
                Some(pending) => pending,
                None => function.results(&rows.slice(0, count), &places[..count], &self.layout)?,
            };
            count = count.min(next.len());
            results.push(next);
        }
        for (function, all) in
            self.functions.iter_mut().zip(&mut results).filter(|(_, all)| all.len() > count)
        {
            function.pending = Some(all.slice(count, all.len() - count));
            *all = all.slice(0, count);
        }
        self.done += count;
        self.returned += count;
        Ok(results)
    }

    /// Forgets what no further row needs, once no row is ready. Returns the memory that must be reserved for the rest.
    pub(crate) fn forget(&mut self) -> Result<usize> {
        let next = self.layout.next_place();
        self.functions.iter_mut().try_for_each(|function| function.forget(&next, &self.layout))?;
        let behind = self.functions.iter().map(|function| match function.call.frames {
            Frames::Plain(frame) => frame.groups_behind(),
            Frames::Computed(..) => 0,
        });
        self.layout.forget_groups(behind.max().unwrap_or(0));
        Ok(self.layout.bytes() + self.functions.iter().map(|function| function.bytes(&next)).sum::<usize>())
    }
}
