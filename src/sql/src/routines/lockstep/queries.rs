//! Runs a query of a function once for many calls, as a lateral subquery over their variables.

use super::Lockstep;
use crate::conform::{joined, list_of};
use crate::routines::frame::Frame;
use crate::routines::sql::{Prepared, QUERY_ROWS, ResultRows, Wanted};
use crate::routines::value::{Value, check_size, fields_of};
use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter, take};
use arrow::datatypes::Int64Type;
use datafusion::common::runtime::SpawnedTask;
use quiver_analyzer::context::{ARGUMENTS_TABLE, Variables, argument_column};
use quiver_base::{InterruptFlag, Interruptible, RecordType, Result, SqlType, batch_bytes};
use quiver_parser::parse;
use quiver_parser::plpgsql::Sql;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often the time limit of a query and the cancel of its statement are checked.
const CANCEL_CHECK: Duration = Duration::from_millis(10);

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
    /// several are dismissed, because the join loses their order. Returns `None` if no call remains.
    pub(super) async fn first_rows(
        &mut self,
        sql: Sql,
        statement: &Arc<Prepared>,
        wanted: usize,
    ) -> Result<Option<Value>> {
        let params = self.parameters(statement)?;
        if params.iter().all(|it| it.len() == 1) {
            let rows = self.frame.execute(statement.clone(), &params, Wanted::Rows(wanted)).await?;
            return match rows.count.min(wanted) {
                0 | 1 => rows.first().map(Some),
                _ => self.dismiss(),
            };
        }
        let query = match self.frame.compiled.joined[sql.0].clone() {
            Joined::Ready(query) if query.analyzed.is_current(&self.frame.ctx) => Some(query),
            Joined::Impossible => None,
            _ => self.analyze_joined(statement, wanted).await,
        };
        self.frame.compiled.joined[sql.0] = query.clone().map_or(Joined::Impossible, Joined::Ready);
        // A serializable transaction would conflict with the writers of all rows that the join reads.
        let Some(query) = query.filter(|_| !self.frame.ctx.txn.is_serializable()) else {
            return self.dismiss();
        };
        let (rows, calls) = self.execute_joined(query, statement, params).await?;
        let (mut places, mut is_only) = (vec![None; self.calls.len()], vec![true; self.calls.len()]);
        for (at, call) in calls.as_primitive::<Int64Type>().values().iter().enumerate() {
            is_only[*call as usize - 1] &= places[*call as usize - 1].replace(at as u32).is_none();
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

    /// The rows of all calls, and the number of the call for each.
    async fn execute_joined(
        &mut self,
        query: Arc<Prepared>,
        statement: &Prepared,
        params: Vec<ArrayRef>,
    ) -> Result<(Value, ArrayRef)> {
        let (frame, record) = (&mut *self.frame, record_of_parameters(statement));
        let records = Value::records(&Arc::new(record.clone()), params, None, self.calls.len())?;
        let params = [list_of(&SqlType::Array(Box::new(record)), &[records.array])?];
        let limit = frame.compiled.costs.time_limit(self.calls.len());
        let found = frame.execute_within(limit, query, &params).await?;
        let (mut batches, mut memory) = (Vec::<RecordBatch>::new(), frame.ctx.memory.empty());
        for batch in found.held.into_batches() {
            let batch = batch?;
            memory.try_grow(QUERY_ROWS, batch_bytes(&batch))?;
            check_size(memory.bytes())?;
            batches.push(batch);
        }
        let column = |at: usize, ty: &SqlType| {
            joined(&ty.arrow_type(), &batches.iter().map(|it| it.column(at).clone()).collect::<Vec<_>>())
        };
        let fields = fields_of(&statement.row_type);
        let calls = column(fields.len(), &SqlType::Int8)?;
        let columns = fields.iter().enumerate().map(|(at, (_, ty))| column(at, ty)).collect::<Result<_>>()?;
        Ok((Value::records(&statement.row_type, columns, None, calls.len())?, calls))
    }

    /// The form of a query that takes an array with a record of parameters for each call, and adds the number of the call to its columns.
    async fn analyze_joined(&mut self, statement: &Prepared, wanted: usize) -> Option<Arc<Prepared>> {
        let (query, own) = (statement.plain_query()?, statement.variables.as_deref()?);
        // Without an order, the first of several rows depends on the plan, so a second row must be found to dismiss the call.
        let limit = match query.limit_clause.is_some() || query.fetch.is_some() {
            true => String::new(),
            false => format!("LIMIT {}", if query.order_by.is_some() { wanted } else { 2 }),
        };
        let text = format!(
            "SELECT body.*, \"{ARGUMENTS_TABLE}\".\"{}\" FROM \"{ARGUMENTS_TABLE}\", LATERAL ({}\n{limit}) AS body",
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
        (types(&joined) == [types(statement), vec![SqlType::Int8]].concat()).then_some(joined)
    }
}

impl Frame<'_> {
    /// Runs a query, and cancels it after some time. A timer of this task would not do, because a query may compute without yielding.
    async fn execute_within(
        &mut self,
        time: Duration,
        query: Arc<Prepared>,
        params: &[ArrayRef],
    ) -> Result<ResultRows> {
        let (own, end) = (InterruptFlag::default(), Instant::now() + time);
        let of_statement = std::mem::replace(&mut self.ctx.cancel, own.clone());
        let (raised, watched) = (own.clone(), of_statement.clone());
        let _watch = SpawnedTask::spawn(async move {
            while Instant::now() < end && !watched.load(Ordering::Relaxed) {
                tokio::time::sleep(CANCEL_CHECK).await;
            }
            raised.store(true, Ordering::Relaxed);
        });
        let rows = Interruptible::new(Some(own), Box::pin(self.execute(query, params, Wanted::All))).await;
        self.ctx.cancel = of_statement;
        rows
    }
}

fn record_of_parameters(statement: &Prepared) -> SqlType {
    let fields =
        statement.analyzed.params.iter().enumerate().map(|(at, ty)| (argument_column(at), ty.clone()));
    SqlType::Record(Box::new(RecordType { oid: None, fields: fields.collect() }))
}
