//! nextval, currval, lastval and setval.

use super::advisory::wait_for;
use super::session::{Cancel, FunctionContext};
use arrow::array::{Array, ArrayRef, Int64Array, Int64Builder};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Access, Privileges, Securable, Sequence, TEMPORARY_SCHEMA};
use quiver_functions::{Args, Function};
use std::sync::Arc;

impl FunctionContext {
    /// Looks up a sequence by its oid, or by a name in the syntax of `regclass`.
    pub fn sequence(&self, text: &str) -> Result<Arc<Sequence>> {
        if let Ok(oid) = text.parse::<u32>() {
            return self.sequence_by_id(TableId(oid));
        }
        let (schema, name) = match split(text).as_slice() {
            [name] => (None, name.clone()),
            [schema, name] => (Some(schema.clone()), name.clone()),
            _ => return Err(no_relation(text)),
        };
        let find = |schema: &str| self.database.sequence_named(self.database.schema_named(schema)?.id, &name);
        let found = match &schema {
            Some(schema) => find(schema),
            None => self.search_path.iter().find_map(|schema| find(schema)),
        };
        match found {
            Some(sequence) => Ok(sequence.clone()),
            None if self.database.tables.values().any(|table| table.name == name) => {
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")))
            }
            None => Err(no_relation(text)),
        }
    }

    /// The sequence that an argument names, on which the role needs one of `wanted`.
    fn permitted(&self, access: &Access, text: &str, wanted: Privileges) -> Result<Arc<Sequence>> {
        let sequence = self.sequence(text)?;
        if text.contains('.') {
            access.require(Securable::Schema(sequence.schema), Privileges::USAGE)?;
        }
        access.require_any(Securable::Relation(sequence.id), wanted)?;
        Ok(sequence)
    }

    /// 25006 in a transaction that only reads, unless the sequence is temporary.
    fn check_writable(&self, function: &str, sequence: &Sequence) -> Result<()> {
        if sequence.schema == TEMPORARY_SCHEMA || !self.settings.is_on("transaction_read_only") {
            return Ok(());
        }
        let message = format!("cannot execute {function}() in a read-only transaction");
        Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
    }

    fn sequence_by_id(&self, id: TableId) -> Result<Arc<Sequence>> {
        self.database.sequences.get(&id).cloned().ok_or_else(|| no_relation(&id.to_string()))
    }

    fn lock_sequence(&self, sequence: TableId) -> Result<()> {
        let transaction = self.session.transaction();
        match transaction.try_lock_sequence(sequence) {
            true => Ok(()),
            false => wait_for(&Cancel::of(&self.session), transaction.lock_sequence(sequence)),
        }
    }

    /// The next values, the last of which is remembered for currval. Waits for one log entry if the cached range has too few.
    fn next_values(&self, sequence: TableId, count: usize) -> Result<Vec<i64>> {
        let database = self.session.database_id;
        self.lock_sequence(sequence)?;
        let values =
            wait(self.cluster().sequences().next_values(self.session.owner(), database, sequence, count))?;
        if let Some(last) = values.last() {
            self.session.set_current_value(sequence, *last);
        }
        Ok(values)
    }
}

fn no_relation(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}

/// Splits a name, which may be quoted and qualified, into its parts.
fn split(text: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut quoted = false;
    let mut characters = text.trim().chars().peekable();
    while let Some(c) = characters.next() {
        match c {
            '"' if quoted && characters.peek() == Some(&'"') => {
                characters.next();
                part.push('"');
            }
            '"' => quoted = !quoted,
            '.' if !quoted => parts.push(std::mem::take(&mut part)),
            c if quoted => part.push(c),
            c => part.extend(c.to_lowercase()),
        }
    }
    parts.push(part);
    parts
}

/// Waits for a future from code that is not async.
pub fn wait<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    match tokio::runtime::Handle::try_current() {
        Ok(handle) => quiver_exec::off_the_runtime(|| handle.block_on(future)),
        Err(_) => Err(Error::internal("a function outside of the server's threads")),
    }
}

fn each(args: &Args<'_>, value: impl Fn(&str) -> Result<i64>) -> Result<ArrayRef> {
    let names = args.text(0)?;
    let mut out = Int64Builder::with_capacity(args.rows());
    for row in 0..args.rows() {
        match names.is_null(row) {
            true => out.append_null(),
            false => out.append_value(value(names.value(row))?),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// `pg_sequence_last_value()`: the last value that any session has taken, or NULL before the first.
fn last_value(context: Arc<FunctionContext>) -> Function {
    Function::new("pg_sequence_last_value", Volatility::Volatile, SqlType::Int8, move |args| {
        let (access, session) = (context.access(), &context.session);
        let value = |name: Option<&str>| {
            let Some(name) = name else { return Ok(None) };
            let id = context.permitted(&access, name, Privileges::SELECT | Privileges::USAGE)?.id;
            let (last, is_called) =
                wait(context.cluster().sequences().state(session.owner(), session.database_id, id))?;
            Ok(is_called.then_some(last))
        };
        Ok(Arc::new(args.text(0)?.iter().map(value).collect::<Result<Int64Array>>()?))
    })
}

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let (next, current, last, set) = (context.clone(), context.clone(), context.clone(), context.clone());
    vec![
        last_value(context.clone()),
        Function::new("nextval", Volatility::Volatile, SqlType::Int8, move |args| {
            let (access, wanted) = (next.access(), Privileges::USAGE | Privileges::UPDATE);
            let names = args.text(0)?;
            let (names, mut values) = (Vec::from_iter(&names), Int64Builder::with_capacity(args.rows()));
            for run in names.chunk_by(Option::eq) {
                let Some(name) = run[0] else {
                    values.append_nulls(run.len());
                    continue;
                };
                let sequence = next.permitted(&access, name, wanted)?;
                next.check_writable("nextval", &sequence)?;
                values.append_slice(&next.next_values(sequence.id, run.len())?);
            }
            Ok(Arc::new(values.finish()))
        }),
        Function::new("currval", Volatility::Volatile, SqlType::Int8, move |args| {
            let access = current.access();
            each(args, |name| {
                let sequence = current.permitted(&access, name, Privileges::USAGE | Privileges::SELECT)?;
                current.session.current_value(sequence.id).ok_or_else(|| {
                    Error::new(
                        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                        format!(
                            "currval of sequence \"{}\" is not yet defined in this session",
                            sequence.name
                        ),
                    )
                })
            })
        }),
        Function::new("lastval", Volatility::Volatile, SqlType::Int8, move |args| {
            let access = last.access();
            let sequence =
                last.session.last_sequence().filter(|id| access.database().sequences.contains_key(id));
            if let Some(id) = sequence {
                access.require_any(Securable::Relation(id), Privileges::USAGE | Privileges::SELECT)?;
            }
            let value = sequence.and_then(|id| last.session.current_value(id)).ok_or_else(|| {
                Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "lastval is not yet defined in this session",
                )
            })?;
            Ok(Arc::new(Int64Array::from(vec![value; args.rows()])))
        }),
        Function::new("setval", Volatility::Volatile, SqlType::Int8, move |args| set_value(args, &set)),
    ]
}

fn set_value(args: &Args<'_>, context: &FunctionContext) -> Result<ArrayRef> {
    let (names, values, access) = (args.text(0)?, args.int8(1)?, context.access());
    let called = if args.count() > 2 { Some(args.bool(2)?) } else { None };
    let mut out = Int64Builder::with_capacity(args.rows());
    for row in 0..args.rows() {
        if names.is_null(row) || values.is_null(row) || called.as_ref().is_some_and(|it| it.is_null(row)) {
            out.append_null();
            continue;
        }
        let sequence = context.permitted(&access, names.value(row), Privileges::UPDATE)?;
        context.check_writable("setval", &sequence)?;
        let value = values.value(row);
        if value < sequence.min || value > sequence.max {
            return Err(Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!(
                    "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
                    sequence.name, sequence.min, sequence.max
                ),
            ));
        }
        let called = called.as_ref().is_none_or(|called| called.value(row));
        let database = context.session.database_id;
        context.lock_sequence(sequence.id)?;
        wait(context.cluster().sequences().set_value(
            context.session.owner(),
            database,
            sequence.id,
            value,
            called,
        ))?;
        if called {
            context.session.put_current_value(sequence.id, value);
        }
        out.append_value(value);
    }
    Ok(Arc::new(out.finish()))
}
