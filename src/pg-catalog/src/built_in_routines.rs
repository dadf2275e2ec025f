//! The built-in functions that are written in SQL or PL/pgSQL. They are resolved like user-defined ones, and every role may call
//! them.

use quiver_base::SqlType::{
    self, Array, Bool, Float8, Int4, Int8, Name, Numeric, Oid, Regclass, Text, Timestamptz,
};
use quiver_catalog::{
    Language, PG_CATALOG_SCHEMA, ParameterMode, Routine, RoutineParameter, RoutineVolatility,
};
use quiver_types::oids::type_oid;
use std::sync::{Arc, LazyLock};

static OF_QUIVER: LazyLock<[Arc<Routine>; 1]> = LazyLock::new(|| [Arc::new(measure_recall())]);

static OF_PG_CATALOG: LazyLock<[Arc<Routine>; 9]> = LazyLock::new(|| {
    [
        current_wal_lsn(),
        of_recovery(3820, "pg_last_wal_receive_lsn", &SqlType::Lsn),
        of_recovery(3821, "pg_last_wal_replay_lsn", &SqlType::Lsn),
        of_recovery(3830, "pg_last_xact_replay_timestamp", &Timestamptz(None)),
        identify_object_as_address(),
        get_object_address(),
        stat_get_activity(),
        of_view(
            3082,
            "pg_available_extensions",
            &[("name", Name), ("default_version", Text), ("comment", Text), ("installed_version", Text)],
        ),
        available_extension_versions(),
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
        body: include_str!("built_in_routines/measure_recall.sql").to_owned(),
        // All of its searches then read one snapshot, and the filter cannot write.
        volatility: RoutineVolatility::Stable,
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Routine::default()
    }
}

/// The parameters of a function with these inputs and outputs.
fn parameters(inputs: &[(&str, SqlType)], outputs: &[(&str, SqlType)]) -> Vec<RoutineParameter> {
    let output =
        |(name, ty): &(&str, SqlType)| RoutineParameter { mode: ParameterMode::Out, ..input(name, ty, None) };
    inputs.iter().map(|(name, ty)| input(name, ty, None)).chain(outputs.iter().map(output)).collect()
}

/// A stable function of `pg_catalog` that returns its outputs as a row.
fn returning_row(oid: u32, name: &str, parameters: Vec<RoutineParameter>, body: &str) -> Routine {
    Routine {
        oid,
        schema: PG_CATALOG_SCHEMA,
        name: name.to_owned(),
        parameters,
        result: Routine::RECORD,
        body: body.to_owned(),
        volatility: RoutineVolatility::Stable,
        is_strict: true,
        ..Routine::default()
    }
}

fn object_ids() -> [(&'static str, SqlType); 3] {
    [("classid", Oid), ("objid", Oid), ("objsubid", Int4)]
}

fn object_names() -> [(&'static str, SqlType); 3] {
    [("type", Text), ("object_names", Array(Box::new(Text))), ("object_args", Array(Box::new(Text)))]
}

fn identify_object_as_address() -> Routine {
    let body = include_str!("built_in_routines/pg_identify_object_as_address.sql");
    returning_row(3382, "pg_identify_object_as_address", parameters(&object_ids(), &object_names()), body)
}

fn get_object_address() -> Routine {
    let body = include_str!("built_in_routines/pg_get_object_address.sql");
    returning_row(3954, "pg_get_object_address", parameters(&object_names(), &object_ids()), body)
}

fn stat_get_activity() -> Routine {
    #[rustfmt::skip]
    let columns = [
        ("datid", Oid), ("pid", Int4), ("usesysid", Oid), ("application_name", Text), ("state", Text), ("query", Text),
        ("wait_event_type", Text), ("wait_event", Text), ("xact_start", Timestamptz(None)), ("query_start", Timestamptz(None)),
        ("backend_start", Timestamptz(None)), ("state_change", Timestamptz(None)), ("client_addr", Text), ("client_hostname", Text),
        ("client_port", Int4), ("backend_xid", Text), ("backend_xmin", Text), ("backend_type", Text), ("ssl", Bool),
        ("sslversion", Text), ("sslcipher", Text), ("sslbits", Int4), ("ssl_client_dn", Text), ("ssl_client_serial", Numeric(None)),
        ("ssl_issuer_dn", Text), ("gss_auth", Bool), ("gss_princ", Text), ("gss_enc", Bool), ("gss_delegation", Bool),
        ("leader_pid", Int4), ("query_id", Int8),
    ];
    let body = include_str!("built_in_routines/pg_stat_get_activity.sql");
    Routine {
        language: Language::Sql,
        returns_set: true,
        is_strict: false,
        ..returning_row(2022, "pg_stat_get_activity", parameters(&[("", Int4)], &columns), body)
    }
}

/// A function that returns the columns of the system view with its name. PostgreSQL's function lacks the last of them, which
/// released versions have.
fn of_view(oid: u32, name: &str, columns: &[(&str, SqlType)]) -> Routine {
    let list: Vec<String> = columns.iter().map(|(column, _)| format!("v.{column}")).collect();
    let body = format!("SELECT {} FROM pg_catalog.{name} v", list.join(", "));
    Routine {
        language: Language::Sql,
        returns_set: true,
        ..returning_row(oid, name, parameters(&[], columns), &body)
    }
}

fn available_extension_versions() -> Routine {
    #[rustfmt::skip]
    let columns = [
        ("name", Name), ("version", Text), ("superuser", Bool), ("trusted", Bool), ("relocatable", Bool), ("schema", Name),
        ("requires", Array(Box::new(Name))), ("comment", Text), ("installed", Bool),
    ];
    of_view(3083, "pg_available_extension_versions", &columns)
}

/// Quiver has no WAL positions. Monitoring tools compute them for the rows of `pg_stat_replication` and `pg_replication_slots`,
/// which are empty, so this function is refused when it is evaluated rather than when it is named.
fn current_wal_lsn() -> Routine {
    let body = "BEGIN RAISE feature_not_supported USING MESSAGE = 'function pg_current_wal_lsn is not supported'; END";
    Routine {
        oid: 2849,
        schema: PG_CATALOG_SCHEMA,
        name: "pg_current_wal_lsn".to_owned(),
        result: type_oid(&SqlType::Lsn),
        body: body.to_owned(),
        ..Routine::default()
    }
}

/// A function that reports the progress of a standby, and NULL on a primary. A follower refuses it, because the usual queries
/// would take NULL for no lag.
fn of_recovery(oid: u32, name: &str, result: &SqlType) -> Routine {
    let body = format!(
        "BEGIN IF pg_is_in_recovery() THEN RAISE feature_not_supported USING \
         MESSAGE = 'function {name} is not supported on a follower'; END IF; RETURN NULL; END"
    );
    Routine {
        oid,
        schema: PG_CATALOG_SCHEMA,
        name: name.to_owned(),
        result: type_oid(result),
        body,
        // A volatile call would be sent to the leader.
        volatility: RoutineVolatility::Stable,
        ..Routine::default()
    }
}
