//! Compares the first rows in an index's order with a sort of all rows.

use super::{View, World};
use crate::testing::{BODY, KEY, KeyBetween, Row, rows};
use crate::{FirstRows, IndexScan, OrderDef, OrderKey, OwnRows, Snapshot};
use hashbrown::HashSet;
use quiver_base::{IndexId, MemoryBudget, RowId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::cmp::Ordering;
use std::sync::Arc;

pub(super) fn orders() -> Vec<OrderDef> {
    let key = |column, descending, nulls_first| OrderKey { column, descending, nulls_first };
    let order = |id, keys| OrderDef { id: IndexId(id), file_id: IndexId(id), keys, condition: None };
    vec![
        order(101, vec![key(KEY, false, false)]),
        order(102, vec![key(BODY, true, true), key(KEY, false, false)]),
        order(103, vec![key(KEY, true, false), key(BODY, false, false)]),
    ]
}

/// A snapshot with a transaction's own writes.
pub(super) fn overlaid(snapshot: &Snapshot, own: &[Row], deletes: HashSet<RowId>) -> Arc<Snapshot> {
    snapshot.with_overlay(
        &[OwnRows::new(rows(own))],
        Arc::new(deletes.into_iter().collect()),
        &MemoryBudget::unlimited(),
    )
}

fn compare(keys: &[OrderKey], a: &Row, b: &Row) -> Ordering {
    let one = |key: &OrderKey| {
        let value = |row: &Row| match key.column {
            KEY => Some(format!("{:020}", row.key + 1_000)),
            _ => row.body.clone(),
        };
        match (value(a), value(b)) {
            (Some(a), Some(b)) if key.descending => b.cmp(&a),
            (Some(a), Some(b)) => a.cmp(&b),
            (a, b) if key.nulls_first => a.is_some().cmp(&b.is_some()),
            (a, b) => a.is_none().cmp(&b.is_none()),
        }
    };
    keys.iter().map(one).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Selects the wanted rows by sorting.
fn first<'a>(wanted: &FirstRows, mut rows: Vec<&'a Row>) -> Vec<&'a Row> {
    rows.sort_by(|a, b| compare(&wanted.group_by, a, b).then_with(|| compare(&wanted.order_by, a, b)));
    let groups = rows.chunk_by(|a, b| compare(&wanted.group_by, a, b).is_eq()).take(wanted.groups);
    groups.flat_map(|group| group.iter().take(wanted.rows)).copied().collect()
}

impl World {
    /// Checks that the first rows among an index's candidates are the first rows of all.
    pub(super) fn check_order(&mut self, snapshot: &Snapshot, view: &View, range: Option<(i64, i64)>) {
        let rng = &mut self.rng;
        let columns = *[&[KEY][..], &[BODY], &[KEY, BODY], &[BODY, KEY]].choose(rng).unwrap();
        let key =
            |column: &_| OrderKey { column: *column, descending: rng.random(), nulls_first: rng.random() };
        let keys: Vec<OrderKey> = columns.iter().map(key).collect();
        let (group_by, order_by) = keys.split_at(rng.random_range(0..2));
        let wanted = FirstRows {
            group_by: group_by.to_vec(),
            groups: *[1, 4, usize::MAX].choose(rng).unwrap(),
            order_by: order_by.to_vec(),
            has_more_keys: false,
            rows: *[1, 2, 25, usize::MAX].choose(rng).unwrap(),
        };
        let range = range.map(|(low, high)| (low, if rng.random() { low + 1 } else { high }));
        let filter = range.map(|(low, high)| KeyBetween::filter(low, high));
        let scan = IndexScan::choose(&self.layout, &wanted, filter.as_deref(), &[]).unwrap();
        let found = scan.and_then(|scan| snapshot.index_reader(&scan).unwrap().first_rows(&scan).unwrap());
        self.count(if found.is_some() { "first rows" } else { "first rows another way" });
        let Some(found) = found else { return };
        assert_eq!(found.iter().collect::<HashSet<_>>().len(), found.len());
        let within = |row: &&Row| range.is_none_or(|(low, high)| low <= row.key && row.key < high);
        let found: Vec<&Row> = found.iter().map(|(id, _)| &view[&id.0]).collect();
        assert!(found.iter().all(within));
        let (found, expected) =
            (first(&wanted, found), first(&wanted, view.values().filter(within).collect()));
        assert_eq!(found.len(), expected.len(), "{wanted:?}");
        assert!(found.iter().zip(expected).all(|(a, b)| compare(&keys, a, b).is_eq()), "{wanted:?}");
    }
}
