//! The cursor statements. A cursor variable holds the name of a cursor, and OPEN reads all rows of the query into memory.

use super::frame::Frame;
use super::value::Value;
use arrow::compute::concat_batches;
use quiver_analyzer::context::OpenCursor;
use quiver_base::{Error, Result, SqlState};
use quiver_parser::plpgsql::{Count, Movement, Query, Slot, Target};

/// What a cursor takes beside its rows.
const CURSOR_BYTES: usize = 1 << 10;

impl Frame<'_> {
    pub(super) async fn open(&mut self, slot: Slot, query: &Query, scrolls: bool) -> Result<()> {
        let name = self.given_name(slot)?;
        if let Some(name) = &name
            && (self.ctx.calls.cursors.lock().open.contains_key(name) || self.is_of_session(name))
        {
            return Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
        }
        if name.is_none() {
            self.program.check_assignable(slot)?;
        }
        let result = self.query(query, usize::MAX).await?;
        let columns = result.columns().ok_or_else(|| {
            Error::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "cannot open a statement that returns no rows as cursor",
            )
        })?;
        let mut memory = result.held.copied()?;
        memory.try_grow("a cursor", CURSOR_BYTES + result.sql().len())?;
        let rows = concat_batches(&columns, &result.held.batches)?;
        let mut cursors = self.ctx.calls.cursors.lock();
        cursors.opened += 1;
        let (number, sql) = (cursors.opened, result.sql().into());
        let name = name.unwrap_or_else(|| {
            cursors.unnamed += 1;
            format!("<unnamed portal {}>", cursors.unnamed)
        });
        cursors.open.insert(
            name.clone(),
            OpenCursor { number, sql, rows, ty: result.ty, position: 0, scrolls, memory },
        );
        drop(cursors);
        self.set(slot, &Value::text(Some(&name)))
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
        let mut cursors = self.ctx.calls.cursors.lock();
        let cursor = cursors.open.get_mut(&name).ok_or_else(|| self.not_open(&name))?;
        self.row_count = advance(cursor, movement, count.into())?;
        let row = match self.row_count == 0 || into.is_empty() {
            true => Value::without_row(&cursor.ty)?,
            false => Value::of_batch(&cursor.ty, &cursor.rows.slice(cursor.position - 1, 1))?,
        };
        drop(cursors);
        self.set_found(self.row_count > 0);
        self.assign_row(into, &row)
    }

    pub(super) fn close(&self, slot: Slot) -> Result<()> {
        let name = self.cursor_name(slot)?;
        self.ctx.calls.cursors.lock().open.remove(&name).map(drop).ok_or_else(|| self.not_open(&name))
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
    let (here, last) = (cursor.position as i64, cursor.rows.num_rows() as i64);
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
