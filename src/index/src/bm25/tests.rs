//! Compares files with a brute-force scorer, and damages them.

use super::*;
use crate::{Mapped, RowSet};
use proptest::prelude::*;
use quiver_base::{MemoryBudget, Result, SqlState};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

#[derive(Debug)]
struct Words;

impl Tokenizer for Words {
    fn terms(&self, text: &str, each: &mut dyn FnMut(&str)) -> Result<()> {
        text.split_whitespace().for_each(each);
        Ok(())
    }
}

type Texts = [Option<String>];

/// Words whose frequencies fall steeply, as in a natural language.
fn words(random: &mut StdRng, count: usize) -> String {
    (0..count).map(|_| format!("w{} ", 400f64.powf(random.random()) as u32)).collect()
}

fn texts(random: &mut StdRng, rows: usize) -> Vec<Option<String>> {
    let text = |random: &mut StdRng| match random.random_range(0..100) {
        0..5 => None,
        5 => Some("w2 ".repeat(random.random_range(200..300))),
        6..12 => Some(words(random, 1).repeat(random.random_range(1..20))),
        _ => {
            let count = random.random_range(0..25);
            Some(words(random, count))
        }
    };
    (0..rows).map(|_| text(random)).collect()
}

fn file(texts: &Texts) -> Vec<u8> {
    let (mut builder, mut bytes) = (Bm25Builder::new(&MemoryBudget::unlimited()), Vec::new());
    for text in texts {
        match text {
            Some(text) => builder.push(&Words, [text.as_str()]).unwrap(),
            None => builder.push_null().unwrap(),
        }
    }
    builder.write(&mut bytes).unwrap();
    bytes
}

fn index(texts: &Texts) -> Bm25Index {
    let index = Bm25Index::open(Mapped::from_bytes(file(texts))).unwrap();
    index.verify().unwrap();
    index
}

fn counted(texts: &Texts, terms: &QueryTerms, visible: &RowSet) -> Statistics {
    let present = || visible.iter().filter_map(|row| texts[row as usize].as_deref());
    let contain = |term| present().filter(|text| text.split_whitespace().any(|word| word == term)).count();
    Statistics {
        documents: present().count() as u64,
        total_length: present().map(|text| text.split_whitespace().count() as u64).sum(),
        frequencies: terms.iter().map(|term| contain(term) as u64).collect(),
    }
}

fn ranked(texts: &Texts, scorer: &Scorer, allowed: &RowSet) -> Vec<Match> {
    let score = |row| {
        Some(Match { row, score: scorer.score_texts(&Words, [texts[row as usize].as_deref()?]).unwrap() })
    };
    let mut all: Vec<Match> = allowed.iter().filter_map(score).filter(|found| found.score > 0.0).collect();
    all.sort_by(|a, b| b.score.total_cmp(&a.score));
    all
}

fn scorer(index: &Bm25Index, query: &str) -> Scorer {
    let terms = QueryTerms::new(&Words, query).unwrap();
    let statistics = index.statistics(&terms, None).unwrap();
    Scorer::new(terms, &statistics, Bm25Parameters::default())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_search_finds_exactly_the_best_rows(seed: u64, rows in 0usize..3000) {
        let mut random = StdRng::seed_from_u64(seed);
        let texts = texts(&mut random, rows);
        let index = index(&texts);
        for _ in 0..12 {
            let count = [1, 2, 3, 8, 40][random.random_range(0..5)];
            let terms = QueryTerms::new(&Words, &words(&mut random, count)).unwrap();
            // Other segments may have a very different average length.
            let mut statistics = index.statistics(&terms, None).unwrap();
            statistics.documents += random.random_range(0..5000);
            statistics.total_length *= random.random_range(1..30);
            let k1 = [0.0, 0.1, 1.2, 10.0][random.random_range(0..4)];
            let b = [0.0, 0.3, 0.75, 1.0][random.random_range(0..4)];
            let scorer = Scorer::new(terms, &statistics, Bm25Parameters { k1, b });
            let share = [1.0, 0.9, 0.1, 0.01][random.random_range(0..4)];
            let allowed = RowSet::from_fn(rows as u32, |_| random.random_bool(share));
            let all = ranked(&texts, &scorer, &allowed);
            let filter = (share < 1.0).then_some(&allowed);
            for k in [1, 10, 100, usize::MAX] {
                prop_assert_eq!(&index.search(&scorer, k, 0.0, filter).unwrap().best, &all[..k.min(all.len())]);
            }
            let floor = all.get(4).map_or(0.0, |fifth| fifth.score);
            let above: Vec<Match> = all.into_iter().filter(|found| found.score >= floor).take(10).collect();
            prop_assert_eq!(index.search(&scorer, 10, floor, filter).unwrap().best, above);
        }
    }

    #[test]
    fn statistics_follow_any_sequence_of_visible_rows(seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let texts = texts(&mut random, 1500);
        let (index, mut sets) = (index(&texts), vec![Arc::new(RowSet::full(1500))]);
        for _ in 0..30 {
            // Mostly the newest snapshot loses a few rows. Sometimes an older one comes back.
            let from = if random.random_bool(0.8) { sets.len() - 1 } else { random.random_range(0..sets.len()) };
            let mut visible = sets[from].clone();
            for _ in 0..[0, 1, 3, 3, 100][random.random_range(0..5)] {
                Arc::make_mut(&mut visible).remove(random.random_range(0..1500));
            }
            let terms = QueryTerms::new(&Words, &format!("w1 absent {}", words(&mut random, 3))).unwrap();
            prop_assert_eq!(index.statistics(&terms, Some(&visible)).unwrap(), counted(&texts, &terms, &visible));
            sets.push(visible);
        }
    }

    #[test]
    fn a_merge_writes_the_same_file_as_a_build(seed: u64, sizes in prop::collection::vec(0usize..600, 0..5)) {
        let mut random = StdRng::seed_from_u64(seed);
        let parts: Vec<_> = sizes.iter().map(|rows| texts(&mut random, *rows)).collect();
        let places = sizes.iter().enumerate().flat_map(|(part, rows)| (0..*rows).map(move |row| (part, row)));
        let mut kept: Vec<(usize, usize)> = places.filter(|_| random.random_bool(0.8)).collect();
        if random.random_bool(0.5) {
            kept.shuffle(&mut random);
        }
        let mut positions: Vec<Vec<u32>> = sizes.iter().map(|rows| vec![NO_ROW; *rows]).collect();
        (0..).zip(&kept).for_each(|(position, (part, row))| positions[*part][*row] = position);
        let indexes: Vec<Bm25Index> = parts.iter().map(|texts| index(texts)).collect();
        let inputs: Vec<_> = indexes.iter().zip(&positions).map(|(index, positions)| MergeInput { index, positions }).collect();
        let mut merged = Vec::new();
        merge(&inputs, kept.len() as u32, &MemoryBudget::unlimited(), &|| Ok(()), &mut merged).unwrap();
        let texts: Vec<_> = kept.iter().map(|(part, row)| parts[*part][*row].clone()).collect();
        prop_assert!(merged == file(&texts));
    }
}

#[test]
fn scores_follow_the_formula() {
    let texts = ["a b a", "b c", "", "c c c d"].map(|text| Some(text.to_owned()));
    let scorer = scorer(&index(&texts), "a b b x");
    let term = |df: f64, tf: f64| {
        (1.0 + (4.0 - df + 0.5) / (df + 0.5)).ln() * tf * 2.2 / (tf + 1.2 * (0.25 + 0.75 * 3.0 / 2.25))
    };
    let score = scorer.score_texts(&Words, ["a b a"]).unwrap();
    assert!((score - (term(1.0, 2.0) + 2.0 * term(2.0, 1.0))).abs() < 1e-12);
    assert_eq!(scorer.score_texts(&Words, ["a b", "a"]).unwrap(), score);
    assert_eq!(scorer.score_texts(&Words, ["d"]).unwrap().to_bits(), 0);
}

#[test]
fn long_texts_keep_their_exact_lengths() {
    let mut texts = texts(&mut StdRng::seed_from_u64(1), 400);
    for (row, length) in [(3, 65_533), (4, 65_534), (5, 65_535), (300, 70_000)] {
        texts[row] = Some(format!("w1 {}", "long ".repeat(length - 1)));
    }
    let (index, all) = (index(&texts), RowSet::full(400));
    let scorer = scorer(&index, "w1 long");
    assert_eq!(index.search(&scorer, 400, 0.0, None).unwrap().best, ranked(&texts, &scorer, &all));
    let visible = Arc::new(RowSet::from_fn(400, |row| row != 5));
    let expected = counted(&texts, &scorer.terms, &visible);
    assert_eq!(index.statistics(&scorer.terms, Some(&visible)).unwrap(), expected);
}

#[test]
fn a_search_skips_most_postings() {
    let index = index(&texts(&mut StdRng::seed_from_u64(2), 30_000));
    for query in ["w1", "w1 w3 w300", "w1 w3 w4 w5 w20 w50 w200 w300"] {
        let scored = |k| index.search(&scorer(&index, query), k, 0.0, None).unwrap().scored;
        assert!(scored(10) * 2 < scored(usize::MAX), "{query}: {} of {}", scored(10), scored(usize::MAX));
    }
}

#[test]
fn any_damage_is_found_and_none_causes_a_panic() {
    let texts: Vec<_> = (0..300).map(|row| Some(format!("all all w{} v{}", row % 7, row % 40))).collect();
    let (good, scorer) = (file(&texts), scorer(&index(&texts), "all w3 v39"));
    let (visible, positions) = (Arc::new(RowSet::from_fn(300, |row| row % 9 > 0)), Vec::from_iter(0..300));
    for at in 0..good.len() {
        assert!(Bm25Index::open(Mapped::from_bytes(&good[..at])).is_err(), "cut at {at}");
        for flipped in [1, 0x80, 0xff] {
            let mut bytes = good.clone();
            bytes[at] ^= flipped;
            let checked = Bm25Index::open(Mapped::from_bytes(bytes)).and_then(|index| {
                drop(index.search(&scorer, 5, 0.0, None));
                drop(index.statistics(&scorer.terms, Some(&visible)));
                let inputs = [MergeInput { index: &index, positions: &positions }];
                drop(merge(&inputs, 300, &MemoryBudget::unlimited(), &|| Ok(()), &mut Vec::new()));
                index.verify()
            });
            assert_eq!(checked.unwrap_err().state(), SqlState::DATA_CORRUPTED, "byte {at}");
        }
    }
}

#[test]
fn a_build_stays_within_its_budget() {
    let budget = MemoryBudget::new(1 << 20);
    let mut builder = Bm25Builder::new(&budget);
    let text: String = (0..50_000).map(|word| format!("w{word} ")).collect();
    assert_eq!(builder.push(&Words, [text.as_str()]).unwrap_err().state(), SqlState::OUT_OF_MEMORY);
    drop(builder);
    assert_eq!(budget.used_bytes(), 0);
    assert_eq!(QueryTerms::new(&Words, &text).unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
}
