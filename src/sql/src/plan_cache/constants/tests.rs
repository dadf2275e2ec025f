//! Tests which constants become parameters.

#![allow(clippy::unwrap_used)] // tests

use super::Constant::{Number, Text, Value, ValueNumber, Vector};
use super::*;

#[test]
fn vectors_after_distance_operators_are_taken_out() {
    let lifted =
        lift(" select id from t where b <-> '[1, -2.5e3]' < 3 order by c <#>\n'[7]'::vector limit 5; ")
            .unwrap();
    assert_eq!(lifted.text, " select id from t where b <-> $1 < $2 order by c <#>\n$3::vector limit 5; ");
    assert_eq!(lifted.constants, [Vector("[1, -2.5e3]"), Number("3"), Vector("[7]")]);
    let same = lift("select id from t where v <-> '[1]' < 3 order by v <-> '[1]', w <-> '[2]'").unwrap();
    assert_eq!(same.text, "select id from t where v <-> $1 < $2 order by v <-> $1, w <-> $3");
    assert_eq!(same.constants, [Vector("[1]"), Number("3"), Vector("[2]")]);
    assert_eq!(same.apart, "select id from t where v <-> $1 < $2 order by v <-> $3, w <-> $4");
    assert_eq!((same.places.as_slice(), same.declared_apart().is_some()), ([0, 1, 0, 2].as_slice(), true));
}

#[test]
fn constants_after_comparisons_are_taken_out() {
    let lifted =
        lift("SELECT a1 = 1, \"b = 2\" FROM t3 WHERE c>=30 AND d<>'x y' AND e = 'é' LIMIT 4").unwrap();
    assert_eq!(lifted.text, "SELECT a1 = $1, \"b = 2\" FROM t3 WHERE c>=$2 AND d<>$3 AND e = $4 LIMIT 4");
    assert_eq!(lifted.constants, [Number("1"), Number("30"), Text("x y"), Text("é")]);
    let declared: Vec<_> = [Number("2147483647"), Number("2147483648"), Text("1")]
        .iter()
        .map(|constant| constant.declared())
        .collect();
    assert_eq!(declared, [Some(SqlType::Int4), Some(SqlType::Int8), None]);
}

#[test]
fn lists_and_ranges_are_taken_out() {
    let lifted =
        lift("select 1 from t where a in (1, 2,3) and b NOT IN('x' , 'y') and c between 4 and 5 and 6")
            .unwrap();
    assert_eq!(
        lifted.text,
        "select 1 from t where a in ($1, $2,$3) and b NOT IN($4 , $5) and c between $6 and $7 and 6"
    );
    assert_eq!(lifted.constants.len(), 7);
    let mixed = lift("select 1 from t where a in (1, b, 2, -3, 4)").unwrap();
    assert_eq!(mixed.text, "select 1 from t where a in ($1, b, 2, -3, 4)");
    let long = (0..=LISTED_MAX).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    let text = format!("select 1 from t where a in ({long}) and b = 5 and c in (6)");
    assert_eq!(
        lift(&text).unwrap().text,
        format!("select 1 from t where a in ({long}) and b = $1 and c in ($2)")
    );
    let many = format!("select {}", (0..40).map(|item| format!("a = {item}")).collect::<Vec<_>>().join(", "));
    assert_eq!(lift(&many), None);
    let frame = "select sum(a) over (order by a rows between 1 preceding and 2 following) from t where b = 7";
    assert_eq!(lift(frame).unwrap().text, frame.replace("= 7", "= $1"));
}

#[test]
fn updates_and_deletes_have_constants_too() {
    let update = "UPDATE t SET a = a + -5, b = 7, c = 'x' WHERE id = 3 AND d = 'y' AND e = f + 1";
    let lifted = lift_tentatively(update).unwrap();
    assert_eq!(lifted.text, "UPDATE t SET a = a + $1, b = $2, c = $3 WHERE id = $4 AND d = $5 AND e = f + 1");
    assert_eq!(lifted.constants, [Number("-5"), Number("7"), Value("x"), Number("3"), Text("y")]);
    assert_eq!(lift("delete from t where id = 5").unwrap().text, "delete from t where id = $1");
    assert_eq!(lift("select a + 5 from t"), None);
}

#[test]
fn values_of_an_insert_are_taken_out() {
    let insert = "INSERT INTO t (a, b) VALUES (1, 'x'), (-2.5e3, '[1]'::vector );";
    let lifted = lift(insert).unwrap();
    assert_eq!(lifted.text, "INSERT INTO t (a, b) VALUES ($1, $2), ($3, $4::vector );");
    assert_eq!(lifted.constants, [ValueNumber("1"), Value("x"), ValueNumber("-2.5e3"), Value("[1]")]);
    let same = lift("insert into t values (1, 1, null, default, now())").unwrap();
    assert_eq!(same.text, "insert into t values ($1, $2, null, default, now())");
    assert_ne!(ValueNumber("1").kind(), Value("1").kind());
    for values in [
        "1 + 2",
        "f(1)",
        "E'x'",
        "ARRAY[1, 2]",
        "-0",
        "date '2000-01-01'",
        "1::int",
        "'1'::interval day",
        "1) union (select a",
        "null",
    ] {
        assert_eq!(lift(&format!("insert into t values ({values})")), None, "{values}");
    }
}

#[test]
fn compound_queries_compared_rows_and_returned_columns_share_a_text() {
    for shared in [
        "(select a from t where a = $1) union all (select a from t where a = $2)",
        "with w as (select a from t where a = $1) select * from w where a > $2",
        "select a from t where (a, b) < ($1::int8, $2)",
        "insert into t values ($1, $2) returning \"t\".\"id\", b;",
        "update t set a = (select a from t where b = $1), c = '2' || c where (d) = $2",
        "select a from t where 1=0 and ('a' = 'a' or \"b\" = $1) and c % 2 = $2",
        "update t set a = $1 where b = $2 RETURNING *",
        "with w as (delete from t where a = $1 returning a) update u set b = $2 from w, x on c = $3 returning b + 1",
        "insert into t values (nextval('s'), $1, (select a from u where b = $2))",
        "insert into t values ($1) on conflict (a) where (b = 1) do update set c = 2 where d = 3 returning e = $2",
        "insert into t (a, values) select 1, b from u where c = $1 on conflict do nothing",
        r"update t set (a, b) = ($1, $2) where c like 'x' escape '\'",
        "select t.update, t.set from t where a = $1 for update",
    ] {
        assert_eq!(lift(&shared.replace('$', "7")).unwrap().text, shared);
    }
    for kept in [
        "with w as (select 1 where a = 1) merge into t using w on true when matched then update set b = 'x'",
        "with w as (select a) insert into t values (1), (2)",
        "update t set (a, b) = ('x', 'y'), e[1] = 'w', c = d is distinct from 'z'",
        r"select E'a\' = 1 or \'' from t",
        "select a = ('1')::interval day from t",
        "delete from t where a = 1 returning a; select b",
    ] {
        assert_eq!(lift_tentatively(kept), None, "{kept}");
    }
}

#[test]
fn what_is_out_of_the_ordinary_is_left_alone() {
    for query in [
        "select 1",
        "select a <-> '[1]' from t where b = $1",
        "select a <-> '[1]' -- from u\nfrom t",
        "select a <-> '[1]' /* from u */ from t",
        "select a <-> '[1]' from t; select 2",
        "select a <-> '{1:2}/5' from t",
        "select 'a <-> ', '[1]' from t",
        "select a <-> E'\\x5b' from t",
        "select a <-> b, '[1]' from t",
        "select a <-> '[1]''' from t",
        "select a <-> '[1] from t",
        "select \"a <-> '[1]'\" from t",
        "select a -> 'b', a ->> 'c', a || 'e' from t where b",
        "select a = 1.5, b = 1e3, c = 0x1f, d = -1::int2, e =-1, f = date '2000-01-01' from t",
        "select a = 99999999999999999999 from t",
        "select a = E'b' from t limit 3",
        "select a = 'foo'\n'bar'",
        "select a = 1 'bar'",
        "select a = '1:30' :: INTERVAL minute to second from t",
        "select a in (select 1), in 1, in, 2, between and 3, a not in ((1)) from t order by 1",
        "select f(1, 2), (3, 4), a between symmetric 1 and 2, a between b and 3 from t limit 5",
    ] {
        assert_eq!(lift(query), None, "{query}");
    }
}

#[test]
fn fractions_and_arrays_are_taken_out_tentatively() {
    let query =
        "select 1 from t where a < -1.5e-3 and b && ARRAY[1, -2] and c ?| array ['x', 'y z'] and d = 4";
    let lifted = lift_tentatively(query).unwrap();
    assert_eq!(lifted.text, "select 1 from t where a < $1 and b && $2 and c ?| $3 and d = $4");
    let texts: Vec<_> = lifted.constants.iter().map(|constant| constant.text()).collect();
    assert_eq!(texts, ["-1.5e-3", "{1, -2}", r#"{"x", "y z"}"#, "4"]);
    assert!(lifted.is_tentative);
    assert_eq!(lift(query).unwrap().constants, [Number("4")]);
    for condition in [
        "a < 0.1 ^ 2",
        "a < 0.5::real",
        "a < -0.0",
        "a < 1.5x",
        "a = ANY (ARRAY[1, 2])",
        "a = ARRAY[]::int[]",
        "a = ARRAY[1] || b",
        "a = ARRAY[1, NULL]",
        "a = ARRAY['x']::uuid[]",
        "a = ARRAY['x,y', 'z']",
        "a = ARRAY['it''s']",
        "a = ARRAY['\"']",
    ] {
        assert_eq!(lift_tentatively(&format!("select b from t where {condition}")), None, "{condition}");
    }
}

#[test]
fn arguments_that_carry_data_are_taken_out_tentatively() {
    let vector = format!("[{}1]", "0.25,".repeat(20));
    let query = format!(
        "select f('{vector}', '[1]') from unnest('{{1}}'::int[], ARRAY['a']), plainto_tsquery('english', 'it''s')"
    );
    let lifted = lift_tentatively(&query).unwrap();
    assert_eq!(lifted.text, "select f($1, '[1]') from unnest($2::int[], $3), plainto_tsquery('english', $4)");
    let texts: Vec<_> = lifted.constants.iter().map(|constant| constant.text()).collect();
    assert_eq!(texts, [vector.as_str(), "{1}", r#"{"a"}"#, "it's"]);
    assert_eq!(lift(&query), None);
}

#[test]
fn positions_of_errors_refer_to_the_original_statement() {
    let query = "select é from t where a = 'ééé' and b = 1 and x";
    let lifted = lift(query).unwrap();
    let position = |text: &str, part: &str| text[..text.find(part).unwrap()].chars().count() as u32 + 1;
    for (shared, original) in [("from", "from"), ("$1", "'"), ("b", "b"), ("$2", "1"), ("x", "x")] {
        assert_eq!(lifted.position_in(query, position(&lifted.text, shared)), position(query, original));
    }
}

#[test]
fn the_select_lists_of_an_insert_are_taken_out() {
    let text = |query: &str| lift_tentatively(query).map_or(query.to_owned(), |lifted| lifted.text);
    for (query, lifted) in [
        (
            "insert into t select 1, 'a' as b, 2.5, x + 7, f(8) from u order by 1, 2 on conflict do nothing",
            "insert into t select $1, $2 as b, $3, x + $4, f(8) from u order by 1, 2 on conflict do nothing",
        ),
        (
            "with w as (select 1, 'a', 2.5) insert into t select (select 3), 'b', 6 order by 1, 2 returning 4, 5",
            "with w as (select $1, $2, 2.5) insert into t select (select $3), $4, $5 order by 1, 2 returning 4, 5",
        ),
        (
            "insert into t select 1 union select 2 where a = 3",
            "insert into t select 1 union select 2 where a = $1",
        ),
        ("select 1, 'a' where a = 3", "select 1, 'a' where a = $1"),
    ] {
        assert_eq!(text(query), lifted);
    }
    let lifted = lift_tentatively("with w as (select 'a', 'b'::uuid) insert into t select 'c'").unwrap();
    assert_eq!(lifted.constants, [Constant::String("a"), Value("b"), Value("c")]);
}
