//! The built-in functions that are written in SQL or PL/pgSQL. They are resolved like user-defined ones, and every role may call them.

use quiver_base::SqlType::{self, Array, Float8, Int4, Numeric, Regclass, Text};
use quiver_catalog::{PG_CATALOG_SCHEMA, ParameterMode, Routine, RoutineParameter, RoutineVolatility};
use quiver_types::oids::type_oid;
use std::sync::{Arc, LazyLock};

static OF_QUIVER: LazyLock<[Arc<Routine>; 1]> = LazyLock::new(|| [Arc::new(measure_recall())]);

static OF_PG_CATALOG: LazyLock<[Arc<Routine>; 3]> = LazyLock::new(|| {
    [
        about_wal_positions(2849, "pg_current_wal_lsn", 0, &Text),
        about_wal_positions(6103, "pg_lsn", 1, &Text),
        about_wal_positions(3165, "pg_wal_lsn_diff", 2, &Numeric(None)),
    ]
    .map(Arc::new)
});

static OF_INFORMATION_SCHEMA: LazyLock<Vec<Arc<Routine>>> =
    LazyLock::new(|| crate::information_schema::functions::all().map(Arc::new).collect());

/// The built-in routine with this name.
pub fn named(schema: Option<&str>, name: &str) -> Option<&'static Arc<Routine>> {
    let routines = match schema {
        Some("quiver") => OF_QUIVER.as_slice(),
        Some("pg_catalog") | None => OF_PG_CATALOG.as_slice(),
        Some("information_schema") => OF_INFORMATION_SCHEMA.as_slice(),
        Some(_) => return None,
    };
    routines.iter().find(|routine| routine.name == name)
}

/// Whether a routine is one of these.
pub fn contains(routine: &Routine) -> bool {
    OF_QUIVER
        .iter()
        .chain(OF_PG_CATALOG.iter())
        .chain(OF_INFORMATION_SCHEMA.iter())
        .any(|own| own.oid == routine.oid)
}

fn input(name: &str, ty: &SqlType, default: Option<&str>) -> RoutineParameter {
    let (name, default) = (name.to_owned(), default.map(str::to_owned));
    RoutineParameter { name, mode: ParameterMode::In, ty: type_oid(ty), default }
}

fn measure_recall() -> Routine {
    let column =
        |name, ty: &SqlType| RoutineParameter { mode: ParameterMode::Table, ..input(name, ty, None) };
    // The body changes the first three, and listing them restores the caller's values. Its searches must not count as real ones.
    let settings = [
        ("enable_indexscan", "on"),
        ("hnsw.ef_search", "40"),
        ("ivfflat.probes", "1"),
        ("quiver.recall_sample_rate", "0"),
    ];
    Routine {
        oid: 15_940,
        // The schema `quiver` has no oid.
        schema: PG_CATALOG_SCHEMA,
        name: "measure_recall".to_owned(),
        parameters: vec![
            input("index", &Regclass, None),
            input("k", &Int4, Some("10")),
            input("samples", &Int4, Some("100")),
            input("filter", &Text, Some("NULL")),
            input("ef_search", &Array(Box::new(Int4)), Some("NULL")),
            input("probes", &Array(Box::new(Int4)), Some("NULL")),
            input("queries", &Array(Box::new(Text)), Some("NULL")),
            column("setting", &Text),
            column("value", &Int4),
            column("recall", &Float8),
            column("min_recall", &Float8),
            column("mean_ms", &Float8),
            column("exact_ms", &Float8),
            column("searches", &Int4),
        ],
        result: Routine::RECORD,
        returns_set: true,
        body: include_str!("measure_recall.sql").to_owned(),
        // All of its searches then read one snapshot, and the filter cannot write.
        volatility: RoutineVolatility::Stable,
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Routine::default()
    }
}

/// Quiver has no WAL positions. Monitoring tools compute them for the rows of `pg_stat_replication` and `pg_replication_slots`, which
/// are empty, so these functions are refused when they are evaluated rather than when they are named.
fn about_wal_positions(oid: u32, name: &str, arguments: usize, result: &SqlType) -> Routine {
    Routine {
        oid,
        schema: PG_CATALOG_SCHEMA,
        name: name.to_owned(),
        parameters: vec![input("", &Text, None); arguments],
        result: type_oid(result),
        body: format!(
            "BEGIN RAISE feature_not_supported USING MESSAGE = 'function {name} is not supported'; END"
        ),
        ..Routine::default()
    }
}
