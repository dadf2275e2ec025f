//! Counts the distinct lexemes of a document, in buffers that the next document reuses.

use crate::hash::hash;
use crate::vector::{POSITION_MAX, POSITIONS_MAX, Position, Weight};

const SLOTS_MIN: usize = 256;

/// A distinct lexeme.
pub(super) struct Counted {
    /// The first eight bytes, which decide most comparisons.
    head: u64,
    start: usize,
    end: usize,
    pub(super) count: u32,
    /// The indexes of its first and last link, if it has positions.
    links: Option<(usize, usize)>,
}

#[derive(Default)]
pub(super) struct Tally {
    text: String,
    lexemes: Vec<Counted>,
    /// A hash table with linear probing. A slot holds an index in `lexemes` plus one, or zero.
    slots: Vec<u32>,
    /// A position, and the index of the next link of the same lexeme or zero.
    links: Vec<(Position, u32)>,
}

impl Tally {
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.lexemes.clear();
        self.links.clear();
        self.resize(SLOTS_MIN);
    }

    fn resize(&mut self, slots: usize) {
        self.slots.clear();
        self.slots.resize(slots, 0);
        for index in 0..self.lexemes.len() {
            let slot = self.slot(self.lexeme(&self.lexemes[index]));
            self.slots[slot] = index as u32 + 1;
        }
    }

    /// The slot that holds a lexeme, or the empty one where it belongs.
    fn slot(&self, lexeme: &str) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = hash(lexeme.as_bytes()) & mask;
        while self.slots[slot] != 0 && self.lexeme(&self.lexemes[self.slots[slot] as usize - 1]) != lexeme {
            slot = (slot + 1) & mask;
        }
        slot
    }

    /// Counts an occurrence, and returns the index of the lexeme.
    pub(super) fn count(&mut self, lexeme: &str) -> usize {
        if self.lexemes.len() * 2 >= self.slots.len() {
            self.resize(self.slots.len() * 4);
        }
        let slot = self.slot(lexeme);
        if self.slots[slot] == 0 {
            let head =
                u64::from_be_bytes(std::array::from_fn(|at| lexeme.as_bytes().get(at).copied().unwrap_or(0)));
            let start = self.text.len();
            self.text.push_str(lexeme);
            self.lexemes.push(Counted { head, start, end: self.text.len(), count: 0, links: None });
            self.slots[slot] = self.lexemes.len() as u32;
        }
        let index = self.slots[slot] as usize - 1;
        self.lexemes[index].count += 1;
        index
    }

    /// Counts an occurrence, and records its position within the limits of `to_tsvector`.
    pub(super) fn place(&mut self, lexeme: &str, number: usize) {
        let index = self.count(lexeme);
        let (counted, link) = (&mut self.lexemes[index], self.links.len());
        let (first, last) = counted.links.get_or_insert((link, link));
        if *first != link {
            // `to_tsvector` keeps one position fewer than the type allows.
            if counted.count as usize >= POSITIONS_MAX || self.links[*last].0.number() == POSITION_MAX {
                return;
            }
            self.links[*last].1 = link as u32;
            *last = link;
        }
        self.links.push((Position::new(number, Weight::D), 0));
    }

    /// Sorts the lexemes by their bytes. Nothing can be counted afterwards until the tally is cleared.
    pub(super) fn sort(&mut self) {
        let text = self.text.as_bytes();
        let whole = |it: &Counted| &text[it.start..it.end];
        self.lexemes.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| whole(a).cmp(whole(b))));
    }

    pub(super) fn lexemes(&self) -> &[Counted] {
        &self.lexemes
    }

    pub(super) fn lexeme(&self, counted: &Counted) -> &str {
        &self.text[counted.start..counted.end]
    }

    pub(super) fn positions(&self, counted: &Counted) -> impl Iterator<Item = Position> {
        let first = counted.links.map(|(first, _)| self.links[first]);
        let links =
            std::iter::successors(first, |(_, next)| (*next != 0).then(|| self.links[*next as usize]));
        links.map(|(position, _)| position)
    }
}
