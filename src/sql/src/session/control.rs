//! Runs session commands: those for transactions, settings, prepared statements and cursors.

use super::Session;
use super::extended::already_open;
use super::portal::{Keep, Portal, PortalState, ScrollRows};
use super::rows::RowSource;
use super::run::{Executed, Step, tag_of};
use super::transaction::Block;
use crate::outcome::{Outcome, Tag};
use arrow::array::{RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use quiver_analyzer::context::ParamValue;
use quiver_backends::{set_authorization, set_role};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::Parsed;
use quiver_parser::session_command::{Direction, Discard, SessionCommand, isolation_named};
use quiver_settings::SetScope;
use quiver_wire::connection::Connection;
use std::sync::Arc;

/// The result of a session command.
enum Reply {
    /// Only a command tag.
    Tag(String),
    /// Materialized rows and the command tag.
    Rows(SchemaRef, Vec<RecordBatch>, Tag),
    /// Forward FETCH or MOVE, which streams from the cursor.
    Stream { name: String, count: u64, moves: bool },
    /// The result of the prepared statement that EXECUTE ran.
    Executed(Executed),
}

/// The number of cursor rows that are read and sent in one batch.
const PIECE_ROWS: u64 = 8_192;

impl Session {
    /// Runs a session command and sends its result.
    pub(super) async fn run_command(
        &mut self,
        conn: &mut Connection,
        command: SessionCommand,
        formats: &[i16],
        describe: bool,
        step: Step,
    ) -> Result<()> {
        if self.transaction.failed && !command.leaves_failed_block() {
            return Err(super::transaction::aborted());
        }
        self.read_catalog_for(conn, &command).await?;
        match self.reply(conn, command, &step).await? {
            Reply::Tag(tag) => self.complete(conn, &tag, step.last).await,
            Reply::Rows(schema, batches, tag) => {
                let mut source = RowSource::of_batches(schema, batches);
                let format = self.row_format(&source.schema, formats)?;
                if describe {
                    self.tell(conn);
                    self.described.write(&mut conn.output.buffer, &source.schema, formats)?;
                }
                let (sent, _) = self.send_rows(conn, &mut source, &format, u64::MAX).await?;
                self.complete(conn, &tag_of(&tag, sent), step.last).await
            }
            Reply::Stream { name, count, moves } => {
                let mut portal = self.take_portal(&name)?;
                let sent =
                    self.stream_cursor(conn, &mut portal, formats, describe && !moves, count, moves).await;
                self.return_portal(name, portal, sent.is_ok());
                let word = if moves { "MOVE" } else { "FETCH" };
                self.complete(conn, &format!("{word} {}", sent?), step.last).await
            }
            Reply::Executed(executed) => self.deliver(conn, executed, formats, describe, step.last).await,
        }
    }

    /// Runs a forward FETCH or MOVE in batches, so that neither side holds the whole result.
    pub(super) async fn stream_cursor(
        &mut self,
        conn: &mut Connection,
        portal: &mut Portal,
        formats: &[i16],
        describe: bool,
        count: u64,
        moves: bool,
    ) -> Result<u64> {
        let PortalState::Scroll(rows) = &mut portal.state else {
            return Err(Error::internal("a portal that is no cursor was streamed"));
        };
        // A binary cursor is binary whatever Bind said.
        let formats = if portal.formats.is_empty() { formats } else { &portal.formats };
        let schema = rows.schema();
        let format = self.row_format(&schema, formats)?;
        if describe {
            self.tell(conn);
            self.described.write(&mut conn.output.buffer, &schema, formats)?;
        }
        let mut left = count;
        while left > 0 {
            let wanted = left.min(PIECE_ROWS);
            let batches = self.scroll(conn, rows, Direction::Forward(wanted)).await?;
            let found: u64 = batches.iter().map(|batch| batch.num_rows() as u64).sum();
            if !moves {
                for batch in &batches {
                    format.send(conn, batch).await?;
                }
            }
            left -= found;
            if found < wanted {
                break;
            }
        }
        Ok(count - left)
    }

    async fn reply(&mut self, conn: &mut Connection, command: SessionCommand, step: &Step) -> Result<Reply> {
        let tag = match command {
            SessionCommand::Begin { modes, start } => {
                self.begin(modes)?;
                if start { "START TRANSACTION" } else { "BEGIN" }
            }
            SessionCommand::Commit { chain } => {
                let modes = self.chained_modes(chain, "COMMIT AND CHAIN")?;
                self.warn_without_block();
                let tag = self.commit(conn).await?;
                self.begin_chained(modes)?;
                tag
            }
            SessionCommand::Rollback { chain } => {
                let modes = self.chained_modes(chain, "ROLLBACK AND CHAIN")?;
                self.warn_without_block();
                self.rollback().await;
                self.begin_chained(modes)?;
                "ROLLBACK"
            }
            SessionCommand::PrepareTransaction => self.prepare_transaction().await.map(|()| "ROLLBACK")?,
            SessionCommand::EndPrepared { verb, id } => return Err(self.cannot_end_prepared(verb, &id, step)),
            SessionCommand::Savepoint(name) => {
                self.savepoint(name).await?;
                "SAVEPOINT"
            }
            SessionCommand::Release(name) => {
                self.release(&name)?;
                "RELEASE"
            }
            SessionCommand::RollbackTo(name) => {
                self.rollback_to(&name).await?;
                "ROLLBACK"
            }
            SessionCommand::SetTransaction(modes) => {
                self.warn_outside("SET TRANSACTION");
                self.ensure_transaction()?;
                self.set_modes(modes)?;
                "SET"
            }
            SessionCommand::AsOf { command, time } => {
                let reply = Box::pin(self.reply(conn, *command, step)).await?;
                return Box::pin(self.read_as_of(conn, &time)).await.map(|()| reply);
            }
            SessionCommand::SetSnapshot(id) => self.import_snapshot(&id).map(|()| "SET")?,
            SessionCommand::SetCharacteristics(modes) => {
                self.ensure_transaction()?;
                if let Some((_, name)) = modes.isolation {
                    self.settings.set("default_transaction_isolation", name, SetScope::Session)?;
                }
                if let Some(read_only) = modes.read_only {
                    let value = if read_only { "on" } else { "off" };
                    self.settings.set("default_transaction_read_only", value, SetScope::Session)?;
                }
                if let Some(deferrable) = modes.deferrable {
                    let value = if deferrable { "on" } else { "off" };
                    self.settings.set("default_transaction_deferrable", value, SetScope::Session)?;
                }
                "SET"
            }
            SessionCommand::Set { name, value, scope } => {
                self.set(&name, value, scope)?;
                "SET"
            }
            SessionCommand::SetRole { name, scope } => {
                self.warn_local_outside(scope);
                self.ensure_transaction()?;
                set_role(&self.visible_catalog(), &self.settings, name.as_deref(), scope)?;
                "SET"
            }
            SessionCommand::SetAuthorization { name, scope } => {
                self.warn_local_outside(scope);
                self.ensure_transaction()?;
                self.authorize(name.as_deref(), scope)?;
                "SET"
            }
            SessionCommand::SetConstraints { names, deferred } => {
                self.warn_outside("SET CONSTRAINTS");
                self.set_constraints(conn, &names, deferred).await?;
                "SET CONSTRAINTS"
            }
            SessionCommand::Reset(name) => {
                self.set(&name, None, SetScope::Session)?;
                "RESET"
            }
            SessionCommand::ResetAll => {
                self.ensure_transaction()?;
                self.settings.reset_all();
                "RESET"
            }
            SessionCommand::Show(name) => return self.show(&name),
            SessionCommand::ShowAll => return self.show_all(),
            SessionCommand::Discard(what) => {
                let tag = self.discard(what, step)?;
                if matches!(what, Discard::All | Discard::Temp) {
                    Box::pin(self.discard_temporary()).await?;
                }
                if what == Discard::All {
                    self.info.advisory.lock().await.unlock_all();
                }
                tag
            }
            SessionCommand::Prepare { name, types, statement } => {
                self.prepare_named(conn, name, &types, *statement, step).await?;
                "PREPARE"
            }
            SessionCommand::Execute { name, arguments } => {
                return self.execute_named(conn, &name, &arguments, step).await.map(Reply::Executed);
            }
            SessionCommand::Deallocate(None) => {
                self.statements.clear();
                "DEALLOCATE ALL"
            }
            SessionCommand::Deallocate(Some(name)) => {
                self.find_prepared(&name)?;
                self.statements.remove(&name);
                "DEALLOCATE"
            }
            SessionCommand::Declare { name, scroll, hold, binary, query, values } => {
                let cursor = Cursor { name, scroll, hold, binary };
                self.declare(conn, cursor, *query, values, step).await?;
                "DECLARE CURSOR"
            }
            SessionCommand::Fetch { name, direction, moves } => {
                return self.fetch_or_move(conn, name, direction, moves).await;
            }
            SessionCommand::Close(None) => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
            SessionCommand::Close(Some(name)) => {
                self.portals.remove(&name).ok_or_else(|| no_cursor(&name))?;
                "CLOSE CURSOR"
            }
        };
        Ok(Reply::Tag(tag.to_owned()))
    }

    /// For AND CHAIN, returns the current transaction's modes, which the next transaction inherits.
    fn chained_modes(
        &self,
        chain: bool,
        what: &str,
    ) -> Result<Option<quiver_parser::session_command::TransactionModes>> {
        if !chain {
            return Ok(None);
        }
        self.require_block(what)?;
        Ok(Some(quiver_parser::session_command::TransactionModes {
            isolation: Some(self.settings.with("transaction_isolation", isolation_named)?),
            read_only: Some(self.settings.is_on("transaction_read_only")),
            deferrable: self.settings.with("transaction_deferrable", quiver_types::decode::bool_word),
        }))
    }

    fn begin_chained(
        &mut self,
        modes: Option<quiver_parser::session_command::TransactionModes>,
    ) -> Result<()> {
        modes.map_or(Ok(()), |modes| self.begin(modes))
    }

    /// Warns that SET LOCAL has no effect outside a transaction block.
    fn warn_local_outside(&mut self, scope: SetScope) {
        if scope == SetScope::Local {
            self.warn_outside("SET LOCAL");
        }
    }

    fn warn_outside(&mut self, what: &str) {
        if self.transaction.block == Block::None {
            self.notices.push(quiver_wire::notice::Notice::warning(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                format!("{what} can only be used in transaction blocks"),
            ));
        }
    }

    fn authorize(&self, name: Option<&str>, scope: SetScope) -> Result<()> {
        set_authorization(&self.visible_catalog(), &self.info, &self.settings, name, scope)
    }

    fn set(&mut self, name: &str, value: Option<String>, scope: SetScope) -> Result<()> {
        self.warn_local_outside(scope);
        self.ensure_transaction()?;
        let mut modes = quiver_parser::session_command::TransactionModes::default();
        match (name.to_ascii_lowercase().as_str(), value) {
            (mode @ ("transaction_isolation" | "transaction_read_only"), value) => {
                let value = match value {
                    Some(value) => self.settings.checked(mode, &value)?,
                    None => self.settings.show(&format!("default_{mode}"))?,
                };
                match mode {
                    "transaction_isolation" => modes.isolation = Some(isolation_named(&value)?),
                    _ => modes.read_only = Some(value == "on"),
                }
                self.set_modes(modes)
            }
            ("role", Some(value)) => set_role(&self.visible_catalog(), &self.settings, Some(&value), scope),
            ("session_authorization", value) => self.authorize(value.as_deref(), scope),
            ("seed", Some(value)) => self.info.random.set_seed(&value),
            (_, Some(value)) => {
                // A value can name an object of the catalog.
                self.settings.see_catalog(&self.visible_catalog(), self.info.database_id);
                self.settings.set(name, &value, scope).map(drop)
            }
            (_, None) => self.settings.reset(name, scope),
        }
    }

    fn show(&mut self, name: &str) -> Result<Reply> {
        self.ensure_transaction()?;
        let value = match name.eq_ignore_ascii_case("quiver.session_token") {
            true => self.token(),
            false => self.settings.show(name)?,
        };
        let schema = show_schema(name);
        let batch = RecordBatch::try_new(schema.clone(), vec![Arc::new(StringArray::from(vec![value]))])?;
        Ok(Reply::Rows(schema, vec![batch], Tag::Fixed("SHOW".to_owned())))
    }

    fn show_all(&mut self) -> Result<Reply> {
        self.ensure_transaction()?;
        let all = self.settings.all();
        let column = |pick: fn(&(String, String, String)) -> &str| {
            Arc::new(StringArray::from_iter_values(all.iter().map(pick)))
        };
        let schema = show_all_schema();
        let columns = vec![column(|row| &row.0) as _, column(|row| &row.1) as _, column(|row| &row.2) as _];
        let batch = RecordBatch::try_new(schema.clone(), columns)?;
        Ok(Reply::Rows(schema, vec![batch], Tag::Fixed("SHOW".to_owned())))
    }

    fn discard(&mut self, what: Discard, step: &Step) -> Result<&'static str> {
        match what {
            Discard::All => {
                if self.transaction.block == Block::Explicit || !step.alone {
                    return Err(Error::new(
                        SqlState::ACTIVE_SQL_TRANSACTION,
                        "DISCARD ALL cannot run inside a transaction block",
                    ));
                }
                self.portals.clear();
                self.statements.clear();
                self.authorize(None, SetScope::Session)?;
                self.settings.reset_all();
                self.info.forget_sequences();
                self.shared.backends.channels.unlisten(&self.info.mailbox, None);
                Ok("DISCARD ALL")
            }
            Discard::Sequences => {
                self.info.forget_sequences();
                Ok("DISCARD SEQUENCES")
            }
            Discard::Plans => Ok("DISCARD PLANS"),
            Discard::Temp => Ok("DISCARD TEMP"),
        }
    }

    async fn declare(
        &mut self,
        conn: &mut Connection,
        cursor: Cursor,
        query: Parsed,
        values: Vec<(SqlType, ParamValue)>,
        step: &Step,
    ) -> Result<()> {
        if !cursor.hold && step.alone {
            self.require_block("DECLARE CURSOR")?;
        }
        if self.portals.contains_key(&cursor.name) {
            return Err(already_open(&cursor.name));
        }
        if query.writes_in_with() {
            let message = "DECLARE CURSOR must not contain data-modifying statements in WITH";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        self.ensure_transaction()?;
        let (Executed { outcome, watch }, locked) =
            Box::pin(self.start_cursor(conn, query, values, step)).await?;
        let Outcome::Rows { schema, rows, .. } = outcome else {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "a cursor needs a query that returns rows"));
        };
        let mut source = RowSource::new(schema, rows, watch);
        source.locked = locked;
        let keep = match cursor.scroll {
            Some(true) => Keep::All,
            None => Keep::Window,
            Some(false) => Keep::Nothing,
        };
        let read = self.cursor_batches(Vec::new(), self.memory().empty());
        let rows = ScrollRows::new(source, keep, read);
        let portal = Portal {
            columns: Some(rows.schema()),
            state: PortalState::Scroll(rows),
            formats: if cursor.binary { vec![1] } else { Vec::new() },
            depth: self.transaction.depth(),
            hold: cursor.hold,
            created_us: quiver_backends::now_us(),
            query: step.query.clone(),
            statement: String::new(),
            run: None,
            memory: None,
            bind: None,
        };
        self.portals.insert(cursor.name, Box::new(portal));
        Ok(())
    }

    async fn fetch_or_move(
        &mut self,
        conn: &mut Connection,
        name: String,
        direction: Direction,
        moves: bool,
    ) -> Result<Reply> {
        let portal = self.portals.get(&name).ok_or_else(|| no_cursor(&name))?;
        if let (Direction::Forward(count @ 1..), PortalState::Scroll(_)) = (direction, &portal.state) {
            return Ok(Reply::Stream { name, count, moves });
        }
        let (schema, batches) = self.fetch(conn, &name, direction).await?;
        if moves {
            let rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
            return Ok(Reply::Tag(format!("MOVE {rows}")));
        }
        Ok(Reply::Rows(schema, batches, Tag::Counted("FETCH")))
    }

    /// The result columns of a session command, for Describe.
    pub(super) fn command_columns(&self, command: &SessionCommand) -> Option<SchemaRef> {
        match command {
            SessionCommand::Show(name) => Some(show_schema(name)),
            SessionCommand::ShowAll => Some(show_all_schema()),
            SessionCommand::Fetch { name, moves: false, .. } => {
                self.portals.get(name).and_then(|portal| portal.columns.clone())
            }
            SessionCommand::Execute { name, .. } => self
                .statements
                .prepared
                .lock()
                .get(name)
                .and_then(|prepared| prepared.analyzed.columns.clone()),
            _ => None,
        }
    }
}

/// A cursor as DECLARE describes it.
struct Cursor {
    name: String,
    scroll: Option<bool>,
    hold: bool,
    binary: bool,
}

fn show_schema(name: &str) -> SchemaRef {
    let name = quiver_settings::definition(name).map_or(name, |definition| definition.name);
    Arc::new(Schema::new(vec![Field::new(name, DataType::Utf8, true)]))
}

fn show_all_schema() -> SchemaRef {
    let fields = ["name", "setting", "description"].map(|name| Field::new(name, DataType::Utf8, true));
    Arc::new(Schema::new(fields.to_vec()))
}

fn no_cursor(name: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
