//! Tests of expressions that would fail on rows which an earlier condition rejects.
#![allow(clippy::unwrap_used)] // tests

use crate::testing::Fixture;
use arrow::array::{ArrayRef, Int32Array, Int64Array, StringArray};
use quiver_base::SqlType;
use std::sync::Arc;

/// The values of `notes` are numbers where the kind is `num`. `kinds` has one row for each kind, and some weights are zero.
fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    let rows = 40;
    let kind = |row: i64| if row % 4 == 0 { "num" } else { "txt" };
    let value = |row: i64| if row % 4 == 0 { row.to_string() } else { format!("no. {row}") };
    let notes: [ArrayRef; 3] = [
        Arc::new(Int64Array::from_iter_values(0..rows)),
        Arc::new(StringArray::from_iter_values((0..rows).map(kind))),
        Arc::new(StringArray::from_iter_values((0..rows).map(value))),
    ];
    let columns = [("id", SqlType::Int8), ("kind", SqlType::Text), ("value", SqlType::Text)];
    fixture.table("notes", &columns, 2, &notes);
    let kinds: [ArrayRef; 3] = [
        Arc::new(Int64Array::from(vec![1, 2, 3])),
        Arc::new(StringArray::from(vec!["num", "txt", "none"])),
        Arc::new(Int32Array::from(vec![2, 0, 0])),
    ];
    fixture.table(
        "kinds",
        &[("id", SqlType::Int8), ("name", SqlType::Text), ("weight", SqlType::Int4)],
        1,
        &kinds,
    );
    fixture
}

async fn check(sql: &str, expected: &[&str]) {
    assert_eq!(fixture().rows(sql).await, expected, "{sql}\n{}", fixture().explain(sql).await);
}

#[tokio::test]
async fn conditions_come_one_after_the_other() {
    for condition in [
        "kind = 'num' AND CAST(value AS INT) > 28",
        "kind LIKE 'n%' AND CAST(value AS INT) > 28",
        "NOT (kind <> 'num' OR CAST(value AS INT) <= 28)",
        "CASE WHEN kind = 'num' THEN CAST(value AS INT) > 28 ELSE false END",
        "CASE WHEN kind <> 'num' THEN false ELSE CAST(value AS INT) > 28 END",
        "kind = 'num' AND (id > 100 OR CAST(value AS INT) > 28)",
    ] {
        check(&format!("SELECT id FROM notes WHERE {condition} ORDER BY id"), &["32", "36"]).await;
    }
}

#[tokio::test]
async fn a_condition_stays_behind_one_on_another_table() {
    let joined = "SELECT n.id FROM notes n JOIN kinds k ON n.kind = k.name";
    check(&format!("{joined} WHERE k.weight > 0 AND CAST(n.value AS INT) > 28 ORDER BY 1"), &["32", "36"])
        .await;
    check(&format!("{joined} AND k.weight > 0 AND CAST(n.value AS INT) > 28 ORDER BY 1"), &["32", "36"])
        .await;
    let outer = "SELECT k.name, n.id FROM kinds k LEFT JOIN notes n
        ON n.kind = k.name AND k.weight > 0 AND CAST(n.value AS INT) > 32 ORDER BY k.id";
    check(outer, &["num|36", "txt|NULL", "none|NULL"]).await;
    let key = "SELECT n.id, k.id FROM notes n LEFT JOIN kinds k ON n.kind = 'num' AND CAST(n.value AS BIGINT) = k.id + 31
        WHERE n.id > 31 AND n.id < 34 ORDER BY 1";
    check(key, &["32|1", "33|NULL"]).await;
}

#[tokio::test]
async fn values_are_computed_where_they_are_asked_for() {
    let both = "SELECT id, kind = 'num' AND CAST(value AS INT) > 0, kind <> 'num' OR CAST(value AS INT) > 0
        FROM notes WHERE id < 2 ORDER BY id";
    check(both, &["0|false|false", "1|false|true"]).await;
    let inside = "SELECT number FROM (SELECT kind, CAST(value AS INT) AS number FROM notes) n WHERE kind = 'num' AND number > 28 ORDER BY 1";
    check(inside, &["32", "36"]).await;
    check("SELECT sum(CAST(value AS INT)) FILTER (WHERE kind = 'num' AND id > 30) FROM notes", &["68"]).await;
    let above =
        "SELECT k.name, 10 / k.weight FROM kinds k JOIN notes n ON n.id = k.id WHERE k.weight * n.id > 0";
    check(above, &["num|5"]).await;
}

#[tokio::test]
async fn null_decides_as_it_should() {
    let values = "(VALUES (NULL, 1), (true, 0), (false, 0), (true, 2), (NULL, 2)) v(a, n)";
    check(
        &format!("SELECT a AND 2 / n = 1, a OR n = 1 FROM {values} WHERE a IS NOT TRUE OR n = 2"),
        &["false|true", "false|false", "true|true", "NULL|NULL"],
    )
    .await;
}

#[tokio::test]
async fn plain_conditions_stay_as_they_are() {
    let plan = fixture().explain("SELECT id FROM notes WHERE kind = 'num' AND value = '4'").await;
    assert!(plan.contains("filter=kind@1 = num AND value@2 = 4"), "{plan}");
}
