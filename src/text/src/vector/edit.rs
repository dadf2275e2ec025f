//! The functions that make a vector from other vectors.

use super::{Entry, POSITION_MAX, Position, Vector, Weight, Writer};
use quiver_base::Result;

impl Vector<'_> {
    /// Appends the vector without its positions.
    pub fn strip(self, out: &mut Vec<u8>) -> Result<()> {
        let mut writer = Writer::new(out);
        self.entries().for_each(|entry| writer.push(entry.bytes(), []));
        writer.finish()
    }

    /// Appends the vector with a weight on all positions, or on those of the given lexemes.
    pub fn set_weight(self, weight: Weight, only: Option<&[&str]>, out: &mut Vec<u8>) -> Result<()> {
        let chosen = only.map(|lexemes| self.indexes_of(lexemes));
        let mut writer = Writer::new(out);
        for (index, entry) in self.entries().enumerate() {
            if chosen.as_ref().is_none_or(|chosen| chosen.binary_search(&index).is_ok()) {
                writer.push(
                    entry.bytes(),
                    entry.positions().map(|it| Position::new(it.number().into(), weight)),
                );
            } else {
                writer.push(entry.bytes(), entry.positions());
            }
        }
        writer.finish()
    }

    /// Appends the union with another vector, whose positions continue after the last one of this vector.
    pub fn concat(self, other: Vector<'_>, out: &mut Vec<u8>) -> Result<()> {
        let shift = self.entries().flat_map(Entry::positions).map(Position::number).max().unwrap_or(0);
        let (mut lefts, mut rights) = (self.entries().peekable(), other.entries().peekable());
        let mut writer = Writer::new(out);
        while let Some(lexeme) =
            [lefts.peek(), rights.peek()].into_iter().flatten().map(|it| it.bytes()).min()
        {
            let left = lefts.next_if(|entry| entry.bytes() == lexeme).unwrap_or_default();
            let right = rights.next_if(|entry| entry.bytes() == lexeme).unwrap_or_default();
            let shifted =
                right.positions().map(|it| Position::new(usize::from(it.number() + shift), it.weight()));
            let mut full = false;
            let before_cap = |it: &Position| !std::mem::replace(&mut full, it.number() == POSITION_MAX);
            writer.push(lexeme, left.positions().chain(shifted).take_while(before_cap));
        }
        writer.finish()
    }

    /// Appends the vector without the given lexemes.
    pub fn delete(self, lexemes: &[&str], out: &mut Vec<u8>) -> Result<()> {
        let deleted = self.indexes_of(lexemes);
        let mut writer = Writer::new(out);
        for (index, entry) in self.entries().enumerate() {
            if deleted.binary_search(&index).is_err() {
                writer.push(entry.bytes(), entry.positions());
            }
        }
        writer.finish()
    }

    /// Appends the positions that have one of the given weights, with their lexemes.
    pub fn filter(self, weights: &[Weight], out: &mut Vec<u8>) -> Result<()> {
        let wanted = Weight::ALL.map(|weight| weights.contains(&weight));
        let mut writer = Writer::new(out);
        for entry in self.entries() {
            let mut kept = entry.positions().filter(|it| wanted[it.weight() as usize]).peekable();
            if kept.peek().is_some() {
                writer.push(entry.bytes(), kept);
            }
        }
        writer.finish()
    }

    /// The sorted indexes of the entries of some lexemes.
    fn indexes_of(self, lexemes: &[&str]) -> Vec<usize> {
        let mut indexes: Vec<usize> =
            lexemes.iter().filter_map(|it| self.search(it.as_bytes()).ok()).collect();
        indexes.sort_unstable();
        indexes
    }
}
