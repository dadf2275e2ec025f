//! Calls the function of one trigger: builds OLD, NEW, the TG_ variables and the transition tables, and tests the WHEN condition.

use super::Versions;
use super::transition_tables::TransitionTable;
use crate::conform::list_of;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int32Array, Int64Array, RecordBatch, StringArray, StructArray,
    new_null_array,
};
use arrow::compute::filter;
use arrow::datatypes::DataType;
use quiver_analyzer::constraints::{Triggered, WrittenRows};
use quiver_analyzer::context::{CallKind, Callee, StatementContext, transition_variable};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Routine, Table, Trigger};
use quiver_pg_catalog::dependencies::row_type;
use std::sync::Arc;

/// OLD and NEW as arrays of records. The one that a write lacks is NULL.
pub(super) fn as_records(table: &Table, rows: Versions<'_>) -> Result<[ArrayRef; 2]> {
    let (ty, count) = (row_type(table).arrow_type(), rows[0].or(rows[1]).map_or(0, RecordBatch::num_rows));
    Ok([as_record(&ty, rows[0], count)?, as_record(&ty, rows[1], count)?])
}

/// `count` rows as records of a type, or as many NULLs.
pub(super) fn as_record(ty: &DataType, rows: Option<&RecordBatch>, count: usize) -> Result<ArrayRef> {
    Ok(match (rows, ty) {
        (Some(rows), DataType::Struct(fields)) => {
            Arc::new(StructArray::try_new_with_length(fields.clone(), rows.columns().to_vec(), None, count)?)
        }
        _ => new_null_array(ty, count),
    })
}

fn texts<'a>(values: impl IntoIterator<Item = &'a str>) -> ArrayRef {
    Arc::new(values.into_iter().map(Some).collect::<StringArray>())
}

/// A trigger that is ready to fire.
pub(super) struct Call {
    function: Arc<Callee>,
    condition: Option<Arc<Callee>>,
    /// The values of the variables that follow OLD and NEW.
    values: Vec<ArrayRef>,
}

impl Call {
    /// Prepares a trigger to fire. `holders` has the partition of each row, if any, and `written` has all rows of the statement.
    pub(super) fn new(
        ctx: &StatementContext<'_>,
        due: &Triggered,
        trigger: &Trigger,
        holders: &[Arc<Table>],
        written: &[WrittenRows],
    ) -> Result<Call> {
        let (database, row) = (ctx.txn.database(), row_type(&due.table));
        let built_in = quiver_pg_catalog::built_in_triggers::routine(trigger, &due.table, due.event)?;
        let routine = database.routines.get(trigger.function).cloned().or(built_in).ok_or_else(|| {
            Error::new(
                SqlState::OBJECT_IN_USE,
                format!("trigger \"{}\" was dropped while it had pending events", trigger.name),
            )
        })?;
        let mut predefined = vec![("old".to_owned(), row.clone()), ("new".to_owned(), row.clone())];
        let condition = trigger.condition.as_ref().map(|sql| {
            let routine = Routine {
                oid: trigger.oid,
                name: trigger.name.clone(),
                body: format!("BEGIN RETURN ({sql}) IS TRUE; END"),
                ..Routine::default()
            };
            Arc::new(Callee {
                predefined: predefined.clone(),
                ..Callee::new(Arc::new(routine), CallKind::Condition, SqlType::Bool)
            })
        });
        let tables = if holders.is_empty() { std::slice::from_ref(&due.table) } else { holders };
        let mut values = Vec::new();
        // Every variable is set up for every row, so those that the body never names are left out.
        let body = routine.body.to_ascii_lowercase();
        let mut define = |name: &str, ty: SqlType, value: &dyn Fn() -> ArrayRef| {
            if body.contains(name) {
                predefined.push((name.to_owned(), ty));
                values.push(value());
            }
        };
        let names = || texts(tables.iter().map(|it| it.name.as_str()));
        define("tg_name", SqlType::Name, &|| texts([trigger.name.as_str()]));
        define("tg_when", SqlType::Text, &|| texts([trigger.timing()]));
        define("tg_level", SqlType::Text, &|| texts([trigger.level()]));
        define("tg_op", SqlType::Text, &|| texts([due.event.keyword()]));
        define("tg_relid", SqlType::Oid, &|| {
            Arc::new(Int64Array::from_iter_values(tables.iter().map(|it| it.id.0.into())))
        });
        define("tg_relname", SqlType::Name, &names);
        define("tg_table_name", SqlType::Name, &names);
        define("tg_table_schema", SqlType::Name, &|| {
            texts(tables.iter().map(|it| database.schemas.get(&it.schema).map_or("", |schema| &schema.name)))
        });
        define("tg_nargs", SqlType::Int4, &|| {
            Arc::new(Int32Array::from(vec![i32::try_from(trigger.arguments.len()).ok()]))
        });
        if body.contains("tg_argv") {
            let text_array = SqlType::Array(Box::new(SqlType::Text));
            let arguments = match trigger.arguments.is_empty() {
                true => new_null_array(&text_array.arrow_type(), 1),
                false => list_of(&text_array, &[texts(trigger.arguments.iter().map(String::as_str))])?,
            };
            define("tg_argv", text_array, &|| arguments.clone());
        }
        let mut scanned = Vec::new();
        for (at, name) in trigger.transition_tables.iter().enumerate() {
            let Some(name) = name else { continue };
            let own = written
                .iter()
                .filter(|it| (it.triggered.table.id, it.triggered.event) == (due.table.id, due.event));
            let parts: Vec<ArrayRef> = own.map(|it| it.versions[at].clone()).collect();
            match TransitionTable::new(ctx, name, &row, &parts)? {
                TransitionTable::Array(ty, rows) => {
                    predefined.push((transition_variable(name), ty));
                    values.push(rows);
                }
                TransitionTable::Scanned(table) => scanned.push(table),
            }
        }
        let result = if trigger.is_before && trigger.is_per_row { row } else { SqlType::Void };
        Ok(Call {
            function: Arc::new(Callee {
                predefined,
                scanned,
                ..Callee::new(routine, CallKind::Trigger, result)
            }),
            condition,
            values,
        })
    }

    /// Fires the trigger for some rows. Returns which of them met the condition, and the function's result for each of those.
    pub(super) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        versions: [ArrayRef; 2],
    ) -> Result<(BooleanArray, ArrayRef)> {
        let (interpreter, rows) = (&ctx.calls.interpreter, versions[0].len());
        let fires = match &self.condition {
            Some(condition) => interpreter.call(ctx, condition, &versions, rows).await?.as_boolean().clone(),
            None => BooleanArray::from(vec![true; rows]),
        };
        let count = fires.true_count();
        let args = versions
            .iter()
            .chain(&self.values)
            .map(|it| Ok(if count < rows && it.len() == rows { filter(it, &fires)? } else { it.clone() }));
        let args = args.collect::<Result<Vec<_>>>()?;
        Ok((fires, interpreter.call(ctx, &self.function, &args, count).await?))
    }
}
