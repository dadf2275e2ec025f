//! The functions with which PostgreSQL's `information_schema` reads type modifiers. Tools that inspect schemas call them too.

use quiver_base::SqlType::{Int2, Int4, Oid, Text};
use quiver_catalog::{
    Language, PG_CATALOG_SCHEMA, ParameterMode, Routine, RoutineParameter, RoutineVolatility,
};
use quiver_types::oids::type_oid;

const FIRST_OID: u32 = 15_920;

/// The name and the value of each function of a type's oid (`$1`) and a modifier (`$2`).
const OF_MODIFIERS: [(&str, &str); 6] = [
    (
        "_pg_char_max_length",
        "CASE WHEN $2 <> -1 THEN CASE WHEN $1 IN (1042, 1043) THEN $2 - 4 WHEN $1 IN (1560, 1562) THEN $2 END END",
    ),
    (
        "_pg_char_octet_length",
        "CASE WHEN $1 IN (25, 1042, 1043) THEN CASE WHEN $2 = -1 THEN 1073741824 WHEN $1 <> 25 THEN ($2 - 4) * 4 END END",
    ),
    (
        "_pg_numeric_precision",
        "CASE WHEN $1 = 21 THEN 16 WHEN $1 = 23 THEN 32 WHEN $1 = 20 THEN 64 WHEN $1 = 700 THEN 24 WHEN $1 = 701 THEN 53 \
         WHEN $1 = 1700 AND $2 <> -1 THEN ($2 - 4) / 65536 END",
    ),
    (
        "_pg_numeric_precision_radix",
        "CASE WHEN $1 IN (20, 21, 23, 700, 701) THEN 2 WHEN $1 = 1700 THEN 10 END",
    ),
    (
        "_pg_numeric_scale",
        "CASE WHEN $1 IN (20, 21, 23) THEN 0 WHEN $1 = 1700 AND $2 <> -1 THEN ($2 - 4) % 65536 END",
    ),
    (
        "_pg_datetime_precision",
        "CASE WHEN $1 = 1082 THEN 0 WHEN $1 IN (1083, 1114, 1184, 1186, 1266) THEN \
         CASE WHEN $2 < 0 OR $2 % 65536 = 65535 THEN 6 ELSE $2 % 65536 END END",
    ),
];

pub(crate) fn all() -> impl Iterator<Item = Routine> {
    let (oid, int, row) = (type_oid(&Oid), type_oid(&Int4), Routine::RECORD);
    // These take a row of pg_attribute and one of pg_type.
    let of_rows = [
        (
            "_pg_truetypid",
            [row, row],
            oid,
            "CASE WHEN ($2).typtype = 'd' THEN ($2).typbasetype ELSE ($1).atttypid END",
        ),
        (
            "_pg_truetypmod",
            [row, row],
            int,
            "CASE WHEN ($2).typtype = 'd' THEN ($2).typtypmod ELSE ($1).atttypmod END",
        ),
    ];
    let others = [
        (
            "_pg_interval_type",
            [oid, int],
            type_oid(&Text),
            "CASE WHEN $1 = 1186 THEN pg_catalog.upper(pg_catalog.substring(pg_catalog.format_type($1, $2), '^interval[()0-9]* (.*)')) END",
        ),
        (
            "_pg_index_position",
            [oid, type_oid(&Int2)],
            int,
            "n::int FROM pg_catalog.pg_index, pg_catalog.unnest(indkey) WITH ORDINALITY k(number, n) WHERE indexrelid = $1 AND number = $2",
        ),
    ];
    let functions = OF_MODIFIERS
        .map(|(name, value)| (name, [oid, int], int, value))
        .into_iter()
        .chain(of_rows)
        .chain(others);
    functions.zip(FIRST_OID..).map(|((name, parameters, result, value), oid)| Routine {
        oid,
        schema: PG_CATALOG_SCHEMA,
        name: name.to_owned(),
        parameters: parameters
            .map(|ty| RoutineParameter { name: String::new(), mode: ParameterMode::In, ty, default: None })
            .into(),
        result,
        language: Language::Sql,
        body: format!("SELECT {value}"),
        volatility: if value.contains(" FROM ") {
            RoutineVolatility::Stable
        } else {
            RoutineVolatility::Immutable
        },
        is_strict: true,
        ..Routine::default()
    })
}
