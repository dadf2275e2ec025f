//! Runs a query of a function once for many calls, as a lateral subquery over their variables.

use super::Lockstep;
use crate::conform::{joined, list_of};
use crate::routines::sql::{Prepared, QUERY_ROWS, ResultRows};
use crate::routines::value::{Value, check_size, fields_of};
use crate::routines::wanted::Wanted;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter, take};
use arrow::datatypes::Int64Type;
use quiver_analyzer::context::{ARGUMENTS_TABLE, Variables, argument_column};
use quiver_base::{RecordType, Result, SqlType, array_bytes, batch_bytes, check_interrupts};
use quiver_parser::parse;
use quiver_parser::plpgsql::Sql;
use std::ops::Range;
use std::sync::Arc;

/// The form of a query for many calls.
#[derive(Clone, Default)]
pub(in crate::routines) enum Joined {
    #[default]
    NotAnalyzed,
    Impossible,
    Ready(Arc<Prepared>),
}

impl Lockstep<'_, '_> {
    /// The first row of a query for each call, which is NULL if it has none. The calls would read up to `wanted` rows. Those that find
    /// several are dismissed, because the join changes the order of an unsorted query. Returns `None` if no call remains.
    pub(super) async fn first_rows(
        &mut self,
        sql: Sql,
        statement: &Arc<Prepared>,
        wanted: usize,
    ) -> Result<Option<Value>> {
        let params = self.parameters(statement)?;
        if params.iter().all(|it| it.len() == 1) {
            let rows = self.frame.execute(statement.clone(), &params, Wanted::Rows(wanted)).await?;
            if rows.count.min(wanted) > 1 {
                self.dismiss();
                return Ok(None);
            }
            return rows.first().map(Some);
        }
        let Some((rows, calls)) = self.for_all_calls(sql, statement, params, Wanted::Rows(wanted)).await?
        else {
            return Ok(None);
        };
        let (mut places, mut is_only) = (vec![None; self.calls.len()], vec![true; self.calls.len()]);
        for (at, call) in calls.into_iter().enumerate() {
            is_only[call] &= places[call].replace(at as u32).is_none();
        }
        let is_only = BooleanArray::from(is_only);
        self.keep(&is_only)?;
        if self.calls.is_empty() {
            return Ok(None);
        }
        let array = take(&rows.array, &filter(&UInt32Array::from(places), &is_only)?, None)?;
        self.measure(&array)?;
        Ok(Some(Value { array, ..rows }))
    }

    /// All rows of a query, and the range of them for each current call. Returns `None` if no call remains.
    pub(super) async fn all_rows(&mut self, sql: Sql) -> Result<Option<(Value, Vec<Range<usize>>)>> {
        let Some(statement) = self.prepare(sql).await? else { return Ok(None) };
        let (params, ty) = (self.parameters(&statement)?, &statement.row_type);
        if params.iter().all(|it| it.len() == 1) {
            let rows = self.frame.execute(statement.clone(), &params, Wanted::All).await?;
            let count = rows.count;
            let rows = Value::records(ty, self.columns(rows)?, None, count)?;
            return Ok(Some((rows, vec![0..count; self.calls.len()])));
        }
        let Some((rows, calls)) = self.for_all_calls(sql, &statement, params, Wanted::All).await? else {
            return Ok(None);
        };
        self.bytes_per_call = self.bytes_per_call.max(array_bytes(&rows.array) / self.calls.len());
        // The analyser keeps the order of a sorted lateral query for each outer row (`inherited_order.rs`).
        let mut order: Vec<u32> = (0..calls.len() as u32).collect();
        order.sort_by_key(|at| calls[*at as usize]);
        let start = |call: usize| order.partition_point(|at| calls[*at as usize] < call);
        let ranges = (0..self.calls.len()).map(|call| start(call)..start(call + 1)).collect();
        let array =
            if calls.is_sorted() { rows.array } else { take(&rows.array, &UInt32Array::from(order), None)? };
        Ok(Some((Value { array, ..rows }, ranges)))
    }

    /// The rows of a query for all current calls, each with the place of its call among them. Dismisses the calls if they cannot be joined.
    async fn for_all_calls(
        &mut self,
        sql: Sql,
        statement: &Prepared,
        params: Vec<ArrayRef>,
        wanted: Wanted,
    ) -> Result<Option<(Value, Vec<usize>)>> {
        let query = match self.frame.compiled.joined[sql.0].clone() {
            Joined::Ready(query) if query.analyzed.is_current(&self.frame.ctx) => Some(query),
            Joined::Impossible => None,
            _ => self.analyze_joined(statement, wanted).await,
        };
        check_interrupts()?;
        self.frame.compiled.joined[sql.0] = query.clone().map_or(Joined::Impossible, Joined::Ready);
        // A serializable transaction would conflict with the writers of all rows that the join reads.
        let Some(query) = query.filter(|_| !self.frame.ctx.txn.is_serializable()) else {
            self.dismiss();
            return Ok(None);
        };
        let record = record_of_parameters(statement);
        let records = Value::records(&Arc::new(record.clone()), params, None, self.calls.len())?;
        let params = [list_of(&SqlType::Array(Box::new(record)), &[records.array])?];
        let found = self.frame.execute(query, &params, Wanted::All).await?;
        let mut columns = self.columns(found)?;
        let numbers = columns.remove(0);
        let calls = numbers.as_primitive::<Int64Type>().values().iter().map(|it| *it as usize - 1).collect();
        Ok(Some((Value::records(&statement.row_type, columns, None, numbers.len())?, calls)))
    }

    fn columns(&self, rows: ResultRows) -> Result<Vec<ArrayRef>> {
        let (mut batches, mut memory) = (Vec::<RecordBatch>::new(), self.frame.ctx.memory.empty());
        for batch in rows.held.into_batches() {
            let batch = batch?;
            memory.try_grow(QUERY_ROWS, batch_bytes(&batch))?;
            check_size(memory.bytes())?;
            batches.push(batch);
        }
        let column = |(at, (_, ty)): (usize, &(String, SqlType))| {
            joined(&ty.arrow_type(), &batches.iter().map(|it| it.column(at).clone()).collect::<Vec<_>>())
        };
        fields_of(&rows.ty).iter().enumerate().map(column).collect()
    }

    /// The form of a query that takes an array with a record of parameters for each call, and puts the number of the call before its columns.
    async fn analyze_joined(&mut self, statement: &Prepared, wanted: Wanted) -> Option<Arc<Prepared>> {
        let (query, own) = (statement.plain_query()?, statement.variables.as_deref()?);
        let limit = match wanted {
            // Without an order, the first of several rows depends on the plan, so a second row is found to dismiss the call.
            Wanted::Rows(wanted) if query.limit_clause.is_none() && query.fetch.is_none() => {
                format!("LIMIT {}", if query.order_by.is_some() { wanted } else { 2 })
            }
            _ => String::new(),
        };
        let text = format!(
            "SELECT \"{ARGUMENTS_TABLE}\".\"{}\", body.* FROM \"{ARGUMENTS_TABLE}\", LATERAL ({}\n{limit}) AS body",
            argument_column(statement.used.len()),
            statement.analyzed.parsed.sql
        );
        let variables = Variables {
            program: own.program.clone(),
            types: own.types.clone(),
            aggregate: own.aggregate.clone(),
            scanned: own.scanned.clone(),
            values: None,
            arguments: Some(SqlType::Array(Box::new(record_of_parameters(statement)))),
            used: statement.used.clone().into(),
            ..*own
        };
        let parsed = Arc::new(parse(&text).ok()?.pop()?);
        let joined = self.frame.analyze(parsed, Some(Arc::new(variables)), &[]).await.ok()?;
        let types = |it: &Prepared| Vec::from_iter(fields_of(&it.row_type).iter().map(|(_, ty)| ty.clone()));
        (types(&joined) == [vec![SqlType::Int8], types(statement)].concat()).then_some(joined)
    }
}

fn record_of_parameters(statement: &Prepared) -> SqlType {
    let fields =
        statement.analyzed.params.iter().enumerate().map(|(at, ty)| (argument_column(at), ty.clone()));
    SqlType::Record(Box::new(RecordType { oid: None, fields: fields.collect() }))
}
