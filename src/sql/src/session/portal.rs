//! Extended-protocol portals and SQL cursors, which share one namespace as in PostgreSQL.

use super::Session;
use super::cursor_batches::CursorBatches;
use super::guard::{Watch, guarded};
use super::rows::RowSource;
use crate::outcome::Tag;
use crate::session::prepared::Prepared;
use arrow::array::{RecordBatch, UInt64Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{Schema, SchemaRef};
use bytes::Bytes;
use quiver_analyzer::context::{CursorPlace, ParamValue};
use quiver_backends::ListedCursor;
use quiver_base::{Error, Reservation, Result, SqlState};
use quiver_cluster::{Parcel, RowRef};
use quiver_exec::{CursorFetch, Rows};
use quiver_parser::session_command::Direction;
use quiver_stat_statements::Run;
use quiver_wire::connection::Connection;
use std::sync::Arc;

/// A statement that is about to run or has begun to.
#[derive(Debug)]
pub(crate) struct Portal {
    /// The execution state.
    pub state: PortalState,
    /// The result's columns; `None` if the statement returns no rows.
    pub columns: Option<SchemaRef>,
    /// Result formats as Bind gave them.
    pub formats: Vec<i16>,
    /// The number of savepoints that were open when the portal was created.
    pub depth: usize,
    /// WITH HOLD.
    pub hold: bool,
    /// The creation time, in microseconds since 1970.
    pub created_us: i64,
    /// The query string, for error positions.
    pub query: Arc<str>,
    /// The name of the prepared statement.
    pub statement: String,
    /// The statement's measured run, while the portal is suspended because its client has enough rows.
    pub run: Option<Run>,
    /// The memory reserved for long parameters until the portal finishes.
    pub memory: Option<Reservation>,
    /// The Bind message that created the portal, kept on a node that may have to forward it.
    pub bind: Option<Bytes>,
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum PortalState {
    /// Not begun. With a parcel, some parameters are placeholders for its vectors.
    Ready { prepared: Arc<Prepared>, params: Vec<ParamValue>, parcel: Option<Arc<Parcel>> },
    /// Returning rows.
    Rows { source: RowSource, tag: Tag },
    /// A cursor that can move backward.
    Scroll(ScrollRows),
    /// Finished.
    Done(Option<&'static str>),
}

impl Portal {
    /// Whether this is a WITH HOLD cursor whose transaction has committed.
    pub(super) fn is_held(&self) -> bool {
        self.hold && self.depth == HELD
    }
}

/// The `depth` of a held cursor, which survives savepoint rollbacks and transaction ends.
const HELD: usize = usize::MAX;

/// How far back a cursor can go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// SCROLL: to its first row.
    All,
    /// Neither option: as far as a bounded window of rows allows.
    Window,
    /// NO SCROLL: not at all.
    Nothing,
}

/// The size in bytes of the row window of a cursor declared without SCROLL or NO SCROLL.
const WINDOW_BYTES: usize = 4 << 20;

/// A cursor's rows, which are kept as they are read, so that it can go back to them.
#[derive(Debug)]
pub(crate) struct ScrollRows {
    source: RowSource,
    keep: Keep,
    read: Box<CursorBatches>,
    /// The current row, from 1; 0 is before the first, `rows + 1` after the last.
    position: usize,
    ended: bool,
    /// The stored row that it has returned last, if it scans one table without locks.
    scanned: Option<RowRef>,
    /// The columns that the client gets.
    schema: SchemaRef,
}

impl ScrollRows {
    /// The columns.
    pub(super) fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    /// The rows of `read`, followed by those of `source`.
    pub(super) fn new(source: RowSource, keep: Keep, read: CursorBatches) -> ScrollRows {
        let schema = Arc::new(Schema::new(CursorPlace::visible_columns(&source.schema)));
        ScrollRows { source, keep, read: Box::new(read), position: 0, ended: false, scanned: None, schema }
    }

    /// Reads until `rows` rows have been read or the result ends.
    async fn load(&mut self, rows: usize) -> Result<()> {
        while !self.ended && self.read.rows < rows {
            match self.source.next(usize::MAX).await? {
                Some(batch) => self.read.push(batch)?,
                None => self.ended = true,
            }
        }
        Ok(())
    }

    /// Discards the rows before the current one that need not be kept.
    fn forget(&mut self) {
        match self.keep {
            Keep::All => {}
            Keep::Window => self.read.forget_before(self.position, WINDOW_BYTES),
            Keep::Nothing => self.read.forget_before(self.position, 0),
        }
    }

    /// Moves the cursor and returns the rows of a FETCH in this direction.
    async fn fetch(&mut self, direction: Direction) -> Result<Vec<RecordBatch>> {
        let batches = self.advance(direction).await?;
        if self.schema.fields().len() == self.source.schema.fields().len() {
            return Ok(batches);
        }
        self.scanned = batches.last().and_then(CursorPlace::of_last_row);
        let visible: Vec<usize> = (0..self.schema.fields().len()).collect();
        batches.iter().map(|batch| Ok(batch.project(&visible)?)).collect()
    }

    async fn advance(&mut self, direction: Direction) -> Result<Vec<RecordBatch>> {
        self.forget();
        let here = self.position;
        match direction {
            Direction::Forward(0) | Direction::Backward(0) | Direction::Relative(0) => {
                self.one(here as i128).await
            }
            Direction::Forward(count) => {
                let last = here.saturating_add(usize::try_from(count).unwrap_or(usize::MAX));
                self.load(last).await?;
                let first = (here + 1).min(self.read.rows + 1);
                self.position = last.min(self.read.rows + 1);
                self.slice(first, last.min(self.read.rows))
            }
            Direction::Backward(_) if self.keep == Keep::Nothing => Err(forward_only()),
            Direction::Backward(count) => {
                let first = here.saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
                let rows = self.slice(first.max(1), here.saturating_sub(1))?;
                self.position = first;
                reversed(&self.source.schema, &rows)
            }
            Direction::Absolute(row) if row >= 0 => self.one(i128::from(row)).await,
            Direction::Absolute(row) => {
                self.load(usize::MAX).await?;
                self.one(self.read.rows as i128 + 1 + i128::from(row)).await
            }
            Direction::Relative(count) => self.one(here as i128 + i128::from(count)).await,
        }
    }

    /// Moves to one row and returns it.
    async fn one(&mut self, row: i128) -> Result<Vec<RecordBatch>> {
        let row = usize::try_from(row.max(0)).unwrap_or(usize::MAX);
        if row < self.position && self.keep == Keep::Nothing {
            return Err(forward_only());
        }
        self.load(row).await?;
        self.position = row.min(self.read.rows + 1);
        self.slice(self.position.max(1), if row == 0 { 0 } else { self.position.min(self.read.rows) })
    }

    /// Rows from `first` to `last`, counted from 1, both included.
    fn slice(&mut self, first: usize, last: usize) -> Result<Vec<RecordBatch>> {
        if first <= self.read.forgotten && first <= last {
            return Err(forward_only());
        }
        self.read.slice(first, last)
    }
}

fn reversed(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<Vec<RecordBatch>> {
    let all = concat_batches(schema, batches)?;
    let order = UInt64Array::from_iter_values((0..all.num_rows() as u64).rev());
    Ok(vec![take_record_batch(&all, &order)?])
}

fn forward_only() -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .with_hint("Declare it with SCROLL option to enable backward scan.")
}

impl Session {
    /// Tells pg_cursors and WHERE CURRENT OF what is open.
    pub(super) fn list_cursors(&self) {
        let places = self.portals.iter().filter_map(|(name, portal)| {
            let PortalState::Scroll(rows) = &portal.state else { return None };
            let position = rows.position.checked_sub(1).filter(|at| *at < rows.read.rows);
            let (locked, scanned) =
                if portal.is_held() { (None, None) } else { (rows.source.locked.clone(), rows.scanned) };
            Some((name.clone(), CursorPlace { locked, position, scanned }))
        });
        self.calls.cursors.lock().of_session = places.collect();
        let mut cursors = self.info.cursors.lock();
        cursors.clear();
        // The unnamed portal belongs to the querying statement itself.
        cursors.extend(self.portals.iter().filter(|(name, _)| !name.is_empty()).map(|(name, portal)| {
            ListedCursor {
                name: name.clone(),
                statement: portal.query.to_string(),
                is_holdable: portal.hold,
                is_binary: portal.formats == [1],
                is_scrollable: matches!(&portal.state, PortalState::Scroll(rows) if rows.keep != Keep::Nothing),
                created_us: portal.created_us,
            }
        }));
    }

    /// If the statement succeeded, turns the cursors that its routines left open into portals.
    pub(super) fn adopt_cursors(&mut self, has_succeeded: bool) {
        let open = std::mem::take(&mut self.calls.cursors.lock().open);
        for (name, cursor) in open.into_iter().filter(|_| has_succeeded) {
            let (scanned, sql) = (cursor.place().scanned, cursor.sql);
            let keep = if cursor.scrolls { Keep::All } else { Keep::Nothing };
            let rest = cursor.rest.map_or(Rows::Batches(Vec::new()), Rows::Stream);
            let mut rest = RowSource::new(cursor.columns, rest, Watch::default());
            rest.locked = cursor.locked;
            let batches = cursor.rows.into_iter().map(|(batch, _)| batch).collect();
            let rows = ScrollRows::new(rest, keep, self.cursor_batches(batches, cursor.memory));
            let rows = ScrollRows { position: cursor.position, scanned, ..rows };
            let portal = Portal {
                columns: Some(rows.schema()),
                state: PortalState::Scroll(rows),
                formats: Vec::new(),
                depth: self.transaction.depth(),
                hold: false,
                created_us: quiver_backends::now_us(),
                query: sql,
                statement: String::new(),
                run: None,
                memory: None,
                bind: None,
            };
            self.portals.insert(name, Box::new(portal));
        }
    }

    /// A store for the rows of a cursor that has already read `first`, for which `memory` is reserved.
    pub(super) fn cursor_batches(&self, first: Vec<RecordBatch>, memory: Reservation) -> CursorBatches {
        CursorBatches::new(
            first,
            memory,
            self.info.temporary_files(self.shared.cluster.disk(), &self.settings),
        )
    }

    /// Removes the named portal from the session and returns it.
    pub(super) fn take_portal(&mut self, name: &str) -> Result<Box<Portal>> {
        self.portals.remove(name).ok_or_else(|| no_portal(name))
    }

    /// Runs a FETCH or MOVE that does not stream forward, and returns its rows, which are few or already in memory.
    pub(super) async fn fetch(
        &mut self,
        conn: &mut Connection,
        name: &str,
        direction: Direction,
    ) -> Result<(SchemaRef, Vec<RecordBatch>)> {
        let mut portal = self.take_portal(name)?;
        let fetched = self.fetch_from(conn, &mut portal, direction).await;
        self.return_portal(name.to_owned(), portal, fetched.is_ok());
        fetched
    }

    /// Puts a portal back after a FETCH. One that has failed cannot be run again, and ends with its transaction.
    pub(super) fn return_portal(&mut self, name: String, mut portal: Box<Portal>, has_succeeded: bool) {
        if !has_succeeded {
            if portal.is_held() {
                return;
            }
            (portal.state, portal.hold) = (PortalState::Done(None), false);
        }
        self.portals.insert(name, portal);
    }

    async fn fetch_from(
        &mut self,
        conn: &mut Connection,
        portal: &mut Portal,
        direction: Direction,
    ) -> Result<(SchemaRef, Vec<RecordBatch>)> {
        match &mut portal.state {
            PortalState::Scroll(rows) => Ok((rows.schema(), self.scroll(conn, rows, direction).await?)),
            PortalState::Rows { source, .. } => {
                let (skip, take) = match direction {
                    Direction::Forward(count) => (0, count),
                    Direction::Relative(count @ 1..) => (count as u64 - 1, 1),
                    _ => return Err(forward_only()),
                };
                source.watch.deadline = self.deadline();
                let _fetch = self.begin_fetch(source);
                let mut left = skip;
                while left > 0 {
                    match source.next_guarded(&mut conn.input, &self.info, at_most(left)).await? {
                        Some(batch) => left -= batch.num_rows() as u64,
                        None => break,
                    }
                }
                let (mut left, mut batches) = (take, Vec::new());
                while left > 0 {
                    match source.next_guarded(&mut conn.input, &self.info, at_most(left)).await? {
                        Some(batch) => {
                            left -= batch.num_rows() as u64;
                            batches.push(batch);
                        }
                        None => break,
                    }
                }
                Ok((source.schema.clone(), batches))
            }
            PortalState::Ready { .. } | PortalState::Done(_) => {
                Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run".to_owned()))
            }
        }
    }

    /// Makes a locking portal skip the rows that the transaction has changed, until the result is dropped.
    pub(super) fn begin_fetch(&self, source: &RowSource) -> Option<CursorFetch> {
        Some(source.locked.clone()?.begin_fetch(self.transaction.txn.as_ref()?.read_view()))
    }

    /// Moves a cursor and returns the fetched rows.
    pub(super) async fn scroll(
        &mut self,
        conn: &mut Connection,
        rows: &mut ScrollRows,
        direction: Direction,
    ) -> Result<Vec<RecordBatch>> {
        let mut watch = rows.source.watch.clone();
        watch.deadline = self.deadline();
        let _fetch = self.begin_fetch(&rows.source);
        guarded(&mut conn.input, &self.info, &watch, rows.fetch(direction)).await
    }

    /// At COMMIT: what WITH HOLD cursors have not given yet is read and kept.
    pub(super) async fn hold_cursors(&mut self, conn: &mut Connection) -> Result<()> {
        let names: Vec<String> = self
            .portals
            .iter()
            .filter(|(_, portal)| portal.hold && !portal.is_held())
            .map(|(name, _)| name.clone())
            .collect();
        for name in names {
            let Some(mut portal) = self.portals.remove(&name) else { continue };
            if let PortalState::Scroll(rows) = &mut portal.state {
                // As in PostgreSQL, a cancel ends this, but `statement_timeout` does not.
                let mut watch = rows.source.watch.clone();
                watch.deadline = None;
                guarded(&mut conn.input, &self.info, &watch, Box::pin(rows.load(usize::MAX))).await?;
            }
            portal.depth = HELD;
            self.portals.insert(name, portal);
        }
        Ok(())
    }
}

/// Converts a row count to a `usize` limit, saturating.
pub(super) fn at_most(rows: u64) -> usize {
    usize::try_from(rows).unwrap_or(usize::MAX)
}

/// The error for a portal that does not exist (34000).
pub(super) fn no_portal(name: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}
