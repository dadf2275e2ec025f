//! Statements that a session has analysed already: the same text again, or one that differs in constants alone.

use super::guard::{ends_session, guarded};
use super::run::Step;
use super::{Session, in_query};
use crate::plan_cache::{Lifted, TEXT_BYTES_MAX, lift, lift_tentatively};
use crate::statement::{Analyzed, OutdatedAnalysis};
use quiver_analyzer::context::ParamValue;
use quiver_base::{Result, SqlState, SqlType};
use quiver_parser::{Parsed, Statement};
use quiver_types::Clock;
use quiver_types::decode::value_from_text;
use quiver_types::oids::shows_name;
use quiver_wire::connection::Connection;
use std::sync::Arc;

impl Session {
    /// The statements of a query string.
    pub(super) fn parse_text(&self, text: &str) -> Result<Vec<Arc<Parsed>>> {
        if let Some(parsed) = self.statements.known.lock().parsed(text) {
            return Ok(parsed);
        }
        let parsed: Vec<_> = quiver_parser::parse(text)?.into_iter().map(Arc::new).collect();
        self.statements.known.lock().keep_parsed(text, &parsed);
        Ok(parsed)
    }

    /// Keeps a statement for the next time, if it will mean the same.
    pub(super) fn remember(&mut self, text: &str, types: &[u64], analyzed: &Analyzed) {
        if text.len() <= TEXT_BYTES_MAX && analyzed.is_cacheable() {
            self.statements.known.lock().put((text.to_owned(), types.to_vec()), analyzed.clone());
        }
    }

    /// A statement as it was analysed before, if it still means that. The statement has begun then.
    pub(super) async fn recall(
        &mut self,
        conn: &mut Connection,
        text: &str,
        types: &[u64],
    ) -> Result<Option<Analyzed>> {
        if text.len() > TEXT_BYTES_MAX
            || !self.settings.caches_plans()
            || self.statements.known.lock().is_empty()
        {
            return Ok(None);
        }
        let key = (text.to_owned(), types.to_vec());
        let known = self.statements.known.lock().find(&key);
        let Some(analyzed) = known else { return Ok(None) };
        self.ensure_transaction()?;
        let watch = self.watch();
        let info = self.info.clone();
        let mut ctx = self.context(&watch, true)?;
        let current = async {
            ctx.begin_statement().await?;
            Ok(analyzed.is_current(&ctx))
        };
        let current = guarded(&mut conn.input, &info, &watch, Box::pin(current)).await?;
        if !current {
            self.statements.known.lock().remove(&key);
            return Ok(None);
        }
        Ok(Some(analyzed))
    }
}

impl Session {
    /// Runs a statement with its constants as parameters. `false`, and nothing has been sent, if it has to go the usual way.
    pub(super) async fn run_lifted(
        &mut self,
        conn: &mut Connection,
        query: &str,
        step: &Step,
    ) -> Result<bool> {
        let mut next = self.settings.caches_plans().then(|| lift_tentatively(query)).flatten();
        let (lifted, analyzed) = loop {
            let Some(lifted) = next else { return Ok(false) };
            if let Some(analyzed) = self.shared_statement(conn, &lifted).await? {
                break (lifted, analyzed.auto_parameterized());
            }
            next = lifted.is_tentative.then(|| lift(query)).flatten();
        };
        let style = self.settings.input_style(self.info.transaction_start_us());
        let values = analyzed.params.iter().zip(&lifted.constants);
        let values = values.map(|(ty, constant)| match shows_name(ty) {
            true => self.named_value(ty, &constant.text(), &style),
            false => value_from_text(ty, &constant.text(), &style),
        });
        // The usual way says what is wrong with one, and where.
        let Ok(values) = values.collect::<Result<Vec<ParamValue>>>() else { return Ok(false) };
        self.measure_text(&analyzed.parsed, query);
        let outcome = match Box::pin(self.execute(conn, &analyzed, &values, step, None)).await {
            Ok(outcome) => outcome,
            // The catalog has changed while the statement waited for a lock, and its constants may now get other types.
            Err(error) if OutdatedAnalysis::is_cause_of(&error) => return Ok(false),
            Err(error) => {
                let error = in_query(error, &lifted.text, analyzed.parsed.offset);
                let Some(position) = error.position() else { return Err(error) };
                return Err(error.with_position(lifted.position_in(query, position)));
            }
        };
        Box::pin(self.deliver(conn, outcome, &[], true, step.last)).await?;
        Ok(true)
    }

    /// The statement with its constants as parameters, from the cache if it is there. `None` if they cannot be parameters.
    async fn shared_statement(
        &mut self,
        conn: &mut Connection,
        lifted: &Lifted<'_>,
    ) -> Result<Option<Analyzed>> {
        let key = lifted.key();
        if self.statements.known.lock().is_refused(&key) {
            return Ok(None);
        }
        if let Some(analyzed) = self.recall(conn, &key.0, &key.1).await? {
            return Ok(Some(analyzed));
        }
        let analyzed = self.analyze_lifted(conn, lifted).await?;
        match &analyzed {
            Some(analyzed) => self.remember(&key.0, &key.1, analyzed),
            None => self.statements.known.lock().refuse(key),
        }
        Ok(analyzed)
    }

    /// Resolves a statement that has its constants as parameters. `None` if it is not what it was with them, or means something else
    /// each time.
    async fn analyze_lifted(
        &mut self,
        conn: &mut Connection,
        lifted: &Lifted<'_>,
    ) -> Result<Option<Analyzed>> {
        let Some(analyzed) = self.analyze_planned(conn, &lifted.text, &lifted.declared()).await? else {
            return Ok(None);
        };
        if let Some(declared) = lifted.declared_apart() {
            let apart = self.analyze_planned(conn, &lifted.apart, &declared).await?;
            if !apart.is_some_and(|apart| lifted.has_one_type_each(&analyzed, &apart)) {
                return Ok(None);
            }
        }
        Ok(lifted.is_served_by(&analyzed).then_some(analyzed))
    }
}

impl Session {
    /// Resolves a single statement that is planned; `None` if it is none, or wrong.
    async fn analyze_planned(
        &mut self,
        conn: &mut Connection,
        text: &str,
        declared: &[Option<SqlType>],
    ) -> Result<Option<Analyzed>> {
        let Ok(mut statements) = quiver_parser::parse(text) else { return Ok(None) };
        let (Some(parsed), true) = (statements.pop(), statements.is_empty()) else { return Ok(None) };
        if !matches!(parsed.statement, Statement::Plannable(_)) {
            return Ok(None);
        }
        self.ensure_transaction()?;
        match Box::pin(self.analyze(conn, Arc::new(parsed), declared)).await {
            Ok(analyzed) => Ok(Some(analyzed)),
            Err(error) if ends_session(&error) || error.state() == SqlState::QUERY_CANCELED => Err(error),
            Err(_) => Ok(None),
        }
    }
}
