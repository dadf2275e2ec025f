//! The built-in trigger functions. Each trigger that uses one runs a PL/pgSQL body that is made from its arguments.

use crate::live_columns;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{Routine, Table, Trigger, TriggerEvent};
use quiver_functions::{quote_ident, quote_literal};
use quiver_parser::{folded, idents};
use std::sync::Arc;

const SUPPRESS_UPDATES: u32 = 1291;
const TSVECTOR: u32 = 3752;
const TSVECTOR_BY_COLUMN: u32 = 3753;

const FUNCTIONS: [(u32, &str); 3] = [
    (SUPPRESS_UPDATES, "suppress_redundant_updates_trigger"),
    (TSVECTOR, "tsvector_update_trigger"),
    (TSVECTOR_BY_COLUMN, "tsvector_update_trigger_column"),
];

/// The name of the built-in trigger function with this oid.
pub(crate) fn name_of(oid: u32) -> Option<&'static str> {
    FUNCTIONS.iter().find(|(own, _)| *own == oid).map(|(_, name)| *name)
}

/// The oid of the built-in trigger function with this name.
pub fn named(written: &datafusion::sql::sqlparser::ast::ObjectName) -> Option<u32> {
    let path = idents(written).iter().map(folded).collect::<Vec<_>>().join(".");
    FUNCTIONS.iter().find(|(_, name)| *name == path.trim_start_matches("pg_catalog.")).map(|(oid, _)| *oid)
}

/// Whether a trigger would do nothing, because it computes a `tsvector` from columns that the statement does not set.
pub fn is_idle(trigger: &Trigger, table: &Table, is_set: impl Fn(&ColumnId) -> bool) -> bool {
    let is_kept = |name: &String| live_columns(table).iter().any(|it| it.name == *name && !is_set(&it.id));
    matches!(trigger.function, TSVECTOR | TSVECTOR_BY_COLUMN)
        && trigger.arguments.len() > 2
        && trigger.arguments[2..].iter().all(is_kept)
}

/// The routine that a trigger runs, if its function is built in.
pub fn routine(trigger: &Trigger, table: &Table, event: TriggerEvent) -> Result<Option<Arc<Routine>>> {
    let Some(name) = name_of(trigger.function) else { return Ok(None) };
    let suits = event == TriggerEvent::Update
        || (event == TriggerEvent::Insert && trigger.function != SUPPRESS_UPDATES);
    let action = match trigger.function {
        _ if !(suits && trigger.is_before && trigger.is_per_row) => {
            format!("RAISE SQLSTATE '39P01' USING MESSAGE = '{name}: must be fired before a row is updated'")
        }
        SUPPRESS_UPDATES => "IF NEW::text = OLD::text THEN RETURN NULL; END IF".to_owned(),
        _ => tsvector_assignment(trigger, table)?,
    };
    let (name, body) = (name.to_owned(), format!("BEGIN {action}; RETURN NEW; END"));
    Ok(Some(Arc::new(Routine {
        oid: trigger.function,
        name,
        result: Routine::TRIGGER,
        body,
        ..Routine::default()
    })))
}

fn tsvector_assignment(trigger: &Trigger, table: &Table) -> Result<String> {
    let invalid = |message: String| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let [target, configuration, _, ..] = trigger.arguments.as_slice() else {
        return invalid(
            "tsvector_update_trigger: arguments must be tsvector_field, ts_config, text_field1, ..."
                .to_owned(),
        );
    };
    let field = |name: &String, kind: &str, suits: fn(&SqlType) -> bool| match live_columns(table)
        .iter()
        .find(|it| it.name == *name)
    {
        Some(column) if suits(&column.ty) => Ok(format!("NEW.{}", quote_ident(name))),
        Some(_) => {
            Err(Error::new(SqlState::DATATYPE_MISMATCH, format!("column \"{name}\" is not of {kind} type")))
        }
        None => Err(Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))),
    };
    let target = field(target, "tsvector", |ty| *ty == SqlType::Tsvector)?;
    let (check, configuration) = match trigger.function {
        TSVECTOR_BY_COLUMN => {
            let column = field(configuration, "regconfig", |ty| *ty == SqlType::Regconfig)?;
            let message =
                quote_literal(&format!("configuration column \"{configuration}\" must not be null"));
            (
                format!("IF {column} IS NULL THEN RAISE SQLSTATE '22004' USING MESSAGE = {message}; END IF;"),
                column,
            )
        }
        _ if configuration.contains('.') => (String::new(), quote_literal(configuration)),
        _ => {
            return invalid(format!(
                "text search configuration name \"{configuration}\" must be schema-qualified"
            ));
        }
    };
    let texts = trigger.arguments[2..]
        .iter()
        .map(|it| field(it, "a character", |ty| matches!(ty, SqlType::Text | SqlType::Varchar(_))));
    let texts = texts.collect::<Result<Vec<_>>>()?.join(", ");
    Ok(format!(
        "{check} {target} := pg_catalog.to_tsvector({configuration}, pg_catalog.concat_ws(' ', {texts}))"
    ))
}
