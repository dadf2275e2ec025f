//! Sets the storage parameters of a table and the storage settings of its columns. They are checked and shown as in PostgreSQL, so that
//! migrations and dumps keep them. Apart from `shards` and those in `table_options`, they tune mechanisms that Quiver does not have and change nothing.

use super::alter::column_id;
use super::storage_parameters::{SHARDS, check_of_column, check_of_table, is_of_column, shard_count};
use super::validation::has_rows;
use crate::ddl::constraint::TableMaker;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::Table;
use quiver_parser::{ColumnSetting, Parameter, ParameterChange, StorageChange};
use quiver_pg_catalog::{COMPRESSION, STATISTICS, STORAGE, column_key, type_storage};
use quiver_types::decode::bool_word;
use quiver_types::without_modifier;
use quiver_wire::notice::Notice;

/// A larger statistics target is lowered to this one.
const STATISTICS_MAX: i32 = 10_000;

/// `WITH (…)` of CREATE TABLE: the number of shards, and the options to keep.
pub(in crate::ddl) fn of_new_table(given: &[Parameter]) -> Result<(usize, Vec<(String, String)>)> {
    let (oids, parameters): (Vec<_>, Vec<_>) =
        given.iter().cloned().partition(|it| it.namespace.is_none() && it.name == "oids");
    if oids.iter().any(|it| bool_word(it.text()) != Some(false)) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "tables declared WITH OIDS are not supported",
        ));
    }
    check_of_table(&parameters)?;
    let options = kept(&parameters).map(|it| (it.name.clone(), it.text().to_owned())).collect();
    Ok((shard_count(&parameters)?.unwrap_or(1), options))
}

/// Applies an action of ALTER TABLE.
pub(in crate::ddl) fn alter(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    change: &StorageChange,
) -> Result<()> {
    match change {
        StorageChange::Table(change) => alter_table(ctx, &mut maker.table, change),
        StorageChange::Cluster(index) => super::cluster::mark(ctx, &mut maker.table, index.as_ref()),
        StorageChange::KeyStatistics(..) => {
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot refer to non-index column by number"))
        }
        StorageChange::Column(name, setting) => {
            let column = column_id(maker, name)?;
            set_column(ctx, &mut maker.table, column, setting)
        }
    }
}

fn alter_table(ctx: &mut StatementContext<'_>, table: &mut Table, change: &ParameterChange) -> Result<()> {
    let shards = if change.resets {
        refuse_values(change)?;
        kept(&change.parameters).any(|it| it.name == SHARDS).then_some(1)
    } else {
        check_of_table(&change.parameters)?;
        shard_count(&change.parameters)?
    };
    if let Some(count) = shards.filter(|count| *count != table.shards.len() && !table.is_partitioned()) {
        if has_rows(ctx, table)? {
            return Err(Error::unsupported("changing the number of shards of a table that has rows")
                .with_hint("Create a table with the wanted number of shards and copy the rows."));
        }
        table.shards = ctx.txn.new_shards(table.schema, count);
    }
    for parameter in kept(&change.parameters) {
        put(table, parameter.name.clone(), (!change.resets).then(|| parameter.text()));
    }
    Ok(())
}

/// The parameters that the catalog keeps. Those of the TOAST table are not among them, as no table has one. RESET accepts any name, so
/// names with a space are left out, too: they are the keys of other settings.
fn kept(parameters: &[Parameter]) -> impl Iterator<Item = &Parameter> {
    parameters.iter().filter(|it| it.namespace.is_none() && !it.name.contains(' '))
}

/// Fails with 42601 for a RESET that gives a value.
pub(in crate::ddl) fn refuse_values(change: &ParameterChange) -> Result<()> {
    if change.resets && change.parameters.iter().any(|it| it.value.is_some()) {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "RESET must not include values for parameters"));
    }
    Ok(())
}

/// Changes one setting of a column.
pub(in crate::ddl) fn set_column(
    ctx: &mut StatementContext<'_>,
    table: &mut Table,
    column: ColumnId,
    setting: &ColumnSetting,
) -> Result<()> {
    let ty = table.columns[usize::from(column.0) - 1].ty.clone();
    let mut set = |name: &str, value: Option<&str>| put(table, column_key(column, name), value);
    match setting {
        ColumnSetting::Storage(mode) => set(STORAGE, storage_letter(mode, &ty)?),
        ColumnSetting::Compression(method) => set(COMPRESSION, compression_letter(method, &ty)?),
        ColumnSetting::Statistics(target) => set(STATISTICS, statistics_target(ctx, *target)?.as_deref()),
        ColumnSetting::Parameters(change) => {
            refuse_values(change)?;
            if !change.resets {
                check_of_column(&change.parameters)?;
            }
            for parameter in kept(&change.parameters).filter(|it| is_of_column(&it.name)) {
                set(&parameter.name, (!change.resets).then(|| parameter.text()));
            }
        }
    }
    Ok(())
}

/// A column whose type is altered gets the new type's storage mode and compression, as in PostgreSQL.
pub(in crate::ddl) fn reset_for_new_type(table: &mut Table, column: ColumnId) {
    for name in [STORAGE, COMPRESSION] {
        put(table, column_key(column, name), None);
    }
}

/// Removes all settings of a dropped column.
pub(in crate::ddl) fn forget_column(table: &mut Table, column: ColumnId) {
    let prefix = column_key(column, "");
    table.options.retain(|(key, _)| !key.starts_with(&prefix));
}

/// Removes an option and appends its new value, if it has one. That is the order in which PostgreSQL lists options.
pub(in crate::ddl) fn put(table: &mut Table, key: String, value: Option<&str>) {
    table.options.retain(|(name, _)| *name != key);
    table.options.extend(value.map(|value| (key, value.to_owned())));
}

/// The letter for `attstorage`; `None` for the type's default.
fn storage_letter(mode: &str, ty: &SqlType) -> Result<Option<&'static str>> {
    let letter = match mode.to_ascii_lowercase().as_str() {
        "default" => return Ok(None),
        "plain" => "p",
        "external" => "e",
        "extended" => "x",
        "main" => "m",
        _ => {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid storage type \"{mode}\""),
            ));
        }
    };
    match type_storage(ty) {
        default if default == letter => Ok(None),
        "p" => Err(not_for_type(ty, "can only have storage PLAIN")),
        _ => Ok(Some(letter)),
    }
}

/// The letter for `attcompression`; `None` for the default.
fn compression_letter(method: &str, ty: &SqlType) -> Result<Option<&'static str>> {
    match method {
        "default" => Ok(None),
        _ if type_storage(ty) == "p" => Err(not_for_type(ty, "does not support compression")),
        "pglz" => Ok(Some("p")),
        "lz4" => Ok(Some("l")),
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid compression method \"{method}\""),
        )),
    }
}

fn not_for_type(ty: &SqlType, problem: &str) -> Error {
    Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("column data type {} {problem}", without_modifier(ty)),
    )
}

/// The target to keep; `None` for the default, which is written as -1.
pub(in crate::ddl) fn statistics_target(
    ctx: &mut StatementContext<'_>,
    target: i32,
) -> Result<Option<String>> {
    if target < -1 {
        let message = format!("statistics target {target} is too low");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if target > STATISTICS_MAX {
        let message = format!("lowering statistics target to {STATISTICS_MAX}");
        ctx.notices.push(Notice::warning(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok((target >= 0).then(|| target.min(STATISTICS_MAX).to_string()))
}
