//! Tests of the MaxSim index: its search against an exact one, and damaged files.

use super::*;
use crate::{BuildControl, HnswParams, Mapped, VectorColumn, VectorIndexKind};
use quiver_base::MemoryBudget;

/// Unit vectors that are spread evenly over a circle.
fn item(number: usize) -> [f32; 2] {
    let angle = number as f32 * 2.399_963;
    [angle.cos(), angle.sin()]
}

/// Of every six rows, one is NULL and the others have from 0 to 4 items.
fn file(rows: usize) -> Vec<u8> {
    let mut ranges = ItemRanges::default();
    (0..rows).for_each(|row| ranges.push((row % 6).checked_sub(1)).unwrap());
    let items: Vec<[f32; 2]> = (0..ranges.items() as usize).map(item).collect();
    let (mut column, mut file) = (Vec::new(), Vec::new());
    VectorColumn::write(&mut column, 2, items.iter().map(|item| Some(&item[..]))).unwrap();
    let kind = VectorIndexKind::Hnsw(HnswParams::default());
    MaxSimIndex::build(kind, &ranges, &Mapped::from_bytes(column), &control(), &mut file).unwrap();
    file
}

fn control() -> BuildControl {
    BuildControl {
        cancel: Default::default(),
        done_rows: Default::default(),
        threads: 1,
        memory: MemoryBudget::new(1 << 30),
    }
}

fn open(file: &[u8]) -> Result<MaxSimIndex> {
    MaxSimIndex::open(&Mapped::from_bytes(file))
}

#[test]
fn the_index_finds_the_rows_of_an_exact_search() {
    let index = open(&file(3_000)).unwrap();
    index.verify().unwrap();
    let query = [item(7), item(8)].concat();
    for allowed in [None, Some(&RowSet::from_fn(3_000, |row| row % 5 > 0))] {
        let exact = index.search(&query, 5, None, allowed).unwrap();
        let found = index.search(&query, 5, Some(Effort::new(40, 1)), allowed).unwrap();
        assert_eq!(found.neighbors, exact.neighbors);
    }
}

#[test]
fn a_search_by_range_finds_the_same_rows_in_a_small_part_of_the_file() {
    let file = file(6_000);
    let directory = MaxSimIndex::range_directory(&Mapped::from_bytes(&file), &control()).unwrap();
    let (index, query, bytes) = (open(&file).unwrap(), [item(7), item(8)].concat(), std::cell::Cell::new(0));
    let read = |ranges: &[std::ops::Range<u64>]| {
        bytes.set(bytes.get() + ranges.iter().map(|it| it.end - it.start).sum::<u64>());
        Ok(Some(ranges.iter().map(|it| file[it.start as usize..it.end as usize].to_vec()).collect()))
    };
    let few = RowSet::from_fn(6_000, |row| row < 9);
    for allowed in [None, Some(&RowSet::from_fn(6_000, |row| row % 5 > 0)), Some(&few)] {
        let found =
            MaxSimIndex::search_ranges(&directory, read, &query, (10, Some(Effort::new(40, 1))), allowed);
        assert_eq!(
            found.unwrap().unwrap().neighbors,
            index.search(&query, 10, None, allowed).unwrap().neighbors
        );
    }
    assert!(bytes.get() < file.len() as u64 / 10);
    assert!(MaxSimIndex::search_ranges(&directory, read, &query, (10, None), None).unwrap().is_none());
    assert!(
        MaxSimIndex::search_ranges(&directory[..directory.len() - 2], read, &query, (10, None), None)
            .is_err()
    );
}

#[test]
fn a_row_without_items_is_found_and_a_null_is_not() {
    let found = open(&file(2)).unwrap().search(&item(0), 5, Some(Effort::new(40, 1)), None).unwrap();
    let found: Vec<_> = found.neighbors.iter().map(|it| (it.row, it.score)).collect();
    assert_eq!(found, [(1, f32::INFINITY)]);
}

#[test]
fn items_and_rows_correspond() {
    let mut ranges = ItemRanges::default();
    [Some(3), None, Some(200), Some(0), Some(1)].into_iter().for_each(|items| ranges.push(items).unwrap());
    assert_eq!([0, 2, 3, 202, 203].map(|item| ranges.owner(item)), [0, 0, 2, 2, 4]);
    assert!(ranges.of_rows(&RowSet::from_fn(5, |row| (1..4).contains(&row))).iter().eq(3..203));
}

#[test]
fn a_damaged_file_is_refused() {
    let file = file(16);
    assert!((0..file.len()).all(|size| open(&file[..size]).is_err()));
    for at in (0..32).chain(64..128) {
        let mut damaged = file.clone();
        damaged[at] ^= 1;
        assert!(open(&damaged).is_err(), "byte {at}");
    }
}
