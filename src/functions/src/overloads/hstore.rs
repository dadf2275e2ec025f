//! The operators and functions of the extension `hstore`, apart from those for rows.

use super::values::{Texts, binary, unary};
use crate::Function;
use quiver_base::SqlType::{self, Bool, Int4, Json, Jsonb, Text};
use quiver_base::{Error, Hstore, Result, SqlState};
use quiver_types::hstore::{null_key, to_json};
use std::cmp::Ordering;

const HSTORE: &SqlType = &SqlType::Hstore;

pub(super) fn functions() -> Vec<Function> {
    [look_ups(), changes(), comparisons(), conversions()].into_iter().flatten().collect()
}

fn texts() -> SqlType {
    SqlType::Array(Box::new(Text))
}

/// As a parameter, it takes the keys in an array of any dimensions.
fn matrix() -> SqlType {
    SqlType::MultiArray(Box::new(Text))
}

/// An operator, and the function behind it.
fn both(names: [&'static str; 2], make: impl Fn(&'static str) -> Function) -> Vec<Function> {
    names.map(make).into()
}

fn value_of(store: &Hstore, key: &str) -> Option<String> {
    store.get(key).flatten().map(str::to_owned)
}

fn look_ups() -> Vec<Function> {
    let has_key =
        |name| binary(name, [HSTORE, &Text, &Bool], |it: &Hstore, key: &String| Ok(it.get(key).is_some()));
    let has_value = |name| {
        binary(name, [HSTORE, &Text, &Bool], |it: &Hstore, key: &String| Ok(it.get(key).flatten().is_some()))
    };
    let lists = [
        both(["->", "fetchval"], |name| {
            binary(name, [HSTORE, &Text, &Text], |it: &Hstore, key: &String| Ok(value_of(it, key)))
        }),
        both(["->", "slice_array"], |name| {
            binary(name, [HSTORE, &texts(), &texts()], |it: &Hstore, keys: &Texts| {
                Ok(keys.iter().map(|key| value_of(it, key.as_ref()?)).collect::<Texts>())
            })
        }),
        ["?", "exist", "isexists"].map(has_key).into(),
        ["defined", "isdefined"].map(has_value).into(),
        both(["?|", "exists_any"], |name| {
            binary(name, [HSTORE, &matrix(), &Bool], |it: &Hstore, keys: &Texts| {
                Ok(keys.iter().flatten().any(|key| it.get(key).is_some()))
            })
        }),
        both(["?&", "exists_all"], |name| {
            binary(name, [HSTORE, &matrix(), &Bool], |it: &Hstore, keys: &Texts| {
                Ok(keys.iter().flatten().all(|key| it.get(key).is_some()))
            })
        }),
    ];
    lists.into_iter().flatten().collect()
}

fn filtered(store: &Hstore, keeps: impl Fn(&str, Option<&str>) -> bool) -> Hstore {
    store.pairs().filter(|(key, value)| keeps(key, *value)).collect()
}

fn changes() -> Vec<Function> {
    let is_among = |key: &str, keys: &Texts| keys.iter().flatten().any(|it| it == key);
    let lists = [
        both(["||", "hs_concat"], |name| {
            binary(name, [HSTORE; 3], |a: &Hstore, b: &Hstore| {
                Ok(b.pairs().chain(a.pairs()).collect::<Hstore>())
            })
        }),
        both(["-", "delete"], |name| {
            binary(name, [HSTORE, &Text, HSTORE], |it, gone: &String| Ok(filtered(it, |key, _| key != gone)))
        }),
        both(["-", "delete"], |name| {
            binary(name, [HSTORE, &matrix(), HSTORE], move |it, gone| {
                Ok(filtered(it, |key, _| !is_among(key, gone)))
            })
        }),
        both(["-", "delete"], |name| {
            binary(name, [HSTORE; 3], |it, gone: &Hstore| {
                Ok(filtered(it, |key, value| gone.get(key) != Some(value)))
            })
        }),
        vec![binary("slice", [HSTORE, &matrix(), HSTORE], move |it, kept| {
            Ok(filtered(it, |key, _| is_among(key, kept)))
        })],
    ];
    lists.into_iter().flatten().collect()
}

fn comparisons() -> Vec<Function> {
    let test = |names, test: fn(&Hstore, &Hstore) -> bool| {
        both(names, |name| binary(name, [HSTORE, HSTORE, &Bool], move |a, b| Ok(test(a, b))))
    };
    let lists = [
        test(["@>", "hs_contains"], contains),
        test(["<@", "hs_contained"], |a, b| contains(b, a)),
        test(["#<#", "hstore_lt"], |a, b| order(a, b).is_lt()),
        test(["#<=#", "hstore_le"], |a, b| order(a, b).is_le()),
        test(["#>#", "hstore_gt"], |a, b| order(a, b).is_gt()),
        test(["#>=#", "hstore_ge"], |a, b| order(a, b).is_ge()),
        vec![
            binary("hstore_eq", [HSTORE, HSTORE, &Bool], |a: &Hstore, b: &Hstore| Ok(a == b)),
            binary("hstore_ne", [HSTORE, HSTORE, &Bool], |a: &Hstore, b: &Hstore| Ok(a != b)),
            binary("hstore_cmp", [HSTORE, HSTORE, &Int4], |a, b| Ok(order(a, b) as i64)),
        ],
    ];
    lists.into_iter().flatten().collect()
}

fn contains(all: &Hstore, part: &Hstore) -> bool {
    part.pairs().all(|(key, value)| all.get(key) == Some(value))
}

fn order(a: &Hstore, b: &Hstore) -> Ordering {
    a.encode().cmp(&b.encode())
}

fn conversions() -> Vec<Function> {
    let listed = |name, ty: SqlType, parts: std::ops::Range<usize>| {
        unary(name, [HSTORE, &ty], move |it: &Hstore| {
            let strings = it.pairs().flat_map(|(key, value)| [Some(key), value][parts.clone()].to_vec());
            Ok(strings.map(|string| string.map(str::to_owned)).collect::<Texts>())
        })
    };
    let document = |name, ty: SqlType, is_loose: bool| {
        unary(name, [HSTORE, &ty.clone()], move |it: &Hstore| to_json(it, &ty, is_loose))
    };
    let pair = |name| {
        binary(name, [&Text, &Text, HSTORE], |key: &String, value: &Option<String>| {
            Ok(std::iter::once((key.as_str(), value.as_deref())).collect::<Hstore>())
        })
    };
    vec![
        listed("akeys", texts(), 0..1),
        listed("avals", texts(), 1..2),
        listed("hstore_to_array", texts(), 0..2),
        listed("hstore_to_matrix", matrix(), 0..2),
        document("hstore_to_json", Json, false),
        document("hstore_to_json_loose", Json, true),
        document("hstore_to_jsonb", Jsonb, false),
        document("hstore_to_jsonb_loose", Jsonb, true),
        pair("hstore"),
        pair("tconvert"),
        binary("hstore", [&texts(), &texts(), HSTORE], |keys: &Texts, values: &Option<Texts>| {
            from_lists(keys, values.as_deref())
        }),
    ]
}

/// Without an array of values, all values are NULL.
fn from_lists(keys: &[Option<String>], values: Option<&[Option<String>]>) -> Result<Hstore> {
    if values.is_some_and(|values| values.len() != keys.len()) {
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds"));
    }
    let pair =
        |at: usize| Ok((keys[at].as_deref().ok_or_else(null_key)?, values.and_then(|it| it[at].as_deref())));
    (0..keys.len()).map(pair).collect()
}
