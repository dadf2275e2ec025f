//! A dense bitmap of row positions in one segment, such as the rows that pass a filter.

use roaring::RoaringBitmap;
use std::ops::Range;

/// A set of row positions below `rows()`, with one bit for each and a cached count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowSet {
    words: Vec<u64>,
    rows: u32,
    len: u32,
}

impl RowSet {
    /// Creates an empty set for positions below `rows`.
    pub fn new(rows: u32) -> RowSet {
        RowSet { words: vec![0; (rows as usize).div_ceil(64)], rows, len: 0 }
    }

    /// Creates the set of all positions below `rows`.
    pub fn full(rows: u32) -> RowSet {
        let mut set = RowSet { words: vec![!0; (rows as usize).div_ceil(64)], rows, len: rows };
        set.clear_beyond();
        set
    }

    /// The rows of a bitmap that are below `rows`.
    pub fn from_roaring(bitmap: &RoaringBitmap, rows: u32) -> RowSet {
        let mut set = RowSet::new(rows);
        set.extend(bitmap.range(..rows));
        set
    }

    /// Creates the set of the rows for which `keep` returns true.
    pub fn from_fn(rows: u32, mut keep: impl FnMut(u32) -> bool) -> RowSet {
        let mut set = RowSet::new(rows);
        set.extend((0..rows).filter(|row| keep(*row)));
        set
    }

    /// Adds a row; one that is not below `rows()` is ignored. Returns whether it is new.
    pub fn insert(&mut self, row: u32) -> bool {
        if row >= self.rows || self.contains(row) {
            return false;
        }
        self.words[row as usize / 64] |= 1 << (row % 64);
        self.len += 1;
        true
    }

    /// Adds row `first + i` for each bit `i` that is set. Rows that are not below `rows()` are ignored.
    pub fn insert_bits(&mut self, first: u32, bits: u64) {
        let within = (1u128 << self.rows.saturating_sub(first).min(64)) - 1;
        let shifted = (u128::from(bits) & within) << (first % 64);
        let words = self.words.iter_mut().skip(first as usize / 64);
        for (word, added) in words.zip([shifted as u64, (shifted >> 64) as u64]) {
            self.len += (added & !*word).count_ones();
            *word |= added;
        }
    }

    /// Removes a row, and returns whether it was in the set.
    pub fn remove(&mut self, row: u32) -> bool {
        if !self.contains(row) {
            return false;
        }
        self.words[row as usize / 64] &= !(1 << (row % 64));
        self.len -= 1;
        true
    }

    /// Whether the row is in the set.
    #[inline]
    pub fn contains(&self, row: u32) -> bool {
        self.words.get(row as usize / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// How many rows are in the set.
    pub fn len(&self) -> u32 {
        self.len
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The exclusive upper bound of the positions, which is the segment's row count.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    /// Keeps the rows that are in both.
    pub fn and(&mut self, other: &RowSet) {
        self.combine(other, |own, other| own & other);
    }

    /// Adds the rows of the other that are below `rows()`.
    pub fn or(&mut self, other: &RowSet) {
        self.combine(other, |own, other| own | other);
    }

    /// Removes the rows that are in the other set.
    pub fn and_not(&mut self, other: &RowSet) {
        self.combine(other, |own, other| own & !other);
    }

    /// Divides the set into `count` consecutive parts of about equal size, and returns the part `number`, which is below `count`.
    pub fn share(&self, number: u32, count: u32) -> RowSet {
        let bound = |number: u32| u64::from(self.len) * u64::from(number) / u64::from(count.max(1));
        let own = bound(number)..if number + 1 >= count { u64::MAX } else { bound(number + 1) };
        let mut share = RowSet::new(self.rows);
        let mut before = 0u64;
        for (own_word, word) in share.words.iter_mut().zip(&self.words) {
            if own.contains(&before) {
                *own_word = *word;
                share.len += word.count_ones();
            }
            before += u64::from(word.count_ones());
        }
        share
    }

    /// The rows within a range as a set of their own, numbered from the start of the range.
    pub fn window(&self, rows: Range<u32>) -> RowSet {
        let words = window(&self.words, rows.clone());
        let len = words.iter().map(|word| word.count_ones()).sum();
        RowSet { words, rows: rows.len() as u32, len }
    }

    /// The smallest range that contains all rows of the set; `None` if the set is empty.
    pub fn span(&self) -> Option<Range<u32>> {
        let first = self.words.iter().position(|word| *word != 0)?;
        let last = self.words.iter().rposition(|word| *word != 0)?;
        let start = first as u32 * 64 + self.words[first].trailing_zeros();
        Some(start..last as u32 * 64 + (64 - self.words[last].leading_zeros()))
    }

    /// The rows, ascending.
    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        positions(self.words.iter().copied())
    }

    /// The bitmap, with 64 rows in each word.
    pub fn words(&self) -> &[u64] {
        &self.words
    }

    /// The set with these [words](Self::words). Missing words are empty, and rows beyond `rows` are left out.
    pub fn from_words(rows: u32, words: Vec<u64>) -> RowSet {
        let mut set = RowSet::full(rows);
        set.and(&RowSet { words, rows, len: 0 });
        set
    }

    fn combine(&mut self, other: &RowSet, merge: impl Fn(u64, u64) -> u64) {
        // Loops without an index check are vectorised.
        self.words.iter_mut().zip(&other.words).for_each(|(word, other)| *word = merge(*word, *other));
        self.words.iter_mut().skip(other.words.len()).for_each(|word| *word = merge(*word, 0));
        self.clear_beyond();
        self.len = self.words.iter().map(|word| word.count_ones()).sum();
    }

    fn clear_beyond(&mut self) {
        if let Some(last) = self.words.last_mut()
            && !self.rows.is_multiple_of(64)
        {
            *last &= (1 << (self.rows % 64)) - 1;
        }
    }
}

impl Extend<u32> for RowSet {
    fn extend<I: IntoIterator<Item = u32>>(&mut self, rows: I) {
        for row in rows {
            self.insert(row);
        }
    }
}

/// The bits at a range of positions, moved so that the first is bit 0.
pub(crate) fn window(words: &[u64], bits: Range<u32>) -> Vec<u64> {
    let (first, shift) = (bits.start as usize / 64, bits.start % 64);
    let word = |at: usize| u128::from(words.get(at).copied().unwrap_or(0));
    let shifted = |at: usize| ((word(at + 1) << 64 | word(at)) >> shift) as u64;
    let mut window: Vec<u64> = (first..first + bits.len().div_ceil(64)).map(shifted).collect();
    if let Some(last) = window.last_mut()
        && !bits.len().is_multiple_of(64)
    {
        *last &= (1 << (bits.len() % 64)) - 1;
    }
    window
}

/// The positions of the set bits, ascending.
pub(crate) fn positions(words: impl Iterator<Item = u64>) -> impl Iterator<Item = u32> {
    words.enumerate().flat_map(|(at, word)| set_bits(word).map(move |bit| at as u32 * 64 + bit))
}

/// The positions of the bits that are set, from the lowest up.
#[inline]
pub fn set_bits(mut mask: u64) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let lowest = mask.trailing_zeros();
        mask &= mask.checked_sub(1)?;
        Some(lowest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn behaves_like_a_set(
            rows in 1u32..300,
            first in proptest::collection::vec(0u32..320, 0..100),
            second in proptest::collection::vec(0u32..320, 0..100),
        ) {
            let model = |list: &[u32]| list.iter().copied().filter(|row| *row < rows).collect::<BTreeSet<_>>();
            let set = |list: &[u32]| RowSet::from_roaring(&list.iter().copied().collect(), rows);
            let same = |set: &RowSet, model: BTreeSet<u32>| {
                assert_eq!(set.iter().collect::<Vec<_>>(), model.iter().copied().collect::<Vec<_>>());
                assert_eq!(set.len() as usize, model.len());
                assert!((0..330).all(|row| set.contains(row) == model.contains(&row)));
            };
            let (a, b) = (model(&first), model(&second));
            same(&set(&first), a.clone());
            let mut both = set(&first);
            both.and(&set(&second));
            same(&both, a.intersection(&b).copied().collect());
            let mut either = set(&first);
            either.or(&set(&second));
            same(&either, a.union(&b).copied().collect());
            let mut only = set(&first);
            only.and_not(&set(&second));
            same(&only, a.difference(&b).copied().collect());
            same(&RowSet::full(rows), (0..rows).collect());
            let mut less = set(&first);
            for row in &b {
                prop_assert_eq!(less.remove(*row), a.contains(row));
            }
            same(&less, a.difference(&b).copied().collect());
            for count in 1u32..6 {
                let whole = set(&first);
                let shares: Vec<RowSet> = (0..count).map(|number| whole.share(number, count)).collect();
                let joined: Vec<u32> = shares.iter().flat_map(RowSet::iter).collect();
                prop_assert_eq!(joined, whole.iter().collect::<Vec<_>>());
                let most = a.len() as u32 / count + 65;
                for share in shares {
                    prop_assert!(share.rows() == rows && share.len() <= most);
                    prop_assert_eq!(share.len() as usize, share.iter().count());
                }
            }
        }
    }

    #[test]
    fn sets_of_other_sizes_combine() {
        let mut small = RowSet::full(10);
        small.or(&RowSet::full(100));
        assert_eq!(small.len(), 10);
        let mut large = RowSet::full(100);
        large.and(&RowSet::full(10));
        assert_eq!(large.len(), 10);
        assert!(RowSet::new(0).is_empty());
    }

    #[test]
    fn bits_are_inserted_at_any_offset() {
        const BITS: u64 = 0xf0f0_1234_5678_9abd;
        for first in 0..200 {
            let mut by_row = RowSet::from_fn(150, |row| row % 3 == 0);
            let mut by_word = by_row.clone();
            by_row.extend(set_bits(BITS).map(|bit| first + bit));
            by_word.insert_bits(first, BITS);
            assert_eq!(by_word, by_row);
        }
    }
}
