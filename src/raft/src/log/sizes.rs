//! Estimates the number of bytes between two indexes of a group's log without reading the entries, from one mark every 4 KiB.

use std::collections::VecDeque;

/// Bytes between two marks.
const STEP: u64 = 4 << 10;

/// Marks along a log, ascending.
#[derive(Default)]
pub(super) struct Sizes {
    /// Each mark is an index and the total size of the recorded entries up to and including it.
    marks: VecDeque<(u64, u64)>,
    last: u64,
    total: u64,
    largest: u64,
}

impl Sizes {
    /// Records the entry at `index`, which replaces any recorded entries at or after that index.
    pub(super) fn append(&mut self, index: u64, bytes: u64) {
        while self.marks.back().is_some_and(|(at, _)| *at >= index) {
            self.marks.pop_back();
            self.total = self.marks.back().map_or(self.total, |(_, total)| *total);
        }
        self.last = index;
        self.total += bytes;
        self.largest = self.largest.max(bytes);
        if self.marks.back().is_none_or(|(_, total)| self.total - total >= STEP) {
            self.marks.push_back((index, self.total));
        }
    }

    /// Forgets the entries up to `index`, which have been truncated.
    pub(super) fn cut(&mut self, index: u64) {
        while self.marks.get(1).is_some_and(|(at, _)| *at <= index) {
            self.marks.pop_front();
        }
    }

    /// The approximate size of the entries after `index`.
    pub(super) fn after(&self, index: u64) -> u64 {
        let later = self.marks.partition_point(|(at, _)| *at <= index);
        let before = self.marks.get(later.saturating_sub(1)).map_or(self.total, |(_, total)| *total);
        self.total - before
    }

    /// An index after which the log holds at most `bytes` bytes, and not much less.
    pub(super) fn last_with(&self, bytes: u64) -> u64 {
        let enough = self.total.saturating_sub(bytes);
        let at = self.marks.partition_point(|(_, total)| *total < enough);
        self.marks.get(at).map_or(self.last, |(index, _)| *index)
    }

    /// The size of the largest entry so far.
    pub(super) fn largest(&self) -> u64 {
        self.largest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_known_to_a_step() {
        let mut sizes = Sizes::default();
        assert_eq!((sizes.after(0), sizes.last_with(0)), (0, 0));
        (1..=1000).for_each(|index| sizes.append(index, 10_000));
        let near = |found: u64, wanted: u64| found.abs_diff(wanted) <= STEP + 10_000;
        for index in [1, 7, 500, 999, 1000] {
            assert!(near(sizes.after(index), (1000 - index) * 10_000), "{index}: {}", sizes.after(index));
        }
        assert!(sizes.last_with(1_000_000).abs_diff(900) < 9, "{}", sizes.last_with(1_000_000));
        sizes.cut(600);
        assert!(near(sizes.after(700), 3_000_000));
        assert!(sizes.marks.len() < 402);
        assert_eq!(sizes.last_with(0), 1000);
        // Another leader's entries replace the last ones.
        sizes.append(901, 10_000);
        assert!(near(sizes.after(700), 2_010_000), "{}", sizes.after(700));
        assert_eq!(sizes.largest(), 10_000);
    }
}
