//! The storage parameters that tables, columns and operator classes accept, with PostgreSQL's bounds and error messages.

use crate::ddl::index::class::{Method, bounded, unrecognized};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{EXPIRATION_OPTION, PARTITION_KEY_OPTION, SUSPENDED_OPTION};
use quiver_parser::Parameter;
use quiver_types::decode::bool_word;

/// The number of shards.
pub(in crate::ddl) const SHARDS: &str = "shards";
/// The most shards a table may have.
const SHARDS_MAX: i64 = 64;
const INT_MAX: i64 = i32::MAX as i64;

/// The values that a parameter accepts.
#[derive(Clone, Copy)]
enum Values {
    Boolean,
    Integer(i64, i64),
    Real(f64, f64),
    BooleanOrAuto,
    /// A name or an expression, which `table_options` checks against the table's columns.
    OverColumns,
}

/// Parameters of a table that may not be written with `toast.`.
const TABLE_ONLY: &[(&str, Values)] = &[
    (SHARDS, Values::Integer(1, SHARDS_MAX)),
    (PARTITION_KEY_OPTION, Values::OverColumns),
    (EXPIRATION_OPTION, Values::OverColumns),
    (SUSPENDED_OPTION, Values::Boolean),
    ("fillfactor", Values::Integer(10, 100)),
    ("toast_tuple_target", Values::Integer(128, 8160)),
    ("parallel_workers", Values::Integer(0, 1024)),
    ("user_catalog_table", Values::Boolean),
    ("autovacuum_analyze_threshold", Values::Integer(0, INT_MAX)),
    ("autovacuum_analyze_scale_factor", Values::Real(0.0, 100.0)),
];

/// Parameters of a table and of its TOAST table.
const TABLE_AND_TOAST: &[(&str, Values)] = &[
    ("autovacuum_enabled", Values::Boolean),
    ("autovacuum_vacuum_threshold", Values::Integer(0, INT_MAX)),
    ("autovacuum_vacuum_scale_factor", Values::Real(0.0, 100.0)),
    ("autovacuum_vacuum_insert_threshold", Values::Integer(-1, INT_MAX)),
    ("autovacuum_vacuum_insert_scale_factor", Values::Real(0.0, 100.0)),
    ("autovacuum_vacuum_cost_delay", Values::Real(0.0, 100.0)),
    ("autovacuum_vacuum_cost_limit", Values::Integer(1, 10_000)),
    ("autovacuum_freeze_min_age", Values::Integer(0, 1_000_000_000)),
    ("autovacuum_freeze_max_age", Values::Integer(100_000, 2_000_000_000)),
    ("autovacuum_freeze_table_age", Values::Integer(0, 2_000_000_000)),
    ("autovacuum_multixact_freeze_min_age", Values::Integer(0, 1_000_000_000)),
    ("autovacuum_multixact_freeze_max_age", Values::Integer(10_000, 2_000_000_000)),
    ("autovacuum_multixact_freeze_table_age", Values::Integer(0, 2_000_000_000)),
    ("log_autovacuum_min_duration", Values::Integer(-1, INT_MAX)),
    ("vacuum_index_cleanup", Values::BooleanOrAuto),
    ("vacuum_truncate", Values::Boolean),
];

/// Parameters of a column.
const COLUMN: &[(&str, Values)] =
    &[("n_distinct", Values::Real(-1.0, f64::MAX)), ("n_distinct_inherited", Values::Real(-1.0, f64::MAX))];

/// Checks the parameters that a statement sets on a table.
pub(in crate::ddl) fn check_of_table(parameters: &[Parameter]) -> Result<()> {
    check(parameters, |namespace| match namespace {
        None => Some([TABLE_ONLY, TABLE_AND_TOAST].concat()),
        Some("toast") => Some(TABLE_AND_TOAST.to_vec()),
        Some(_) => None,
    })
}

/// Whether the parameters of CLONE or RESTORE TABLE suspend the time to live, which is all that they can do.
pub(crate) fn suspends_expiry(parameters: &[Parameter]) -> Result<bool> {
    check(parameters, |namespace| namespace.is_none().then(|| vec![(SUSPENDED_OPTION, Values::Boolean)]))?;
    Ok(parameters.iter().any(|parameter| bool_word(parameter.text()) == Some(true)))
}

/// Checks the parameters that a statement sets on a column.
pub(in crate::ddl) fn check_of_column(parameters: &[Parameter]) -> Result<()> {
    check(parameters, |namespace| namespace.is_none().then(|| COLUMN.to_vec()))
}

/// Checks the parameters of an operator class.
pub(in crate::ddl) fn check_of_class(method: Method, class: &str, parameters: &[Parameter]) -> Result<()> {
    let known = match class {
        "tsvector_ops" | "gist_trgm_ops" | "gist_hstore_ops" if method == Method::Gist => {
            vec![("siglen", Values::Integer(1, 2024))]
        }
        _ if class.ends_with("_minmax_multi_ops") => vec![("values_per_range", Values::Integer(8, 256))],
        _ if class.ends_with("_bloom_ops") => vec![
            ("n_distinct_per_range", Values::Real(-1.0, i32::MAX.into())),
            ("false_positive_rate", Values::Real(0.0001, 0.25)),
        ],
        _ => return Err(invalid(format!("operator class {class} has no options"))),
    };
    check(parameters, |namespace| namespace.is_none().then(|| known.clone()))
}

/// Whether a column has a parameter of this name.
pub(in crate::ddl) fn is_of_column(name: &str) -> bool {
    COLUMN.iter().any(|(known, _)| *known == name)
}

/// The number of shards that parameters ask for, if they name one.
pub(in crate::ddl) fn shard_count(parameters: &[Parameter]) -> Result<Option<usize>> {
    let given = parameters.iter().find(|it| it.namespace.is_none() && it.name == SHARDS);
    given.map(|parameter| bounded(SHARDS, parameter.text(), 1, SHARDS_MAX)).transpose()
}

/// The error for a namespace that the relation does not have (22023).
pub(in crate::ddl) fn unrecognized_namespace(namespace: &str) -> Error {
    invalid(format!("unrecognized parameter namespace \"{namespace}\""))
}

/// `known` lists the parameters of a namespace, and returns `None` if there is no such namespace.
fn check(
    parameters: &[Parameter],
    known: impl Fn(Option<&str>) -> Option<Vec<(&'static str, Values)>>,
) -> Result<()> {
    for (position, parameter) in parameters.iter().enumerate() {
        let (namespace, name) = (parameter.namespace.as_deref(), parameter.name.as_str());
        let known = known(namespace).ok_or_else(|| unrecognized_namespace(namespace.unwrap_or_default()))?;
        let (_, values) = known.into_iter().find(|(it, _)| *it == name).ok_or_else(|| unrecognized(name))?;
        if parameters[..position].iter().any(|it| it.namespace == parameter.namespace && it.name == name) {
            return Err(invalid(format!("parameter \"{name}\" specified more than once")));
        }
        check_value(name, parameter.text(), values)?;
    }
    Ok(())
}

fn check_value(name: &str, text: &str, values: Values) -> Result<()> {
    let unreadable = |kind: &str| invalid(format!("invalid value for {kind} option \"{name}\": {text}"));
    match values {
        Values::OverColumns => Ok(()),
        Values::Boolean => bool_word(text).map(drop).ok_or_else(|| unreadable("boolean")),
        Values::Integer(min, max) => bounded::<i64>(name, text, min, max).map(drop),
        Values::Real(min, max) => {
            let number = text.trim().parse::<f64>().ok().filter(|number| !number.is_nan());
            if (min..=max).contains(&number.ok_or_else(|| unreadable("floating point"))?) {
                return Ok(());
            }
            Err(invalid(format!("value {text} out of bounds for option \"{name}\""))
                .with_detail(format!("Valid values are between \"{min:.6}\" and \"{max:.6}\".")))
        }
        Values::BooleanOrAuto => {
            let words = ["auto", "on", "off", "true", "false", "yes", "no", "1", "0"];
            if words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
                return Ok(());
            }
            Err(unreadable("enum").with_detail("Valid values are \"on\", \"off\", and \"auto\"."))
        }
    }
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
