//! Tests which constants become parameters.

#![allow(clippy::unwrap_used)] // tests

use super::*;

/// The text of a statement with all constants as parameters, and their values.
fn forced(sql: &str) -> Option<(String, Vec<String>)> {
    let lifted = Shapes::default().lift(&Written::read(sql)?, true)?;
    Some((
        lifted.rewritten.text,
        lifted.constants.iter().map(|constant| constant.text().into_owned()).collect(),
    ))
}

fn assert_lifts(sql: &str, text: &str, values: &[&str]) {
    assert_eq!(forced(sql), Some((text.to_owned(), values.iter().map(|it| it.to_string()).collect())));
}

/// The texts by which statements of one session are cached.
fn learnt(statements: &[&str]) -> Vec<Option<String>> {
    let mut shapes = Shapes::default();
    statements.iter().map(|sql| Some(shapes.lift(&Written::read(sql)?, false)?.rewritten.text)).collect()
}

#[test]
fn a_rotation_keeps_its_shapes_unless_they_have_too_many_constants() {
    let lifted_in_second_round = |constants: usize| {
        let mut shapes = Shapes::default();
        let mut round = |value: usize| {
            let list = format!(", {value}").repeat(constants);
            let texts = (0..1000).map(|name| format!("select a{name}{list}"));
            texts.filter(|sql| shapes.lift(&Written::read(sql).unwrap(), false).is_some()).count()
        };
        assert_eq!(round(1), 0);
        round(2)
    };
    assert_eq!(lifted_in_second_round(2), 1000);
    assert_eq!(lifted_in_second_round(200), 0);
}

#[test]
fn only_constants_that_have_varied_become_parameters() {
    let texts =
        learnt(&["select f(1, 'a', 2)", "select f(1, 'a', 3)", "select f(1, 'b', 3)", "select f(1, 'a', 2)"]);
    let expected =
        [None, Some("select f(1, 'a', $1)"), Some("select f(1, $1, $2)"), Some("select f(1, $1, $2)")];
    assert_eq!(texts, expected.map(|text| text.map(str::to_owned)));
}

#[test]
fn constants_share_a_parameter_until_they_differ() {
    let texts = learnt(&["select 1, 1, 1, 1", "select 2, 2, 2, 2", "select 3, 4, 3, 4", "select 5, 5, 5, 5"]);
    let expected = ["select $1, $1, $1, $1", "select $1, $2, $1, $2", "select $1, $2, $1, $2"];
    assert_eq!(texts[1..], expected.map(|text| Some(text.to_owned())));
}

#[test]
fn a_long_constant_is_a_parameter_at_once() {
    let sql = format!("select 1 - (v <=> '[{}1]') from t", "0.25,".repeat(50));
    assert_eq!(learnt(&[&sql]), [Some("select 1 - (v <=> $1) from t".to_owned())]);
}

#[test]
fn comments_are_left_out() {
    let texts = learnt(&["/* 'a */ select 1 -- 2\n", "/* b /* c */ */ select 1 -- 3\n"]);
    assert_eq!(texts[1].as_deref(), Some("  select 1  \n"));
}

#[test]
fn every_form_of_a_string_gives_its_value() {
    assert_lifts(
        r"select'it''s'a, E'\\\'\n''', $x$'$$$x$, date '2000-01-01', x'1f', E'\x41'",
        r"select $1 a, $2, $3, $4::date, x'1f', E'\x41'",
        &["it's", "\\'\n'", "'$$", "2000-01-01"],
    );
}

#[test]
fn a_sign_belongs_to_its_number() {
    assert_lifts(
        "select -1, a -2, a * -3.5e-1, -4::int2, a=-5, - 2147483648, 0x1f",
        "select $1, a -$2, a * $3, -$4::int2, a=-$5, - 2147483648, 0x1f",
        &["-1", "2", "-3.5e-1", "4", "5"],
    );
    let widths = ["-2147483648", "2147483649", "9223372036854775809", "1.", "1x"].map(Width::of);
    assert_eq!(
        widths,
        [Some(Width::Int), Some(Width::Bigint), Some(Width::Numeric), Some(Width::Numeric), None]
    );
}

#[test]
fn an_array_of_literals_is_one_parameter() {
    assert_lifts(
        r#"select ARRAY[1, -2], array ['"', 'a,\'], ARRAY[0.5, 1]::vector, ARRAY[3, null], a = ANY (ARRAY[4, 5])"#,
        "select $1, $2, $3::vector, ARRAY[$4, null], a = ANY (ARRAY[$5, $6])",
        &["{1, -2}", r#"{"\"","a,\\"}"#, "[0.5, 1]", "3", "4", "5"],
    );
}

#[test]
fn a_long_list_after_a_column_is_one_parameter() {
    let items = (0..21).map(|item| item.to_string()).collect::<Vec<_>>().join(",");
    let array = format!("{{{items}}}");
    assert_lifts(
        &format!("select where t.\"a\" in ({items}) or b NOT IN({items})"),
        "select where t.\"a\" = ANY ($1) or b <> ALL ($2)",
        &[&array, &array],
    );
    for condition in ["a = b in (…)", "a in (…) = b", "f(a) in (…)"] {
        assert_eq!(forced(&format!("select where {}", condition.replace('…', &items))), None, "{condition}");
    }
}

#[test]
fn a_long_list_with_one_cast_is_one_parameter() {
    let query =
        |item: &str, last: &str| format!("select where a in ({}{last})", format!("{item}, ").repeat(20));
    for (item, value) in [("'x'::uuid", "\"x\""), ("'x' :: VARCHAR", "\"x\""), ("-1::int4", "-1")] {
        let array = format!("{{{}}}", [value; 21].join(","));
        assert_lifts(&query(item, item), "select where a = ANY ($1)", &[&array]);
    }
    for (item, last) in [
        ("'x'::uuid", "'x'"),
        ("'x'", "'x'::uuid"),
        ("'x'::uuid", "'x'::text"),
        ("'x'::varchar(1)", "'x'::varchar(1)"),
        ("'x'::mood", "'x'::mood"),
        ("1::int", "3000000000::int"),
    ] {
        assert!(forced(&query(item, last)).unwrap().0.starts_with("select where a in ($1"), "{item}, {last}");
    }
}

#[test]
fn constants_whose_values_the_planner_needs_stay() {
    let sql = "select a->'b'->>0 from t where 1=0 or ('c' <> 'd') and e % 2 = 3 order by v <-> '[4]' limit 5 offset 6";
    let text = "select a->'b'->>0 from t where 1=0 or ('c' <> 'd') and e % $1 = $2 order by v <-> $3 limit 5 offset $4";
    assert_lifts(sql, text, &["2", "3", "[4]", "6"]);
}

#[test]
fn the_values_of_inserted_rows_are_told_from_other_constants() {
    let inserted = |sql: &str| Written::read(sql).unwrap().inserted;
    assert_eq!(
        inserted("insert into t (a, b) values (1, 'a'::text), ((select 2), 3) returning (4)"),
        [0, 1, 3]
    );
    for sql in
        ["insert into t select * from (values (1)) v", "insert into t select values, (1)", "(values (1))"]
    {
        assert!(inserted(sql).is_empty(), "{sql}");
    }
}

#[test]
fn other_texts_are_left_alone() {
    for sql in [
        "",
        "set a = 1",
        "select 1; select 2",
        "select 1, $1",
        "select 1, 'a",
        "select 'a'\n'b'",
        "select 1 +/* */ 2",
    ] {
        assert!(Written::read(sql).is_none(), "{sql}");
    }
}

#[test]
fn positions_of_errors_refer_to_the_written_statement() {
    let sql = "select é /* é */ from t where a = 'ééé' and b = 1 and x";
    let lifted = Shapes::default().lift(&Written::read(sql).unwrap(), true).unwrap();
    let position = |text: &str, part: &str| text[..text.find(part).unwrap()].chars().count() as u32 + 1;
    for (shared, written) in [("from", "from"), ("$1", "'"), ("b", "b"), ("$2", "1"), ("x", "x")] {
        assert_eq!(
            lifted.rewritten.position_in(sql, position(&lifted.rewritten.text, shared)),
            position(sql, written)
        );
    }
}
