//! PostgreSQL's conversion tables, as dumped by `scripts/dump-encodings`. That script describes the format.

use std::collections::{BTreeMap, HashMap};

const PACKED: &[u8] = include_bytes!("../../data/encodings.zst");

/// Marks a number that stands for two characters.
const PAIR: u32 = 1 << 23;

/// Codes to characters and back.
#[derive(Debug, Default)]
pub(super) struct Table {
    characters: Map,
    codes: Map,
    pairs: Vec<[char; 2]>,
}

/// A map from numbers to numbers.
#[derive(Debug, Default)]
struct Map {
    single: HashMap<u32, u32>,
    /// Runs of consecutive keys with consecutive values: the first key maps to the run's length and its first value.
    runs: BTreeMap<u32, (u32, u32)>,
}

impl Map {
    fn get(&self, number: u32) -> Option<u32> {
        if let Some(found) = self.single.get(&number) {
            return Some(*found);
        }
        let (start, (count, first)) = self.runs.range(..=number).next_back()?;
        (number - start < *count).then_some(first + (number - start))
    }
}

impl Table {
    /// Reads the part of an encoding.
    pub(super) fn of(name: &str) -> Table {
        let packed = zstd::decode_all(PACKED).expect("the packed encodings are part of the program");
        let mut input = Input(&packed);
        while !input.0.is_empty() {
            let length = input.number();
            let is_wanted = input.take(length) == name.as_bytes();
            let length = input.number();
            let body = input.take(length);
            if is_wanted {
                return Table::read(Input(body));
            }
        }
        Table::default()
    }

    fn read(mut input: Input<'_>) -> Table {
        let mut table = Table::default();
        input.runs(3, |code, character, count| {
            table.characters.put(code, character, count);
            table.codes.put(character, code, count);
        });
        input.runs(3, |code, character, count| table.characters.put(code, character, count));
        input.runs(4, |character, code, count| table.codes.put(character, code, count));
        for _ in 0..input.number() {
            let pair = [input.wide(3), input.wide(3)];
            table.pairs.push(pair.map(|character| char::from_u32(character).unwrap_or_default()));
        }
        table
    }

    /// The characters of a code: one, or two that are written as one.
    pub(super) fn decode(&self, code: u32) -> Option<impl Iterator<Item = char> + '_> {
        let number = self.characters.get(code)?;
        let pair = (number & PAIR != 0).then(|| self.pairs.get((number & !PAIR) as usize)).flatten();
        let single = if pair.is_none() { char::from_u32(number) } else { None };
        Some(single.into_iter().chain(pair.into_iter().flatten().copied()))
    }

    pub(super) fn encode(&self, character: char) -> Option<u32> {
        self.codes.get(character.into())
    }

    /// The code of two characters that are written as one.
    pub(super) fn encode_pair(&self, first: char, second: char) -> Option<u32> {
        let place = self.pairs.iter().position(|pair| *pair == [first, second])?;
        self.codes.get(PAIR | place as u32)
    }
}

impl Map {
    fn put(&mut self, number: u32, other: u32, count: u32) {
        match count {
            1 => drop(self.single.insert(number, other)),
            _ => drop(self.runs.insert(number, (count, other))),
        }
    }
}

/// The unread part of the data. The data is compiled into the binary, so it cannot be truncated.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count);
        self.0 = rest;
        taken
    }

    /// LEB128.
    fn number(&mut self) -> usize {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.take(1)[0];
            number |= usize::from(byte & 0x7f) << shift;
            shift += 7;
            if byte < 0x80 {
                return number;
            }
        }
    }

    fn wide(&mut self, width: usize) -> u32 {
        self.take(width).iter().fold(0, |number, byte| number << 8 | u32::from(*byte))
    }

    /// Calls `put` for each run of keys and values with its length. An isolated entry is a run of length one.
    fn runs(&mut self, width: usize, mut put: impl FnMut(u32, u32, u32)) {
        let mut start = 0;
        for _ in 0..self.number() {
            start += self.number() as u32;
            let head = self.number();
            let count = (head / 2) as u32;
            match head % 2 {
                0 => (0..count).for_each(|at| put(start + at, self.wide(width), 1)),
                _ => put(start, self.wide(width), count),
            }
        }
    }
}
