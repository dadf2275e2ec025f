//! Trigrams and the similarities of PostgreSQL's extension `pg_trgm`.
//!
//! A word is a run of letters and digits. It is put in lower case and padded with two blanks in front and one behind, and every three
//! neighbouring characters are a trigram.

use crate::characters::{is_alphanumeric, lowercase};
use quiver_base::{InterruptPace, Result};

/// The three bytes of a trigram, or of its hash if it is not ASCII, with the first byte highest. Indexes store these values.
pub type Trigram = u32;

/// The different trigrams of a text, in ascending order.
pub fn trigrams(text: &str) -> Vec<Trigram> {
    let mut all = Vec::with_capacity(text.len() + 1);
    words(text).for_each(|word| push_padded(word, &mut all));
    distinct(all)
}

/// The different trigrams that every text has that matches a pattern of LIKE or ILIKE, in ascending order.
pub fn pattern_trigrams(pattern: &str, escape: Option<char>) -> Vec<Trigram> {
    // The part of a word since the last wildcard. A word is padded only on a side on which the pattern shows that it ends.
    let (mut all, mut part) = (Vec::new(), String::from("  "));
    let mut characters = pattern.chars();
    loop {
        let next = match characters.next() {
            Some(character) if Some(character) == escape => characters.next(),
            Some('%' | '_') => {
                push_windows(part.chars(), &mut all);
                part.clear();
                continue;
            }
            next => next,
        };
        if let Some(letter) = next.filter(|character| is_alphanumeric(*character)) {
            part.push(lowercase(letter));
            continue;
        }
        if part.ends_with(|last| last != ' ') {
            push_windows(part.chars().chain([' ']), &mut all);
        }
        if next.is_none() {
            return distinct(all);
        }
        part.replace_range(.., "  ");
    }
}

/// How many of a query's trigrams a text must have for any of the three similarities to reach a threshold. Returns 0 if a text
/// without any of them can reach it, and if the query has none.
pub fn required_shared(query_trigrams: usize, threshold: f64) -> usize {
    let is_enough = |shared: &usize| f64::from(ratio(*shared, query_trigrams)) >= threshold;
    (0..query_trigrams).find(is_enough).unwrap_or(query_trigrams)
}

/// The share of their different trigrams that two texts have in common.
pub fn similarity(a: &str, b: &str) -> f32 {
    Query::new(a).similarity(b)
}

/// The trigrams of a text as `show_trgm` prints them.
pub fn show(text: &str) -> Vec<String> {
    let mut all = trigrams(text);
    // PostgreSQL on x86-64 compares the bytes as signed numbers.
    all.sort_unstable_by_key(|trigram| trigram ^ 0x0080_8080);
    let shown = |trigram: Trigram| match &trigram.to_be_bytes()[1..] {
        bytes if bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b' ') => {
            bytes.iter().copied().map(char::from).collect()
        }
        _ => format!("{trigram:#08x}"),
    };
    all.into_iter().map(shown).collect()
}

/// Where the part of a text that is compared with a query may begin and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// At any trigram, as for `word_similarity`.
    Trigrams,
    /// At the boundaries of words, as for `strict_word_similarity`.
    Words,
}

/// A text that is prepared for comparisons with many others.
#[derive(Clone, Debug)]
pub struct Query {
    trigrams: Vec<Trigram>,
}

impl Query {
    /// Prepares a text.
    pub fn new(text: &str) -> Query {
        Query { trigrams: trigrams(text) }
    }

    /// The share of their different trigrams that the query and a text have in common.
    pub fn similarity(&self, text: &str) -> f32 {
        let other = trigrams(text);
        let shared = other.iter().filter(|trigram| self.has(**trigram)).count();
        ratio(shared, self.trigrams.len() + other.len() - shared)
    }

    /// The greatest similarity between the query and a continuous part of a text. As in PostgreSQL, the search is greedy: the start of
    /// the part never moves back. Fails only if the statement is cancelled.
    pub fn word_similarity(&self, text: &str, extent: Extent) -> Result<f32> {
        // The positions at which words begin, and the end of the text.
        let (mut sequence, mut boundaries) = (Vec::with_capacity(text.len() + 1), vec![0]);
        for word in words(text) {
            push_padded(word, &mut sequence);
            boundaries.push(sequence.len());
        }
        let is_shared: Vec<bool> = sequence.iter().map(|trigram| self.has(*trigram)).collect();
        let Some(first_shared) = is_shared.iter().position(|is_shared| *is_shared) else { return Ok(0.0) };
        let boundary_from = |at: usize| match extent {
            Extent::Trigrams => at,
            Extent::Words => boundaries[boundaries.partition_point(|boundary| *boundary < at)],
        };
        let score = |part: Part| ratio(part.shared, self.trigrams.len() + part.distinct - part.shared);
        let start = if extent == Extent::Words { 0 } else { first_shared };
        let (mut part, mut greatest) = (Part { start, distinct: 0, shared: 0 }, 0.0_f32);
        let (mut occurrences, mut steps) = (Occurrences::of(&sequence), InterruptPace::default());
        for end in start..sequence.len() {
            steps.step()?;
            if occurrences.advance_to(end).is_none_or(|earlier| earlier < part.start) {
                part.distinct += 1;
                part.shared += usize::from(is_shared[end]);
            }
            let may_end = match extent {
                Extent::Trigrams => is_shared[end],
                Extent::Words => boundary_from(end + 1) == end + 1,
            };
            if !may_end {
                continue;
            }
            // The score changes only when the start passes the last occurrence of a trigram, and cannot exceed the share of the
            // query's trigrams that are left.
            let (mut shorter, mut last) = (part, occurrences.next_last(part.start));
            while last < end && ratio(shorter.shared, self.trigrams.len()) > score(part) {
                steps.step()?;
                shorter.start = boundary_from(last + 1);
                shorter.distinct -= 1;
                shorter.shared -= usize::from(is_shared[last]);
                last = occurrences.next_last(last + 1);
                if shorter.start <= last && score(shorter) > score(part) {
                    part = shorter;
                }
            }
            greatest = greatest.max(score(part));
        }
        Ok(greatest)
    }

    fn has(&self, trigram: Trigram) -> bool {
        self.trigrams.binary_search(&trigram).is_ok()
    }
}

/// A continuous part of a text's trigrams that ends at the current position.
#[derive(Clone, Copy)]
struct Part {
    start: usize,
    /// How many different trigrams the part has.
    distinct: usize,
    /// How many of those the query has, too.
    shared: usize,
}

/// Tracks the last occurrence of each trigram up to the current position, so that a repetitive text does not take quadratic time.
struct Occurrences {
    /// For each position, the previous one with the same trigram.
    earlier: Vec<Option<usize>>,
    /// For each position, itself if it is a last occurrence, or else a later position that is not beyond the next last occurrence.
    next: Vec<usize>,
}

impl Occurrences {
    fn of(sequence: &[Trigram]) -> Occurrences {
        let mut sorted: Vec<(Trigram, usize)> = sequence.iter().copied().zip(0..).collect();
        sorted.sort_unstable();
        let mut earlier = vec![None; sequence.len()];
        for pair in sorted.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            earlier[pair[1].1] = Some(pair[0].1);
        }
        Occurrences { earlier, next: (0..sequence.len()).collect() }
    }

    /// Moves the current position forward by one, to `at`, and returns the previous occurrence of its trigram.
    fn advance_to(&mut self, at: usize) -> Option<usize> {
        let earlier = self.earlier[at]?;
        self.next[earlier] = earlier + 1;
        Some(earlier)
    }

    /// The first last occurrence at or after a position, which must not be beyond the current one.
    fn next_last(&mut self, mut at: usize) -> usize {
        while self.next[at] != at {
            self.next[at] = self.next[self.next[at]];
            at = self.next[at];
        }
        at
    }
}

fn ratio(shared: usize, all: usize) -> f32 {
    if shared == 0 { 0.0 } else { shared as f32 / all as f32 }
}

fn distinct(mut all: Vec<Trigram>) -> Vec<Trigram> {
    all.sort_unstable();
    all.dedup();
    all
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character| !is_alphanumeric(character)).filter(|word| !word.is_empty())
}

fn push_padded(word: &str, out: &mut Vec<Trigram>) {
    push_windows([' ', ' '].into_iter().chain(word.chars().map(lowercase)).chain([' ']), out);
}

/// Appends a trigram for every three neighbouring characters.
fn push_windows(mut characters: impl Iterator<Item = char>, out: &mut Vec<Trigram>) {
    let (Some(mut first), Some(mut second)) = (characters.next(), characters.next()) else { return };
    for third in characters {
        out.push(match first.is_ascii() && second.is_ascii() && third.is_ascii() {
            true => (u32::from(first) << 16) | (u32::from(second) << 8) | u32::from(third),
            false => hashed([first, second, third]),
        });
        (first, second) = (second, third);
    }
}

/// The table of the usual, reflected CRC-32.
const CRC_TABLE: [u32; 256] = {
    let (mut table, mut byte) = ([0; 256], 0_u32);
    while byte < 256 {
        let (mut crc, mut bit) = (byte, 0);
        while bit < 8 {
            crc = if crc & 1 == 1 { (crc >> 1) ^ 0xEDB8_8320 } else { crc >> 1 };
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

/// The three low bytes of PostgreSQL's legacy checksum, which uses the reflected table but shifts to the left. Its collisions show in
/// similarities, so no other hash gives the same results.
fn hashed(characters: [char; 3]) -> Trigram {
    let mut crc = u32::MAX;
    for character in characters {
        for byte in character.encode_utf8(&mut [0; 4]).bytes() {
            crc = CRC_TABLE[usize::from(crc.to_be_bytes()[0] ^ byte)] ^ (crc << 8);
        }
    }
    (!crc).swap_bytes() >> 8
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_pattern_pads_only_where_a_word_is_known_to_end() {
        let of = |pattern| pattern_trigrams(pattern, Some('\\'));
        assert_eq!(of("Cat, dog"), trigrams("cat dog"));
        assert_eq!(of("cat\\%dog"), trigrams("cat dog"));
        assert_eq!(of("%cat%"), [0x0063_6174]);
        assert_eq!(of("%at c_"), [0x0020_2063, 0x0061_7420]);
        assert!(of("%ab%cd_ %").is_empty());
    }

    #[test]
    fn a_repetitive_text_takes_linear_time() {
        let text = "ab abc ".repeat(30_000);
        assert_eq!(Query::new("abc ab x").word_similarity(&text, Extent::Words).unwrap(), 5.0 / 7.0);
    }

    proptest! {
        #[test]
        fn a_matching_text_has_the_trigrams_of_the_pattern(parts in prop::collection::vec(("[abÄä1 ,%]", 0..6_u8), 0..14)) {
            let text: String = parts.iter().map(|(character, _)| character.as_str()).collect();
            let written = |(character, kind): &(String, u8)| match kind {
                0 => "_".to_owned(),
                1 => "%".to_owned(),
                2 => format!("%\\{}", character.to_uppercase()),
                _ => character.replace('%', "\\%"),
            };
            let (pattern, own) = (parts.iter().map(written).collect::<String>(), trigrams(&text));
            prop_assert!(pattern_trigrams(&pattern, Some('\\')).iter().all(|trigram| own.contains(trigram)));
        }

        #[test]
        fn a_similar_text_shares_the_required_trigrams(a in "[abc ]{0,12}", b in "[abc ]{0,30}") {
            let query = Query::new(&a);
            let shared = trigrams(&b).into_iter().filter(|trigram| query.has(*trigram)).count();
            let parts = [Extent::Trigrams, Extent::Words].map(|extent| query.word_similarity(&b, extent).unwrap());
            for score in parts.into_iter().chain([similarity(&a, &b)]) {
                prop_assert!(required_shared(query.trigrams.len(), score.into()) <= shared);
            }
        }
    }
}
