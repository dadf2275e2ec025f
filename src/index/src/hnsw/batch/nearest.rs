//! Collects the k nearest points for each of many queries.
//!
//! A query appends to a buffer of 2 k candidates and drops the farther half when the buffer is full, which mispredicts far fewer
//! branches than a heap. Scores lack the squared length of the query until they are read.

use super::points::Points;
use crate::distance::prefetch;
use crate::hnsw::walk::Candidate;

pub(super) struct Nearest<'a> {
    pub(super) points: &'a Points,
    pub(super) queries: &'a [u32],
    k: usize,
    buffers: Vec<Candidate>,
    /// The length of each buffer, and a score that k of its candidates do not exceed.
    states: Vec<(u32, f32)>,
}

impl<'a> Nearest<'a> {
    pub(super) fn new(points: &'a Points, queries: &'a [u32], k: usize) -> Nearest<'a> {
        let buffers = vec![Candidate::FIRST; queries.len() * 2 * k];
        Nearest { points, queries, k, buffers, states: vec![(0, f32::INFINITY); queries.len()] }
    }

    /// Returns the score from which candidates are of no use to the query at a position.
    #[inline(always)]
    pub(super) fn limit(&self, position: usize) -> f32 {
        self.states[position].1
    }

    #[inline(always)]
    pub(super) fn prefetch(&self, position: usize) {
        prefetch(&self.buffers[position * 2 * self.k + self.states[position].0 as usize..][..1]);
    }

    /// Adds a candidate, and returns the query's new limit.
    #[inline(always)]
    pub(super) fn offer(&mut self, position: usize, score: f32, point: u32) -> f32 {
        let len = &mut self.states[position].0;
        self.buffers[position * 2 * self.k + *len as usize] = Candidate::new(score, point);
        *len += 1;
        if *len as usize == 2 * self.k {
            self.shrink(position);
        }
        self.limit(position)
    }

    fn shrink(&mut self, position: usize) {
        let buffer = &mut self.buffers[position * 2 * self.k..][..self.states[position].0 as usize];
        if buffer.len() > self.k {
            self.states[position] = (self.k as u32, buffer.select_nth_unstable(self.k - 1).1.score());
        }
    }

    /// Returns up to k points with their squared distances, the nearest first.
    pub(super) fn sorted(&mut self, position: usize) -> impl Iterator<Item = Candidate> {
        self.shrink(position);
        let buffer = &mut self.buffers[position * 2 * self.k..][..self.states[position].0 as usize];
        buffer.sort_unstable();
        let square = self.points.terms(self.queries[position]).square;
        buffer.iter().map(move |found| Candidate::new(found.score() + square, found.point()))
    }
}
