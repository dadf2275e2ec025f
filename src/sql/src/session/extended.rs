//! The extended protocol: Parse, Bind, Describe, Execute, Close.

use super::finished::RequestKind;
use super::portal::{Portal, PortalState, no_portal};
use super::recall::{SharedStatement, in_recalled};
use super::rows::{RowSource, spread_formats};
use super::run::{Executed, Step, tag_of};
use super::transaction::{Block, aborted};
use super::{Session, in_query};
use crate::outcome::Outcome;
use crate::plan_cache::Usage;
use crate::session::prepared::Prepared;
use crate::statement;
use crate::statement::Analyzed;
use arrow::datatypes::SchemaRef;
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::cast_scalar;
use quiver_analyzer::context::ParamValue;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_cluster::Parcel;
use quiver_exec::CursorRows;
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Parsed, Statement};
use quiver_types::decode::{InputStyle, utf8, value_from_binary, value_from_text};
use quiver_types::encode::OutputStyle;
use quiver_types::{CastContext, CastStyle, Clock, oids};
use quiver_wire::backend;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{Bind, Target, violation};
use quiver_wire::recode;
use std::sync::Arc;

impl Session {
    /// Handles a client's Parse message. A statement that another node prepared was already checked there, under the settings of
    /// that time.
    pub(super) async fn parse_of_client(
        &mut self,
        conn: &mut Connection,
        name: String,
        query: String,
        types: &[u32],
    ) -> Result<()> {
        if query.as_bytes().contains(&b'\\') {
            let _reading = self.reserve_text(&query)?;
            quiver_parser::string_literals::check_backslash_quote(&query, &self.settings)?;
        }
        self.parse(conn, name, query, types).await
    }

    /// P.
    pub(super) async fn parse(
        &mut self,
        conn: &mut Connection,
        name: String,
        query: String,
        types: &[u32],
    ) -> Result<()> {
        self.info.begin_statement();
        self.info.set_query(&query);
        if name.is_empty() {
            self.statements.remove("");
        } else if self.statements.has(&name) {
            return Err(already_prepared(&name));
        }
        if self.follower.is_some() {
            Box::pin(self.await_quotas(conn, &query)).await?;
        }
        let usage = Usage::Statement(types.iter().map(|oid| u64::from(*oid)).collect());
        if let Some(analyzed) = self.recall(conn, &query, &usage).await? {
            return self.keep_parsed(conn, name, query, analyzed, None);
        }
        let _reading = self.reserve_text(&query)?;
        let mut statements = quiver_parser::parse(&query)?;
        let parsed = match (statements.pop(), statements.is_empty()) {
            (Some(parsed), true) => Arc::new(parsed),
            (Some(_), false) => {
                let message = "cannot insert multiple commands into a prepared statement";
                return Err(Error::new(SqlState::SYNTAX_ERROR, message));
            }
            (None, _) => Arc::new(Parsed::new(Statement::Empty, "", 0, (1, 1))),
        };
        self.check_not_failed(&parsed.statement)?;
        // A named statement is meant to run again, and keeps the values that its literals had when it was prepared.
        if name.is_empty()
            && types.is_empty()
            && let Some(shared) = self.share(conn, &query, false).await?
        {
            let analyzed = Analyzed::without_plan(parsed, shared.analyzed.columns.clone());
            return self.keep_parsed(conn, name, query, analyzed, Some(Arc::new(shared)));
        }
        if types.iter().any(|oid| *oid != 0 && oids::type_of_oid(*oid).is_none()) {
            self.read_catalog(conn).await?;
        }
        let declared = types.iter().map(|oid| self.declared_type(*oid)).collect::<Result<Vec<_>>>()?;
        let offset = parsed.offset;
        let prepared = self.prepare(conn, parsed, &declared, query.clone(), false).await;
        let prepared = prepared.map_err(|error| in_query(error, &query, offset))?;
        self.remember(&query, &usage, &prepared.analyzed);
        self.statements.put(name, prepared);
        backend::bare(&mut conn.output.buffer, b'1');
        Ok(())
    }

    /// Completes a Parse message whose analysis was found in the cache.
    fn keep_parsed(
        &mut self,
        conn: &mut Connection,
        name: String,
        query: String,
        analyzed: Analyzed,
        shared: Option<Arc<SharedStatement>>,
    ) -> Result<()> {
        let (_memory, prepared_us) = (Arc::new(self.reserve_prepared(&query)?), quiver_backends::now_us());
        self.statements.put(
            name,
            Prepared {
                analyzed,
                shared,
                query: query.into(),
                from_sql: false,
                domains: Vec::new(),
                prepared_us,
                _memory,
            },
        );
        backend::bare(&mut conn.output.buffer, b'1');
        Ok(())
    }

    /// Analyses a statement to store it as a prepared statement.
    pub(super) async fn prepare(
        &mut self,
        conn: &mut Connection,
        parsed: Arc<Parsed>,
        declared: &[Option<SqlType>],
        query: String,
        from_sql: bool,
    ) -> Result<Prepared> {
        let memory = self.reserve_prepared(&parsed.sql)?;
        let analyzed = match &parsed.statement {
            Statement::Empty => Analyzed::without_plan(parsed.clone(), None),
            Statement::Session(command) => {
                let columns = self.command_columns(command);
                let params = match command.as_ref() {
                    SessionCommand::Declare { query, .. } => {
                        self.ensure_transaction()?;
                        Box::pin(self.cursor_params(conn, query, declared)).await?
                    }
                    _ => Vec::new(),
                };
                let mut analyzed = Analyzed::without_plan(parsed.clone(), columns);
                analyzed.params = params;
                analyzed
            }
            _ => {
                self.ensure_transaction()?;
                match from_sql {
                    true => Box::pin(self.analyze_for_prepare(conn, parsed.clone(), declared)).await?,
                    false => self.analyze(conn, parsed.clone(), declared).await?,
                }
            }
        };
        let prepared_us = quiver_backends::now_us();
        Ok(Prepared {
            analyzed,
            shared: None,
            query: query.into(),
            from_sql,
            domains: Vec::new(),
            prepared_us,
            _memory: Arc::new(memory),
        })
    }

    /// Whether [`Self::make_bindable`] has anything to do for a statement.
    pub(super) fn waits_to_bind(&self, name: &str) -> bool {
        self.statements.is_announced(name) || self.follower.is_some() && self.statements.takes_names(name)
    }

    /// Prepares a statement that only another node has, and reads the catalog in which parameters such as a regclass are looked up.
    pub(super) async fn make_bindable(&mut self, conn: &mut Connection, name: &str) -> Result<()> {
        self.prepare_announced(conn, name).await?;
        if self.statements.takes_names(name) { self.read_catalog(conn).await } else { Ok(()) }
    }

    /// B.
    pub(super) fn bind(&mut self, conn: &mut Connection, bind: Bind) -> Result<()> {
        let prepared = self.find_prepared(&bind.statement)?;
        self.check_not_failed(&prepared.analyzed.parsed.statement)?;
        let types = &prepared.analyzed.params;
        if bind.values.len() != types.len() {
            return Err(violation(format!(
                "bind message supplies {} parameters, but prepared statement \"{}\" requires {}",
                bind.values.len(),
                bind.statement,
                types.len()
            )));
        }
        let formats = spread_formats(&bind.formats, types.len(), "parameter formats but", "parameters")?;
        let memory = self.reserve_parameters(&bind.values)?;
        let style = self.settings.input_style(self.info.transaction_start_us());
        let decode = |((value, format), ty): ((&Option<bytes::Bytes>, i16), &SqlType)| match (value, format) {
            (None, _) => ScalarValue::try_from(&ty.arrow_type()).map_err(quiver_types::from_datafusion),
            (Some(bytes), 0) if oids::shows_name(ty) => self.named_value(ty, utf8(bytes)?, &style),
            (Some(bytes), 0) => value_from_text(ty, utf8(bytes)?, &style),
            (Some(bytes), _) => match conn.output.encoding {
                None => value_from_binary(ty, bytes),
                Some(encoding) => value_from_binary(ty, &recode::from_client(encoding, ty, bytes)?),
            },
        };
        let mut params: Vec<ParamValue> = Vec::with_capacity(types.len());
        let mut widened = None;
        for (at, (value, ty)) in bind.values.iter().zip(formats).zip(types).enumerate() {
            let widen = |wider| widened.get_or_insert_with(|| types.clone())[at] = wider;
            params.push(super::prepare_statement::parameter_value(ty, |ty| decode((value, ty)), widen)?);
        }
        let prepared = match widened.map(|types| prepared.analyzed.with_parameter_types(types)) {
            Some(analyzed) => Arc::new(Prepared { analyzed, ..Prepared::clone(&prepared) }),
            None => prepared,
        };
        let columns = prepared.analyzed.columns.clone();
        if let Some(columns) = &columns {
            self.described.shape(columns, &bind.result_formats)?;
        }
        if bind.portal.is_empty() {
            self.portals.remove("");
        } else if self.portals.contains_key(&bind.portal) {
            return Err(already_open(&bind.portal));
        }
        let portal = Portal {
            columns,
            formats: bind.result_formats,
            depth: self.transaction.depth(),
            hold: false,
            // pg_cursors does not list the unnamed portal.
            created_us: if bind.portal.is_empty() { 0 } else { quiver_backends::now_us() },
            query: prepared.query.clone(),
            statement: bind.statement,
            run: None,
            memory,
            bind: conn.input.keeps_last.then(|| conn.input.last_message()),
            state: PortalState::Ready { prepared, params, parcel: None },
        };
        self.portals.insert(bind.portal, Box::new(portal));
        backend::bare(&mut conn.output.buffer, b'2');
        Ok(())
    }

    /// Parses a regclass or another OID alias type from a name or a number.
    pub(super) fn named_value(&self, ty: &SqlType, text: &str, input: &InputStyle) -> Result<ParamValue> {
        let style = CastStyle {
            input: *input,
            output: OutputStyle::default(),
            oids: Some(self.names()?),
            session: None,
        };
        let text = ScalarValue::Utf8(Some(text.to_owned()));
        cast_scalar(&text, &SqlType::Unknown, ty, CastContext::Explicit, &style)
    }

    /// D.
    pub(super) fn describe(&mut self, conn: &mut Connection, target: &Target) -> Result<()> {
        let (columns, formats) = match target {
            Target::Statement(name) => {
                let prepared = self.find_prepared(name)?;
                backend::parameter_description(&mut conn.output.buffer, &prepared.analyzed.params);
                (prepared.analyzed.columns.clone(), &[][..])
            }
            Target::Portal(name) => {
                let portal = self.portals.get(name).ok_or_else(|| no_portal(name))?;
                (portal.columns.clone(), portal.formats.as_slice())
            }
        };
        match columns {
            Some(schema) => self.described.write(&mut conn.output.buffer, &schema, formats),
            None => {
                backend::bare(&mut conn.output.buffer, b'n');
                Ok(())
            }
        }
    }

    /// E.
    pub(super) async fn execute_portal(
        &mut self,
        conn: &mut Connection,
        name: &str,
        rows_max: u32,
    ) -> Result<()> {
        self.info.begin_statement();
        self.forget_run();
        let mut portal = self.take_portal(name)?;
        // A portal that has sent rows must not begin again on the leader.
        self.executing = portal.bind.clone().filter(|_| matches!(portal.state, PortalState::Ready { .. }));
        self.info.set_query(&portal.query);
        let limit = if rows_max == 0 { u64::MAX } else { u64::from(rows_max) };
        let begun = self.since;
        let is_known = self.log_begun(RequestKind::Execute(&portal.statement, name), &portal.query);
        let done = self.run_portal(conn, &mut portal, limit).await;
        self.log_ended(RequestKind::Execute(&portal.statement, name), &portal.query, begun, is_known);
        if matches!(portal.state, PortalState::Done(_)) {
            portal.memory = None;
        }
        // After COMMIT and ROLLBACK the portals of the transaction are gone, this one too.
        if done.is_ok() && (self.transaction.block != Block::None || portal.is_held()) {
            self.portals.entry(name.to_owned()).or_insert(portal);
        }
        done
    }

    async fn run_portal(&mut self, conn: &mut Connection, portal: &mut Portal, limit: u64) -> Result<()> {
        match std::mem::replace(&mut portal.state, PortalState::Done(None)) {
            PortalState::Ready { prepared, params, parcel } => {
                self.begin_portal(conn, portal, &prepared, &params, parcel, limit).await
            }
            PortalState::Rows { source, tag } => {
                self.running = portal.run.take();
                if let Some(run) = &mut self.running {
                    run.go_on();
                }
                self.go_on(conn, portal, source, tag, limit).await
            }
            PortalState::Done(Some(word)) => {
                portal.state = PortalState::Done(Some(word));
                self.complete(conn, &format!("{word} 0"), false).await
            }
            state @ PortalState::Scroll(_) => {
                portal.state = state;
                Box::pin(self.execute_cursor(conn, portal, limit)).await
            }
            PortalState::Done(None) => {
                Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run anymore"))
            }
        }
    }

    /// Sends the next rows of a cursor that DECLARE or a routine has opened, which is a portal like any other to the client.
    async fn execute_cursor(&mut self, conn: &mut Connection, portal: &mut Portal, limit: u64) -> Result<()> {
        if self.transaction.failed {
            return Err(aborted());
        }
        let sent = self.stream_cursor(conn, portal, &[], false, limit, false).await?;
        if sent < limit {
            return self.complete(conn, &format!("SELECT {sent}"), false).await;
        }
        backend::bare(&mut conn.output.buffer, b's');
        Ok(())
    }

    async fn begin_portal(
        &mut self,
        conn: &mut Connection,
        portal: &mut Portal,
        prepared: &Prepared,
        params: &[ParamValue],
        parcel: Option<Arc<Parcel>>,
        limit: u64,
    ) -> Result<()> {
        let analyzed = &prepared.analyzed;
        self.check_not_failed(&analyzed.parsed.statement)?;
        if self.follower.is_some() {
            Box::pin(self.await_quotas(conn, &prepared.query)).await?;
        }
        if self.quotas.limits_rate() {
            Box::pin(self.count_statement(&prepared.query)).await?;
        }
        let alone = self.transaction.block != Block::Explicit;
        let step = Step { last: false, alone, query: portal.query.clone() };
        match &analyzed.parsed.statement {
            Statement::Empty => {
                backend::bare(&mut conn.output.buffer, b'I');
                Ok(())
            }
            Statement::Session(command) => {
                self.measure(&analyzed.parsed);
                let mut command = (**command).clone();
                if let SessionCommand::Declare { values, .. } = &mut command {
                    *values = analyzed.params.iter().cloned().zip(params.iter().cloned()).collect();
                }
                let formats = portal.formats.clone();
                Box::pin(self.run_command(conn, command, &formats, false, step)).await
            }
            _ => {
                self.ensure_transaction()?;
                let planned = prepared.shared.as_ref().map_or(analyzed, |shared| &shared.analyzed);
                let cursor = (limit < u64::MAX && planned.is_locking_query()).then(Arc::default);
                self.set_parcel(parcel);
                let executed = self.execute_prepared(conn, prepared, params, &step, cursor.as_ref()).await;
                self.set_parcel(None);
                match executed? {
                    Executed { outcome: Outcome::Rows { schema, rows, tag }, watch } => {
                        check_columns(&portal.columns, &schema)?;
                        let mut source = RowSource::new(schema, rows, watch);
                        source.locked = cursor;
                        self.go_on(conn, portal, source, tag, limit).await
                    }
                    executed => {
                        let formats = portal.formats.clone();
                        Box::pin(self.deliver(conn, executed, &formats, false, false)).await
                    }
                }
            }
        }
    }

    async fn execute_prepared(
        &mut self,
        conn: &mut Connection,
        Prepared { analyzed, shared, query, from_sql, .. }: &Prepared,
        params: &[ParamValue],
        step: &Step,
        cursor: Option<&Arc<CursorRows>>,
    ) -> Result<Executed> {
        if let Some(shared) = shared
            && let Some(executed) = self.execute_shared(conn, shared, query, step, cursor).await?
        {
            return Ok(executed);
        }
        let executed = self.execute(conn, analyzed, params, step, cursor).await;
        executed.map_err(|error| match *from_sql {
            true => in_query(error, query, analyzed.parsed.offset),
            false => in_recalled(error, query),
        })
    }

    fn set_parcel(&mut self, parcel: Option<Arc<Parcel>>) {
        if let Some(txn) = &mut self.transaction.txn {
            txn.set_parcel(parcel);
        }
    }

    async fn go_on(
        &mut self,
        conn: &mut Connection,
        portal: &mut Portal,
        mut source: RowSource,
        tag: crate::outcome::Tag,
        limit: u64,
    ) -> Result<()> {
        if self.transaction.failed {
            return Err(aborted());
        }
        source.watch.deadline = self.deadline();
        let format = self.row_format(&source.schema, &portal.formats)?;
        self.tell(conn);
        let fetch = self.begin_fetch(&source);
        let (sent, more) = self.send_rows(conn, &mut source, &format, limit).await?;
        drop(fetch);
        if more {
            portal.run = self.running.take();
            if let Some(run) = &mut portal.run {
                run.pause(sent);
            }
            portal.state = PortalState::Rows { source, tag };
            backend::bare(&mut conn.output.buffer, b's');
            return Ok(());
        }
        portal.state = PortalState::Done(match tag {
            crate::outcome::Tag::Counted(word) => Some(word),
            crate::outcome::Tag::Fixed(_) => None,
        });
        self.complete(conn, &tag_of(&tag, sent), false).await
    }

    /// Handles Close. Closing a statement or portal that does not exist is not an error.
    pub(super) fn close(&mut self, conn: &mut Connection, target: &Target) {
        match target {
            Target::Statement(name) => {
                self.statements.remove(name);
            }
            Target::Portal(name) => {
                self.portals.remove(name);
            }
        }
        backend::bare(&mut conn.output.buffer, b'3');
    }

    /// Resolves the type OID that a client declared for a parameter. Zero and `unknown` leave the type unspecified.
    fn declared_type(&self, oid: u32) -> Result<Option<SqlType>> {
        match oids::type_of_oid(oid).or_else(|| self.user_type(oid)) {
            Some(SqlType::Unknown) => Ok(None),
            Some(ty) => Ok(Some(ty)),
            None if oid == 0 => Ok(None),
            None => {
                Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist")))
            }
        }
    }

    fn user_type(&self, oid: u32) -> Option<SqlType> {
        quiver_pg_catalog::dependencies::type_of_routine(
            self.visible_catalog().databases.get(&self.info.database_id)?,
            oid,
        )
    }

    /// Looks up a prepared statement by name, or fails with 26000.
    pub(super) fn find_prepared(&self, name: &str) -> Result<Arc<Prepared>> {
        let mut prepared = self.statements.prepared.lock();
        if let Some(found) = prepared.get_mut(name) {
            let catalog = self.visible_catalog();
            let database = catalog.databases.get(&self.info.database_id);
            if let Some(analyzed) = database.and_then(|database| found.analyzed.renewed(database)) {
                *found = Arc::new(Prepared { analyzed, ..Prepared::clone(found) });
            }
        }
        prepared.get(name).cloned().ok_or_else(|| {
            let what = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                _ => format!("prepared statement \"{name}\" does not exist"),
            };
            Error::new(SqlState::INVALID_SQL_STATEMENT_NAME, what)
        })
    }
}

/// Checks that the result columns match those described to the client when it prepared the statement.
fn check_columns(told: &Option<SchemaRef>, found: &SchemaRef) -> Result<()> {
    let same = told.as_ref().is_none_or(|told| {
        Arc::ptr_eq(told, found)
            || told.fields().len() == found.fields().len()
                && told
                    .fields()
                    .iter()
                    .zip(found.fields())
                    .map(|(told, found)| (SqlType::of_field(told), SqlType::of_field(found)))
                    .all(|types| match types {
                        (Some(told), Some(found)) => {
                            statement::is_same_to_client(&told, &found)
                                || told.with_any_dimensions() == Some(found)
                        }
                        (told, found) => told == found,
                    })
    });
    if same {
        return Ok(());
    }
    Err(statement::changed_result())
}

/// The error for a duplicate prepared statement (42P05).
pub(super) fn already_prepared(name: &str) -> Error {
    Error::new(
        SqlState::DUPLICATE_PREPARED_STATEMENT,
        format!("prepared statement \"{name}\" already exists"),
    )
}

/// The error for a duplicate cursor (42P03).
pub(super) fn already_open(name: &str) -> Error {
    Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists"))
}
