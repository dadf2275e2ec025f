//! Reuses a session's analysed statements for the same text, or for a text that differs only in its constants.

use super::guard::guarded;
use super::run::{Executed, Step};
use super::{Session, in_query};
use crate::plan_cache::{Lifted, Rewritten, TEXT_BYTES_MAX, Usage, Written, bare_range};
use crate::statement::{Analyzed, OutdatedAnalysis, analyze_shared};
use quiver_analyzer::context::ParamValue;
use quiver_base::{Error, Result};
use quiver_exec::CursorRows;
use quiver_parser::Parsed;
use quiver_types::Clock;
use quiver_types::decode::value_from_text;
use quiver_types::oids::shows_name;
use quiver_wire::connection::Connection;
use std::sync::Arc;

/// A statement whose constants have become the values of parameters.
#[derive(Debug)]
pub(super) struct SharedStatement {
    pub(super) analyzed: Analyzed,
    values: Vec<ParamValue>,
    rewritten: Rewritten,
}

impl Session {
    /// Parses a query string into statements, using the session's cache.
    pub(super) fn parse_text(&self, text: &str) -> Result<Vec<Arc<Parsed>>> {
        if let Some(parsed) = self.statements.known.lock().parsed(text) {
            return Ok(parsed);
        }
        let parsed: Vec<_> = quiver_parser::parse(text)?.into_iter().map(Arc::new).collect();
        self.statements.known.lock().keep_parsed(text, &parsed);
        Ok(parsed)
    }

    /// Caches an analysed statement if it is cacheable and its text is short enough.
    pub(super) fn remember(&mut self, text: &str, usage: &Usage, analyzed: &Analyzed) {
        if text.len() <= TEXT_BYTES_MAX && self.settings.caches_plans() && analyzed.is_cacheable() {
            self.keep_analysis(text, usage, analyzed);
        }
    }

    fn keep_analysis(&self, text: &str, usage: &Usage, analyzed: &Analyzed) {
        let key = key_of(text, usage);
        // If the parser disagrees on where the statement ends, the key may have lost a part of it, and would match other statements.
        if key.0 == analyzed.parsed.sql {
            let allowance = self.quotas.resources.engine.plan_allowance();
            self.statements.known.lock().put(key, analyzed.clone(), allowance);
        }
    }

    /// Returns the cached analysis of a statement that is valid now, if there is one. In that case the statement has been started.
    pub(super) async fn recall(
        &mut self,
        conn: &mut Connection,
        text: &str,
        usage: &Usage,
    ) -> Result<Option<Analyzed>> {
        if text.len() > TEXT_BYTES_MAX
            || !self.settings.caches_plans()
            || self.statements.known.lock().is_empty()
        {
            return Ok(None);
        }
        let key = key_of(text, usage);
        let latest = self.statements.known.lock().latest(&key);
        let Some(latest) = latest else { return Ok(None) };
        self.ensure_transaction()?;
        let watch = self.watch();
        let (info, statements) = (self.info.clone(), self.statements.clone());
        let mut ctx = self.context(&watch, true)?;
        let current = async {
            ctx.begin_statement().await?;
            let is_current = |it: &Analyzed| it.is_current(&ctx) && !it.has_older_types();
            if is_current(&latest) {
                return Ok(Some(latest));
            }
            let is_outdated = |it: &Analyzed| it.is_outdated(&ctx) || it.has_older_types();
            let found = statements.known.lock().find(&key, is_current, is_outdated);
            Ok(found)
        };
        guarded(&mut conn.input, &info, &watch, Box::pin(current)).await
    }

    /// Runs a statement with its constants as parameters. `false`, and nothing has been sent, if it has to run as it is written.
    pub(super) async fn run_lifted(
        &mut self,
        conn: &mut Connection,
        query: &str,
        step: &Step,
    ) -> Result<bool> {
        let Some(shared) = self.share(conn, query, false).await? else { return Ok(false) };
        let Some(executed) = self.execute_shared(conn, &shared, query, step, None).await? else {
            return Ok(false);
        };
        Box::pin(self.deliver(conn, executed, &[], true, step.last)).await?;
        Ok(true)
    }

    /// The statement as one that shares its plan with those that differ in their constants. `None` if it has to run as it is written.
    /// `is_cursor` says that the text is the query of DECLARE.
    pub(super) async fn share(
        &mut self,
        conn: &mut Connection,
        query: &str,
        is_cursor: bool,
    ) -> Result<Option<SharedStatement>> {
        let written = self.settings.caches_plans().then(|| Written::read(query)).flatten();
        let Some(written) = written else { return Ok(None) };
        let written = if is_cursor { written.for_cursor() } else { written };
        let Some((lifted, analyzed)) = self.shared_statement(conn, &written).await? else { return Ok(None) };
        let style = self.settings.input_style(self.info.transaction_start_us());
        let values = analyzed.params.iter().zip(&lifted.constants);
        let values = values.map(|(ty, constant)| match shows_name(ty) {
            true => self.named_value(ty, &constant.text(), &style),
            false => value_from_text(ty, &constant.text(), &style),
        });
        // The written statement reports what is wrong with a constant, and where.
        Ok(values.collect::<Result<_>>().ok().map(|values| SharedStatement {
            analyzed: analyzed.auto_parameterized(),
            values,
            rewritten: lifted.rewritten,
        }))
    }

    /// `None` if the catalog has changed since the analysis, so that the constants of `query` may now get other types.
    pub(super) async fn execute_shared(
        &mut self,
        conn: &mut Connection,
        shared: &SharedStatement,
        query: &str,
        step: &Step,
        cursor: Option<&Arc<CursorRows>>,
    ) -> Result<Option<Executed>> {
        let SharedStatement { analyzed, values, rewritten } = shared;
        self.measure_text(&analyzed.parsed, query);
        match Box::pin(self.execute(conn, analyzed, values, step, cursor)).await {
            Ok(executed) => Ok(Some(executed)),
            Err(error) if OutdatedAnalysis::is_cause_of(&error) => Ok(None),
            Err(error) => {
                let error = in_recalled(error, &rewritten.text);
                let Some(position) = error.position() else { return Err(error) };
                Err(error.with_position(rewritten.position_in(query, position)))
            }
        }
    }

    /// The statement with parameters for the constants that vary, from the cache if it is there.
    async fn shared_statement<'a>(
        &mut self,
        conn: &mut Connection,
        written: &Written<'a>,
    ) -> Result<Option<(Lifted<'a>, Analyzed)>> {
        let is_forced = self.settings.is_on("quiver.force_parameterization");
        let lifted = self.statements.known.lock().shapes.lift(written, is_forced);
        let Some(lifted) = lifted else { return Ok(None) };
        if let Some(analyzed) = self.recall(conn, &lifted.rewritten.text, &usage_of(written, &lifted)).await?
        {
            return Ok(Some((lifted, analyzed)));
        }
        let Some(mut shape) = self.statements.known.lock().shapes.take(written) else { return Ok(None) };
        self.ensure_transaction()?;
        let (watch, info) = (self.watch(), self.info.clone());
        let mut ctx = self.context(&watch, true)?;
        let analyze = async {
            ctx.begin_statement().await?;
            analyze_shared(&mut ctx, written, &mut shape)
        };
        let shared = guarded(&mut conn.input, &info, &watch, Box::pin(analyze)).await?;
        self.statements.known.lock().shapes.put(written, shape);
        if let Some((lifted, analyzed)) = &shared {
            self.keep_analysis(&lifted.rewritten.text, &usage_of(written, lifted), analyzed);
        }
        Ok(shared)
    }
}

fn key_of(text: &str, usage: &Usage) -> (String, Usage) {
    (text[bare_range(text)].to_owned(), usage.clone())
}

fn usage_of(written: &Written<'_>, lifted: &Lifted<'_>) -> Usage {
    if written.is_cursor { Usage::SharedCursor(lifted.kinds()) } else { Usage::Statement(lifted.kinds()) }
}

/// Makes an error's position count from the start of a query string with one statement. The offset in a cached analysis does not
/// serve, because other comments may have preceded the statement then.
pub(super) fn in_recalled(error: Error, query: &str) -> Error {
    in_query(error, query, bare_range(query).start)
}
