//! The path shared by the simple and extended protocols: analyses a statement, executes it and sends its result.

use super::guard::{Watch, guarded};
use super::rows::{RowFormat, RowSource};
use super::transaction::{Block, aborted};
use super::{Session, in_query};
use crate::outcome::{CopyChunk, Outcome, Tag};
use crate::plan_cache::Usage;
use crate::statement;
use crate::statement::Analyzed;
use arrow::datatypes::SchemaRef;
use futures::StreamExt;
use futures::stream::BoxStream;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::CursorRows;
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{MaintenanceCommand, Parsed, Statement, first_parameter, located, placed};
use quiver_pg_catalog::{CatalogContext, CatalogNames};
use quiver_wire::backend;
use quiver_wire::backend::CopyFormat;
use quiver_wire::connection::Connection;
use std::pin::pin;
use std::sync::Arc;

/// A statement's position in its query string.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// Whether the implicit transaction ends with this statement.
    pub last: bool,
    /// Whether it is the only statement, and so may be one that cannot run inside a transaction block.
    pub alone: bool,
    /// The whole string.
    pub query: Arc<str>,
}

impl Session {
    /// Runs one statement of a query string and sends its result.
    pub(super) async fn run_parsed(
        &mut self,
        conn: &mut Connection,
        parsed: Arc<Parsed>,
        step: Step,
    ) -> Result<()> {
        match &parsed.statement {
            Statement::Empty => {
                backend::bare(&mut conn.output.buffer, b'I');
                Ok(())
            }
            Statement::Session(command) => {
                self.measure(&parsed);
                let command = (**command).clone();
                // Error positions in PREPARE and DECLARE are relative to the inner statement.
                let inner = match &command {
                    SessionCommand::Prepare { statement, .. } => statement.offset,
                    SessionCommand::Declare { query, .. } => query.offset,
                    _ => parsed.offset,
                };
                let ran = self.run_command(conn, command, &[], true, step).await;
                ran.map_err(|error| in_query(error, &parsed.sql, inner.saturating_sub(parsed.offset)))
            }
            _ => {
                self.ensure_transaction()?;
                let analyzed = self.analyze_given(conn, parsed, &[]).await?;
                if step.alone {
                    self.remember(&step.query, &Usage::Statement(Vec::new()), &analyzed);
                }
                self.run_analyzed(conn, &analyzed.not_yet_described(), &step).await
            }
        }
    }

    /// Runs one analysed statement of a query string and sends its result.
    pub(super) async fn run_analyzed(
        &mut self,
        conn: &mut Connection,
        analyzed: &Analyzed,
        step: &Step,
    ) -> Result<()> {
        if let Some(error) = not_given(analyzed, 0) {
            return Err(error);
        }
        let outcome = self.execute(conn, analyzed, &[], step, None).await?;
        self.deliver(conn, outcome, &[], true, step.last).await
    }

    /// Resolves a statement in the session's transaction.
    pub(super) async fn analyze(
        &mut self,
        conn: &mut Connection,
        parsed: Arc<Parsed>,
        declared: &[Option<SqlType>],
    ) -> Result<Analyzed> {
        let watch = self.watch();
        let info = self.info.clone();
        let mut ctx = self.context(&watch, true)?;
        let statement = parsed.clone();
        let analyze = async {
            ctx.begin_statement().await?;
            let analyzed = statement::analyze(&mut ctx, parsed, declared).await;
            analyzed.map_err(|error| placed(located(error, &statement), &statement.sql))
        };
        guarded(&mut conn.input, &info, &watch, Box::pin(analyze)).await
    }

    /// Resolves a statement that is given parameters of these types and no others: 42P02 for a parameter that is not given.
    pub(super) async fn analyze_given(
        &mut self,
        conn: &mut Connection,
        parsed: Arc<Parsed>,
        given: &[Option<SqlType>],
    ) -> Result<Analyzed> {
        let analyzed =
            self.analyze(conn, parsed.clone(), given).await.map_err(|error| match error.state() {
                SqlState::INDETERMINATE_DATATYPE => no_parameter(&parsed.sql, given.len()).unwrap_or(error),
                _ => error,
            })?;
        match not_given(&analyzed, given.len()) {
            Some(error) => Err(error),
            None => Ok(analyzed),
        }
    }

    /// Builds the context that a statement runs in. The transaction must be open.
    pub(super) fn context(&mut self, watch: &Watch, in_block: bool) -> Result<StatementContext<'_>> {
        self.list_cursors();
        let lock_timeout = self.settings.timeout("lock_timeout");
        let reads = self.follower.is_some().then(|| self.reads());
        let Session { shared, info, settings, transaction, notices, quotas, calls, .. } = self;
        if let Some(txn) = &mut transaction.txn {
            txn.set_lock_timeout(lock_timeout);
            if let Some(reads) = reads {
                txn.set_reads(reads);
            }
        }
        Ok(StatementContext {
            cluster: &shared.cluster,
            engine: &quotas.resources.engine,
            memory: &quotas.resources.memory,
            txn: transaction.txn.as_deref_mut().ok_or_else(aborted)?,
            settings,
            session: info,
            cancel: watch.flag.clone(),
            in_block,
            extensions: Arc::default(),
            modifying_cte: None,
            explained: None,
            cursor: None,
            pending: &mut transaction.pending,
            notices,
            calls,
            variables: None,
        })
    }

    /// Runs an analysed statement in the session's transaction. On a follower, merges may invalidate its snapshot before it
    /// starts reading; it then reads the newest one. With a `cursor`, a locking query locks each row only when it is read.
    pub(super) async fn execute(
        &mut self,
        conn: &mut Connection,
        analyzed: &Analyzed,
        params: &[ParamValue],
        step: &Step,
        cursor: Option<&Arc<CursorRows>>,
    ) -> Result<Executed> {
        let executed = self.execute_once(conn, analyzed, params, step, cursor).await;
        match executed {
            Err(error) if self.is_overtaken(&error) => {
                self.reads_newest = true;
                let executed = Box::pin(self.execute_once(conn, analyzed, params, step, cursor)).await;
                self.reads_newest = false;
                executed
            }
            executed => executed,
        }
    }

    async fn execute_once(
        &mut self,
        conn: &mut Connection,
        analyzed: &Analyzed,
        params: &[ParamValue],
        step: &Step,
        cursor: Option<&Arc<CursorRows>>,
    ) -> Result<Executed> {
        let watch = self.watch();
        // Unlike in PostgreSQL, VACUUM may be one of several statements of a string.
        if self.transaction.block == Block::Explicit
            && matches!(&analyzed.parsed.statement, Statement::Maintenance(MaintenanceCommand::Vacuum { .. }))
        {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "VACUUM cannot run inside a transaction block",
            ));
        }
        let in_block = !step.alone || self.transaction.block == Block::Explicit;
        // A transaction that begins with LOCK sees all that was committed until it had its locks.
        self.transaction.queried |=
            !matches!(analyzed.parsed.statement, Statement::Lock(_) | Statement::Channel(_));
        self.measure(&analyzed.parsed);
        self.calls.cursors.lock().open.clear();
        if !in_block && super::procedures::may_commit(&analyzed.parsed.statement) {
            let outcome = Box::pin(self.run_procedure(conn, analyzed, params, &watch)).await;
            self.adopt_cursors(outcome.is_ok());
            return outcome.map(|outcome| Executed { outcome, watch });
        }
        let info = self.info.clone();
        let extensions = analyzed.parsed.extensions.clone();
        let mut ctx =
            StatementContext { cursor: cursor.cloned(), extensions, ..self.context(&watch, in_block)? };
        let outcome = {
            let execute = pin!(async {
                ctx.begin_statement().await?;
                match statement::execute_kept(&ctx, analyzed, params)? {
                    Some(outcome) => Ok(outcome),
                    // Boxed, so that statements with a plan do not pay for the size of this future.
                    None => {
                        let outcome = Box::pin(statement::execute(&mut ctx, analyzed, params)).await;
                        outcome.map_err(|error| statement::without_hidden_values(&ctx, error))
                    }
                }
            });
            guarded(&mut conn.input, &info, &watch, execute).await
        };
        self.adopt_cursors(outcome.is_ok());
        let outcome =
            outcome.map_err(|error| placed(located(error, &analyzed.parsed), &analyzed.parsed.sql))?;
        if !self.transaction.queried
            && let Some(txn) = &mut self.transaction.txn
        {
            txn.postpone_snapshot();
        }
        Ok(Executed { outcome, watch })
    }

    /// Sends a whole outcome. With `describe`, a RowDescription precedes the rows, as in the simple protocol.
    pub(super) async fn deliver(
        &mut self,
        conn: &mut Connection,
        executed: Executed,
        formats: &[i16],
        describe: bool,
        last: bool,
    ) -> Result<()> {
        let Executed { outcome, watch } = executed;
        let tag = match outcome {
            Outcome::Done(tag) => {
                // The statement's measured time includes the index builds, as in PostgreSQL.
                if last && self.transaction.is_implicit_ddl() {
                    self.transaction.commit_deadline = watch.deadline;
                    Box::pin(self.commit(conn)).await?;
                }
                tag
            }
            Outcome::Rows { schema, rows, tag } => {
                let mut source = RowSource::new(schema, rows, watch);
                let format = self.row_format(&source.schema, formats)?;
                if describe {
                    self.tell(conn);
                    self.described.write(&mut conn.output.buffer, &source.schema, formats)?;
                }
                let (sent, _) = self.send_rows(conn, &mut source, &format, u64::MAX).await?;
                tag_of(&tag, sent)
            }
            Outcome::CopyIn(sink) => self.copy_in(conn, sink, &watch).await?,
            Outcome::CopyOut { format, stream } => self.copy_out(conn, format, stream, &watch).await?,
        };
        self.complete(conn, &tag, last).await
    }

    /// Returns the wire format for rows with this schema. `formats` holds no format (all text), one for all columns, or one per
    /// column.
    pub(super) fn row_format(&mut self, schema: &SchemaRef, formats: &[i16]) -> Result<RowFormat> {
        let shape = self.described.shape(schema, formats)?;
        let mut style = self.settings.output_style();
        if shape.shows_names {
            style.names = Some(self.names()?);
        }
        Ok(RowFormat::new(shape, style))
    }

    /// The names that the OID alias types look up, from the transaction's catalog. Outside a transaction (for a held cursor), the
    /// newest catalog is used.
    pub(super) fn names(&self) -> Result<Arc<CatalogNames>> {
        let cluster = self.shared.cluster.clone();
        let (catalog, database) = match self.transaction.txn.as_deref() {
            Some(txn) => (txn.catalog(), txn.database()),
            None => (cluster.catalog(), cluster.database(&self.info.database)?),
        };
        let (settings, session) = (self.settings.clone(), self.info.clone());
        let resolver = quiver_analyzer::bind::resolver(&self.quotas.resources.engine);
        let system = Arc::new(CatalogContext {
            cluster: Some(cluster),
            catalog,
            database,
            settings,
            session,
            resolver,
        });
        Ok(Arc::new(CatalogNames { system, is_used: Arc::default() }))
    }

    /// Sends up to `limit` rows. Returns their number and whether the limit was reached.
    pub(super) async fn send_rows(
        &mut self,
        conn: &mut Connection,
        source: &mut RowSource,
        format: &RowFormat,
        limit: u64,
    ) -> Result<(u64, bool)> {
        let mut sent = 0;
        while sent < limit {
            let wanted = super::portal::at_most(limit - sent);
            match source.next_guarded(&mut conn.input, &self.info, wanted).await? {
                Some(batch) => {
                    format.send(conn, &batch).await?;
                    sent += batch.num_rows() as u64;
                }
                None => return Ok((sent, false)),
            }
        }
        Ok((sent, true))
    }

    async fn copy_out(
        &mut self,
        conn: &mut Connection,
        format: CopyFormat,
        mut stream: BoxStream<'static, Result<CopyChunk>>,
        watch: &Watch,
    ) -> Result<String> {
        self.tell(conn);
        backend::copy_response(&mut conn.output.buffer, b'H', format);
        let mut rows = 0;
        loop {
            let next = async { stream.next().await.transpose() };
            let Some(chunk) = guarded(&mut conn.input, &self.info, watch, next).await? else { break };
            for message in &chunk.messages {
                backend::copy_data(&mut conn.output.buffer, message);
                conn.output.flush_if_full().await?;
            }
            rows += chunk.rows;
        }
        backend::bare(&mut conn.output.buffer, b'c');
        Ok(format!("COPY {rows}"))
    }

    /// Checks that a statement may run. A failed transaction block accepts only statements that leave the failed state.
    pub(super) fn check_not_failed(&self, statement: &Statement) -> Result<()> {
        let leaves = matches!(statement, Statement::Session(command) if command.leaves_failed_block());
        if self.transaction.failed && !leaves { Err(aborted()) } else { Ok(()) }
    }
}

/// 42P02 for a statement with more parameters than it is given.
fn not_given(analyzed: &Analyzed, given: usize) -> Option<Error> {
    if analyzed.params.len() > given { no_parameter(&analyzed.parsed.sql, given) } else { None }
}

/// 42P02 if a statement's text has more parameters than it is given; the parameters need not have types.
fn no_parameter(sql: &str, given: usize) -> Option<Error> {
    let message = format!("there is no parameter {}", first_parameter(sql, given)?);
    Some(placed(Error::new(SqlState::UNDEFINED_PARAMETER, message), sql))
}

/// A statement's outcome and the means to cancel it.
pub(super) struct Executed {
    /// The result.
    pub outcome: Outcome,
    /// Stays in effect while the rows are read.
    pub watch: Watch,
}

/// Formats the command tag for this row count.
pub(super) fn tag_of(tag: &Tag, rows: u64) -> String {
    match tag {
        // Every query ends here, and `format!` takes six times as long.
        Tag::Counted(word) => String::with_capacity(16) + word + " " + itoa::Buffer::new().format(rows),
        Tag::Fixed(tag) => tag.clone(),
    }
}
