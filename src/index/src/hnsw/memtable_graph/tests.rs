//! Tests of the memtable's graph, whose results are compared with an exact scan.

#![allow(clippy::unwrap_used)] // tests

use super::*;
use crate::Cutoff;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const DIM: usize = 24;
const BATCH: usize = 64;
const METRICS: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];

/// Rows around some centres, every fiftieth NULL, and some that are equal to others.
fn rows(count: usize) -> Vec<Option<Vec<f32>>> {
    let mut rng = StdRng::seed_from_u64(5);
    let centres: Vec<Vec<f32>> =
        (0..20).map(|_| (0..DIM).map(|_| rng.random_range(-1.0..1.0)).collect()).collect();
    let mut rows: Vec<Option<Vec<f32>>> = Vec::new();
    for row in 0..count {
        let centre = &centres[rng.random_range(0..20)];
        rows.push(match row % 50 {
            7 => None,
            8 if row > 50 => rows[row - 20].clone(),
            _ => Some(centre.iter().map(|x| x + rng.random_range(-0.4..0.4)).collect()),
        });
    }
    rows
}

fn grown(metric: Metric, rows: &[Option<Vec<f32>>]) -> MemtableGraph {
    let memory = MemoryBudget::unlimited();
    let room = rows.len() as u32;
    let params = HnswParams::default();
    let graph = MemtableGraph::new(metric, params, DIM as u16, room, BATCH as u32, &memory).unwrap().unwrap();
    link(&graph, rows);
    graph
}

fn link(graph: &MemtableGraph, rows: &[Option<Vec<f32>>]) {
    for batch in rows.as_chunks::<BATCH>().0 {
        let batch: Vec<Option<&[f32]>> = batch.iter().map(Option::as_deref).collect();
        graph.extend(&batch, &BuildControl::unlimited()).unwrap();
    }
}

/// Finds the k nearest allowed rows by comparing every row.
fn exact(
    metric: Metric,
    query: &[f32],
    rows: &[Option<Vec<f32>>],
    k: usize,
    keep: impl Fn(u32) -> bool,
) -> Vec<Neighbor> {
    let mut top = TopK::new(k);
    for (row, vector) in (0..).zip(rows).filter(|(row, _)| keep(*row)) {
        if let Some(vector) = vector {
            top.push(metric.score(query, vector), row);
        }
    }
    top.into_neighbors()
}

fn wanted(k: usize, rows: usize) -> Wanted<'static> {
    Wanted { k, effort: Effort::new(60, 1), rows: rows as u32, allowed: rows as u32, keep: None }
}

fn scores(metric: Metric, query: &[f32], rows: &[Option<Vec<f32>>], row: u32) -> Option<f32> {
    Some(metric.score(query, rows[row as usize].as_ref()?))
}

#[test]
fn the_nearest_of_those_that_count_are_found_by_each_metric() {
    let rows = rows(1_920);
    for metric in METRICS {
        let graph = grown(metric, &rows);
        assert!(graph.is_full() && graph.rows() == 1_920);
        let (mut found, mut all) = (0, 0);
        for (at, query) in rows.iter().flatten().step_by(40).enumerate() {
            // The searches allow all rows, only the earlier rows, or two rows of three.
            let earlier = if at % 3 == 1 { 1_500 } else { rows.len() };
            let some = |row: u32| !row.is_multiple_of(3);
            let is_some = at % 3 == 2;
            let allowed = if is_some { 1_280 } else { earlier as u32 };
            let keep: Option<&dyn Fn(u32) -> bool> = if is_some { Some(&some) } else { None };
            let wanted = Wanted { allowed, keep, ..wanted(10, earlier) };
            let (nearest, met) =
                graph.search(query, &wanted, |row| scores(metric, query, &rows, row)).unwrap();
            let counts = |row: u32| (row as usize) < earlier && (!is_some || some(row));
            let truth = exact(metric, query, &rows, 10, counts);
            assert!(nearest.len() == 10 && nearest.is_sorted_by(|a, b| a.score <= b.score));
            assert!(nearest.iter().all(|it| counts(it.row)) && met < 1_900);
            found += nearest.iter().filter(|it| it.score <= truth[9].score).count();
            all += 10;
        }
        assert!(f64::from(found as u32) / f64::from(all) > 0.96, "{metric}: {found} of {all}");
    }
}

#[test]
fn what_others_have_ends_a_search_sooner_and_leaves_out_what_is_farther() {
    let rows = rows(1_920);
    let graph = grown(Metric::L2, &rows);
    let query = rows[100].clone().unwrap();
    let score = |row| scores(Metric::L2, &query, &rows, row);
    let (nearest, met) = graph.search(&query, &wanted(10, 1_920), score).unwrap();
    let cutoff =
        Cutoff { score: nearest[3].score, looked_from: 0.25, rows_passed: 0, is_of_other_shards: false };
    let effort = Effort { cutoff: Some(cutoff), ..Effort::new(60, 1) };
    let (nearer, met_then) = graph.search(&query, &Wanted { effort, ..wanted(10, 1_920) }, score).unwrap();
    assert_eq!(nearer, nearest[..4]);
    assert!(met_then < met, "{met_then} {met}");
}

#[test]
fn who_may_have_more_than_was_found_is_told_so() {
    let mut rows = rows(128);
    // A zero vector has no cosine and sorts last, and an infinite vector has no code.
    rows[70] = Some(vec![0.0; DIM]);
    rows[71] = Some(vec![f32::INFINITY; DIM]);
    let graph = grown(Metric::Cosine, &rows);
    let query = rows[0].clone().unwrap();
    let score = |row| scores(Metric::Cosine, &query, &rows, row);
    assert!(graph.search(&query, &wanted(128, 128), score).is_none(), "all of them");
    assert!(graph.search(&query, &wanted(5, 128), score).is_some());
    let few = Wanted { allowed: 20, ..wanted(5, 128) };
    assert!(graph.search(&query, &few, score).is_none(), "few of many");
    let none = Wanted { allowed: 0, ..wanted(5, 128) };
    assert_eq!(graph.search(&query, &none, score), Some((Vec::new(), 0)));
    assert!(graph.search(&[0.0; DIM], &wanted(5, 128), score).is_none(), "zeros have no direction");
    assert!(graph.search(&query[1..], &wanted(5, 128), score).is_none());
}

#[test]
fn thousands_of_equal_rows_hide_no_others() {
    let mut rows = rows(2_048);
    let same = rows[0].clone().unwrap();
    rows[1..1_500].fill(Some(same.clone()));
    let graph = grown(Metric::L2, &rows);
    let query = rows[1_600].clone().unwrap();
    let (nearest, _) =
        graph.search(&query, &wanted(10, 2_048), |row| scores(Metric::L2, &query, &rows, row)).unwrap();
    let truth = exact(Metric::L2, &query, &rows, 10, |_| true);
    let found = nearest.iter().filter(|it| it.score <= truth[9].score).count();
    assert!(found >= 9, "{found}");
    let (nearest, _) =
        graph.search(&same, &wanted(20, 2_048), |row| scores(Metric::L2, &same, &rows, row)).unwrap();
    assert!(nearest.len() == 20 && nearest.iter().all(|it| it.score == 0.0));
}

/// If all components are large, the differences between rows are small in comparison.
#[test]
fn rows_far_from_the_origin_are_told_apart() {
    let moved = |by: f32| {
        let moved = |row: Vec<f32>| row.into_iter().map(|x| x + by).collect::<Vec<f32>>();
        let mut rows: Vec<Option<Vec<f32>>> = rows(1_920).into_iter().map(|row| row.map(moved)).collect();
        // A zero vector and a huge vector must not get lost among them either.
        rows[900] = Some(vec![0.0; DIM]);
        rows[901] = Some(vec![1e18; DIM]);
        rows
    };
    for (metric, by) in [(Metric::L2, 1000.0), (Metric::Cosine, 10.0)] {
        let rows = moved(by);
        let graph = grown(metric, &rows);
        let (mut found, mut all) = (0, 0);
        for query in rows[..800].iter().flatten().step_by(20) {
            let score = |row| scores(metric, query, &rows, row);
            let (nearest, _) = graph.search(query, &wanted(10, 1_920), score).unwrap();
            let truth = exact(metric, query, &rows, 10, |_| true);
            found += nearest.iter().filter(|it| it.score <= truth[9].score).count();
            all += 10;
        }
        assert!(found * 100 > all * 95, "{metric}: {found} of {all}");
    }
    let rows = moved(1000.0);
    let graph = grown(Metric::L2, &rows);
    let nearest = |query: &[f32]| {
        let score = |row| scores(Metric::L2, query, &rows, row);
        graph.search(query, &wanted(1, 1_920), score).map(|(nearest, _)| nearest[0].row)
    };
    assert_eq!(nearest(&[0.5; DIM]), Some(900));
    assert_eq!(nearest(&[1e18; DIM]), None, "codes say nothing of such a query either");
}

#[test]
fn a_batch_that_was_stopped_goes_on() {
    let rows = rows(640);
    let memory = MemoryBudget::unlimited();
    let graph = MemtableGraph::new(Metric::L2, HnswParams::default(), DIM as u16, 640, BATCH as u32, &memory);
    let graph = graph.unwrap().unwrap();
    let stopped = BuildControl::unlimited();
    stopped.cancel.store(true, Ordering::Relaxed);
    for batch in rows.as_chunks::<BATCH>().0 {
        let batch: Vec<Option<&[f32]>> = batch.iter().map(Option::as_deref).collect();
        let first = graph.next_batch();
        assert!(graph.extend(&batch, &stopped).is_err() && graph.next_batch() == first);
        graph.extend(&batch, &BuildControl::unlimited()).unwrap();
    }
    assert!(graph.is_full() && graph.links().rows() == 640);
    for (row, query) in (0..).zip(&rows).filter_map(|(row, query)| Some((row, query.as_ref()?))) {
        let score = |row| scores(Metric::L2, query, &rows, row);
        let (nearest, _) = graph.search(query, &wanted(1, 640), score).unwrap();
        assert!(nearest[0].score == 0.0, "{row}");
    }
}

#[test]
fn rows_are_found_while_others_are_linked() {
    let rows = rows(3_200);
    let memory = MemoryBudget::unlimited();
    let graph =
        MemtableGraph::new(Metric::L2, HnswParams::default(), DIM as u16, 3_200, BATCH as u32, &memory);
    let graph = graph.unwrap().unwrap();
    link(&graph, &rows[..640]);
    std::thread::scope(|scope| {
        scope.spawn(|| link(&graph, &rows[640..]));
        let (mut found, mut all) = (0, 0);
        while !graph.is_full() || all < 200 {
            let query = rows[all * 7 % 640].as_ref().unwrap_or(rows[0].as_ref().unwrap());
            let there = graph.rows() as usize;
            let score = |row| scores(Metric::L2, query, &rows, row);
            let (nearest, _) = graph.search(query, &wanted(1, there), score).unwrap();
            found += usize::from(nearest[0].score == 0.0);
            all += 1;
        }
        assert!(found * 100 >= all * 97, "{found} of {all}");
    });
    assert!(memory.used_bytes() > 0);
    drop(graph);
    assert_eq!(memory.used_bytes(), 0);
}

/// A segment's graph reuses the links of the memtable's graph.
#[test]
fn its_links_are_what_a_segment_begins_with() {
    let rows = rows(1_920);
    let graph = grown(Metric::L2, &rows);
    let mut bytes = Vec::new();
    crate::VectorColumn::write(&mut bytes, DIM as u16, rows[60..].iter().map(Option::as_deref)).unwrap();
    let vectors = crate::VectorColumn::open(crate::Mapped::from_bytes(&bytes)).unwrap();
    let links = graph.links();
    let places: Vec<u32> = (0..1_920).map(|row: u32| row.checked_sub(60).unwrap_or(u32::MAX)).collect();
    let earlier =
        super::super::Earlier { graph: super::super::EarlierGraph::Memtable(&links), rows: &places };
    let mut file = Vec::new();
    let control = BuildControl::unlimited();
    let stats = crate::HnswGraph::extend(&[earlier], &vectors, None, &control, &mut file).unwrap();
    assert_eq!(stats.rows, 1_860);
    let frozen = crate::HnswGraph::open(crate::Mapped::from_bytes(&file)).unwrap();
    frozen.verify().unwrap();
    let (mut found, mut all) = (0, 0);
    for query in rows.iter().flatten().step_by(30) {
        let truth = exact(Metric::L2, query, &rows[60..], 10, |_| true);
        let nearest = frozen.search(&vectors, query, 10, Effort::new(60, 1), None).neighbors;
        found += nearest.iter().filter(|it| it.score <= truth[9].score).count();
        all += 10;
    }
    assert!(found * 100 > all * 96, "{found} of {all}");
}

/// Updated and deleted rows stay in the graph, and may be the only rows near the query.
#[test]
fn deleted_rows_hide_no_others() {
    let mut rows = rows(3_200);
    let query = vec![1.5; DIM];
    let mut rng = StdRng::seed_from_u64(6);
    for row in rows[1_000..1_300].iter_mut() {
        *row = Some(query.iter().map(|x| x + rng.random_range(-0.4..0.4)).collect());
    }
    let graph = grown(Metric::L2, &rows);
    let score = |row| scores(Metric::L2, &query, &rows, row);
    for deleted in [1_000..1_200, 1_000..1_300] {
        let is_alive = |row: u32| !deleted.contains(&row);
        let alive = Wanted { keep: Some(&is_alive), allowed: 2_900, ..wanted(10, 3_200) };
        let truth = exact(Metric::L2, &query, &rows, 10, is_alive);
        // Other segments have farther rows, or none.
        for cutoff in [
            None,
            Some(Cutoff {
                score: truth[9].score * 2.0,
                looked_from: 0.25,
                rows_passed: 0,
                is_of_other_shards: false,
            }),
        ] {
            let wanted = Wanted { effort: Effort { cutoff, ..alive.effort }, ..alive };
            let found = graph.search(&query, &wanted, score).map(|(nearest, _)| nearest);
            let is_right = |nearest: &Vec<Neighbor>| *nearest == truth;
            assert!(found.as_ref().is_none_or(is_right), "{deleted:?} {cutoff:?} {found:?}");
            assert!(found.is_some() || deleted.end == 1_300, "{deleted:?}");
        }
    }
    assert!(!graph.is_vague());
}

/// One-byte codes cannot order rows that lie far closer together than the rows as a whole.
#[test]
fn what_codes_do_not_tell_apart_is_compared_in_full() {
    let centres: Vec<Vec<f32>> = rows(11).into_iter().flatten().collect();
    let mut rng = StdRng::seed_from_u64(7);
    let mut near = |centre: &[f32]| centre.iter().map(|x| x + rng.random_range(-0.003..0.003)).collect();
    for count in [10, 3] {
        let rows: Vec<Option<Vec<f32>>> = (0..1_920).map(|row| Some(near(&centres[row % count]))).collect();
        let graph = grown(Metric::L2, &rows);
        assert!(graph.is_vague(), "nobody has searched it yet");
        for query in rows.iter().flatten().step_by(40) {
            let score = |row| scores(Metric::L2, query, &rows, row);
            if let Some((nearest, _)) = graph.search(query, &wanted(10, 1_920), score) {
                let truth = exact(Metric::L2, query, &rows, 10, |_| true);
                let found = nearest.iter().filter(|it| it.score <= truth[9].score).count();
                assert!(found >= 9, "{nearest:?} {truth:?}");
            }
        }
        assert!(graph.is_vague());
    }
}

/// A single outlier must not cost the codes of all other rows their precision.
#[test]
fn an_outlier_moves_no_origin() {
    let mut rows = rows(1_920);
    rows[40] = Some(vec![1e5; DIM]);
    let graph = grown(Metric::L2, &rows);
    let (mut found, mut all) = (0, 0);
    for query in rows.iter().flatten().step_by(41) {
        let truth = exact(Metric::L2, query, &rows, 10, |_| true);
        let score = |row| scores(Metric::L2, query, &rows, row);
        let (nearest, _) = graph.search(query, &wanted(10, 1_920), score).unwrap();
        found += nearest.iter().filter(|it| it.score <= truth[9].score).count();
        all += 10;
    }
    assert!(found * 100 > all * 95, "{found} of {all}");
}

#[test]
fn a_deep_search_by_inner_product_gives_up_if_the_lengths_differ() {
    let mut rows = rows(1_920);
    let search = |rows: &[Option<Vec<f32>>], k| {
        let (metric, query) = (Metric::InnerProduct, rows[0].clone().unwrap());
        grown(metric, rows).search(&query, &wanted(k, rows.len()), |row| scores(metric, &query, rows, row))
    };
    assert!(search(&rows, 50).is_some());
    for (at, row) in rows.iter_mut().enumerate() {
        row.iter_mut().flatten().for_each(|x| *x *= 1.0 + 100.0 / (1 + at % 500) as f32);
    }
    assert!(search(&rows, 5).is_some() && search(&rows, 50).is_none());
}
