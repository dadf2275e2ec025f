//! The cursor statements. A cursor variable holds the name of a cursor, and OPEN reads all rows of the query into memory or a mapped file.
//! Only a query that locks its rows is read as they are fetched.

use super::frame::Frame;
use super::sql::ResultRows;
use super::value::Value;
use super::wanted::Wanted;
use crate::dml::Held;
use arrow::array::UInt32Array;
use arrow::compute::take_record_batch;
use futures::TryStreamExt;
use quiver_analyzer::context::OpenCursor;
use quiver_base::{Error, Result, SqlState};
use quiver_parser::plpgsql::{Count, Movement, Query, Slot, Target};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The memory charged for a cursor in addition to its rows.
const CURSOR_BYTES: usize = 1 << 10;

/// How many rows a FOR loop over a query locks at its start, and at a time later on. The numbers are PostgreSQL's.
const LOOP_FETCHES: (usize, usize) = (10, 50);

/// What opens a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opening {
    Scroll,
    NoScroll,
    Loop,
}

impl Frame<'_> {
    pub(super) async fn open(&mut self, slot: Slot, query: &Query, scrolls: bool) -> Result<()> {
        let name = self.unused_name(slot)?;
        let result = self.query(query, Wanted::AsCursor).await?;
        let name =
            self.add_cursor(name, result, if scrolls { Opening::Scroll } else { Opening::NoScroll })?;
        self.set(slot, &Value::text(Some(&name)))
    }

    /// The name that a variable gives to the cursor that is about to be opened, if it is not NULL.
    pub(super) fn unused_name(&self, slot: Slot) -> Result<Option<String>> {
        match self.given_name(slot)? {
            Some(name)
                if self.ctx.calls.cursors.lock().open.contains_key(&name) || self.is_of_session(&name) =>
            {
                Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")))
            }
            None => self.program.check_assignable(slot).map(|()| None),
            name => Ok(name),
        }
    }

    /// Makes a cursor of the result of a query, and returns its name.
    pub(super) fn add_cursor(
        &self,
        name: Option<String>,
        result: ResultRows,
        opening: Opening,
    ) -> Result<String> {
        let columns = result.columns().ok_or_else(|| {
            Error::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "cannot open a statement that returns no rows as cursor",
            )
        })?;
        // Rows that cannot be mapped may still fit in memory.
        let is_large = result.rest.is_none() && result.held.has_spilled();
        let mapped = is_large.then(|| self.ctx.txn.map_rows(result.held.batches()).ok()).flatten();
        let mut memory =
            if mapped.is_some() { self.ctx.memory.empty() } else { result.held.reserve_copy()? };
        memory.try_grow("a cursor", CURSOR_BYTES + result.sql().len())?;
        let rows = match mapped {
            Some(rows) => rows,
            None if result.rest.is_some() => Vec::new(),
            None => vec![result.held.concatenated(&columns)?],
        };
        let mut cursors = self.ctx.calls.cursors.lock();
        cursors.opened += 1;
        let (number, sql) = (cursors.opened, result.sql().into());
        let name = name.unwrap_or_else(|| {
            cursors.unnamed += 1;
            format!("<unnamed portal {}>", cursors.unnamed)
        });
        let domains = result.domains();
        let ResultRows { ty, rest, locked, .. } = result;
        let (scrolls, is_of_loop) = (opening == Opening::Scroll, opening == Opening::Loop);
        let mut cursor = OpenCursor {
            number,
            sql,
            columns,
            rows: Vec::new(),
            rest,
            locked,
            ty,
            domains,
            position: 0,
            scrolls,
            is_of_loop,
            memory,
        };
        rows.into_iter().for_each(|batch| cursor.push(batch));
        cursors.open.insert(name.clone(), cursor);
        Ok(name)
    }

    fn with_cursor<T>(&self, name: &str, action: impl FnOnce(&mut OpenCursor) -> Result<T>) -> Result<T> {
        action(self.ctx.calls.cursors.lock().open.get_mut(name).ok_or_else(|| self.not_open(name))?)
    }

    /// Reads and locks rows until a cursor has as many as `wanted` says, or its query ends.
    async fn load(&mut self, name: &str, wanted: impl FnOnce(&OpenCursor) -> usize) -> Result<()> {
        let (rest, locked, wanted, mut count) =
            self.with_cursor(name, |it| Ok((it.rest.take(), it.locked.clone(), wanted(it), it.count())))?;
        let Some(mut rest) = rest else { return Ok(()) };
        let _fetch = locked.filter(|_| count < wanted).map(|it| it.begin_fetch(self.ctx.txn.read_view()));
        while count < wanted {
            let Some(batch) = rest.try_next().await.map_err(from_datafusion)? else { return Ok(()) };
            count += batch.num_rows();
            self.with_cursor(name, |it| {
                for at in 0..batch.num_rows() {
                    // A slice would keep the rows around it, and be counted with them.
                    let row = take_record_batch(&batch, &UInt32Array::from(vec![at as u32]))?;
                    it.memory.try_grow("a cursor", row.get_array_memory_size())?;
                    it.push(row);
                }
                Ok(())
            })?;
        }
        self.with_cursor(name, |it| {
            it.rest = Some(rest);
            Ok(())
        })
    }

    /// The next row of a FOR loop.
    pub(super) async fn next_of_loop(&mut self, name: &str, reads_ahead: bool) -> Result<Option<Value>> {
        let wanted = |cursor: &OpenCursor| match cursor.position {
            at if !reads_ahead || at < cursor.count() => at + 1,
            0 => LOOP_FETCHES.0,
            at => at + LOOP_FETCHES.1,
        };
        self.load(name, wanted).await?;
        self.with_cursor(name, |cursor| {
            let is_found = advance(cursor, Movement::Relative, 1)? > 0;
            is_found.then(|| Value::of_batch(&cursor.ty, &cursor.row(cursor.position - 1))).transpose()
        })
    }

    /// COMMIT or ROLLBACK, which closes all cursors. Those of the running loops read their remaining rows first, and are set aside meanwhile.
    pub(super) async fn end_transaction(&mut self, commits: bool) -> Result<()> {
        let names: Vec<String> = {
            let open = &self.ctx.calls.cursors.lock().open;
            open.iter().filter(|(_, it)| it.is_of_loop).map(|(name, _)| name.clone()).collect()
        };
        for name in &names {
            self.load(name, |_| usize::MAX).await?;
        }
        let mut held: Vec<_> = {
            let open = &mut self.ctx.calls.cursors.lock().open;
            names.iter().filter_map(|name| open.remove_entry(name)).collect()
        };
        let ended = self.ctx.end_transaction(commits).await;
        if ended.is_ok() {
            // Their rows are no longer locked and may be outdated, so WHERE CURRENT OF must fail.
            held.iter_mut().for_each(|(_, cursor)| cursor.locked = Some(Arc::default()));
        }
        self.ctx.calls.cursors.lock().open.extend(held);
        ended
    }

    /// FETCH, or MOVE if it has no targets.
    pub(super) async fn fetch(
        &mut self,
        slot: Slot,
        (movement, count): (Movement, Count),
        into: &[Target],
    ) -> Result<()> {
        let name = self.cursor_name(slot)?;
        let count = match count {
            Count::Fixed(count) => count,
            Count::Computed(sql) => self.integer(sql, "relative or absolute cursor position").await?,
        };
        let wanted = |cursor: &OpenCursor| match (movement, usize::try_from(count)) {
            (Movement::Absolute, count) => count.unwrap_or(usize::MAX),
            (Movement::Relative | Movement::Forward, count) => cursor.position + count.unwrap_or(0),
            (Movement::Backward, _) => cursor.position + count.min(0).unsigned_abs() as usize,
        };
        self.load(&name, wanted).await?;
        // Another routine may have opened the cursor.
        let (ty, domains) = self.with_cursor(&name, |it| Ok((it.ty.clone(), it.domains.clone())))?;
        self.compiled.record_checks.note(&ty, domains);
        let row;
        (self.row_count, row) =
            self.with_cursor(&name, |cursor| match advance(cursor, movement, count.into())? {
                found if found == 0 || into.is_empty() => Ok((found, Value::without_row(&cursor.ty)?)),
                found => Ok((found, Value::of_batch(&cursor.ty, &cursor.row(cursor.position - 1))?)),
            })?;
        self.set_found(self.row_count > 0);
        self.assign_row(into, &row)
    }

    pub(super) fn close(&self, slot: Slot) -> Result<()> {
        let name = self.cursor_name(slot)?;
        if self.with_cursor(&name, |it| Ok(it.is_of_loop))? {
            return Err(Error::new(
                SqlState::INVALID_CURSOR_STATE,
                format!("cannot drop pinned portal \"{name}\""),
            ));
        }
        self.ctx.calls.cursors.lock().open.remove(&name);
        Ok(())
    }

    fn given_name(&self, slot: Slot) -> Result<Option<String>> {
        self.read(&Target { slot, field: None })?.shown(&self.ctx)
    }

    fn cursor_name(&self, slot: Slot) -> Result<String> {
        self.given_name(slot)?.ok_or_else(|| {
            let message = format!("cursor variable \"{}\" is null", self.program.variables[slot]);
            Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
        })
    }

    fn is_of_session(&self, name: &str) -> bool {
        self.ctx.session.cursors.lock().iter().any(|it| it.name == name)
    }

    fn not_open(&self, name: &str) -> Error {
        match self.is_of_session(name) {
            true => Error::unsupported("using the cursor of an earlier statement in a function"),
            false => Error::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist")),
        }
    }
}

/// Moves a cursor, and returns the number of rows that a FETCH in this direction gives.
fn advance(cursor: &mut OpenCursor, movement: Movement, count: i64) -> Result<usize> {
    let (here, last) = (cursor.position as i64, cursor.count() as i64);
    let wanted = match movement {
        Movement::Absolute if count < 0 => last + 1 + count,
        Movement::Absolute => count,
        Movement::Relative | Movement::Forward => here + count,
        Movement::Backward => here - count,
    };
    if !cursor.scrolls && (wanted <= here || count < 0) {
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
            .with_hint("Declare it with SCROLL option to enable backward scan."));
    }
    cursor.position = wanted.clamp(0, last + 1) as usize;
    let first = match movement {
        Movement::Absolute | Movement::Relative => wanted,
        Movement::Forward | Movement::Backward => here + (wanted - here).signum(),
    };
    Ok(usize::try_from(first.max(wanted).min(last) - first.min(wanted).max(1) + 1).unwrap_or(0))
}
