//! Runs PL/pgSQL's EXECUTE. A routine keeps its last statements with their plans, as a session does, and statements that differ only in
//! their constants share one.

use super::control::null_not_allowed;
use super::frame::Frame;
use super::sql::{Prepared, ResultRows};
use super::value::{Value, scalar};
use super::wanted::Wanted;
use crate::nested_execute::executed_statement;
use crate::plan_cache::{Lifted, Shapes, TEXT_BYTES_MAX, Written};
use crate::statement::{self, OutdatedAnalysis};
use arrow::array::ArrayRef;
use quiver_analyzer::bind::literal;
use quiver_analyzer::context::{TransactionControl, Variables, transition_variable};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Language, Routine};
use quiver_parser::plpgsql::{self, Sql};
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Statement, parse};
use quiver_pg_catalog::built_in_routines;
use quiver_types::decode::value_from_text;
use quiver_types::oids::shows_name;
use quiver_types::{Clock, without_modifier};
use std::sync::Arc;

/// How many statements of EXECUTE a routine keeps.
const KEPT_MAX: usize = 8;

/// What identifies a kept statement.
#[derive(PartialEq)]
enum Key {
    /// Its text, and the types of the values of USING.
    Written(String, Vec<Option<SqlType>>),
    Lifted(String, Vec<u64>),
}

/// The statements that EXECUTE has run in a routine.
#[derive(Default)]
pub(super) struct KeptStatements {
    /// The most recent one is the last.
    statements: Vec<(Key, Arc<Prepared>)>,
    shapes: Shapes,
}

impl KeptStatements {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Prepared>> {
        self.statements.iter().map(|(_, statement)| statement)
    }

    fn take(&mut self, key: &Key) -> Option<Arc<Prepared>> {
        Some(self.statements.remove(self.statements.iter().rposition(|(it, _)| it == key)?).1)
    }

    fn keep(&mut self, key: Key, statement: Arc<Prepared>) {
        if self.statements.len() == KEPT_MAX {
            self.statements.remove(0);
        }
        self.statements.push((key, statement));
    }
}

impl Frame<'_> {
    pub(super) async fn execute_text(
        &mut self,
        text: Sql,
        using: &[Sql],
        wanted: Wanted,
    ) -> Result<ResultRows> {
        let text =
            self.text(text).await?.ok_or_else(|| null_not_allowed("query string argument of EXECUTE"))?;
        let _memory =
            self.ctx.memory.try_reserve("the statement of EXECUTE", text.len() * statement::TEXT_COPIES)?;
        quiver_parser::string_literals::check_backslash_quote(&text, self.ctx.settings)?;
        let (mut params, mut types) = (Vec::new(), Vec::new());
        for sql in using {
            let value = self.value(*sql).await?;
            let ty = without_modifier(&value.ty);
            params.push(value.cast(&ty, &self.ctx)?);
            types.push(Some(ty));
        }
        // A procedure that EXECUTE calls cannot end the transaction.
        let _atomic = self.ctx.calls.control.as_ref().map(TransactionControl::subtransaction);
        let tables = self.transition_tables()?;
        let may_keep = tables.is_none() && wanted != Wanted::AsCursor && self.ctx.settings.caches_plans();
        // The text of a built-in routine contains an argument of the call, which must not add statements or parameters.
        let is_built_in = built_in_routines::contains(&self.callee.routine);
        if may_keep
            && using.is_empty()
            && !is_built_in
            && let Some(rows) = Box::pin(self.execute_lifted(&text, wanted)).await?
        {
            return Ok(rows);
        }
        let key =
            (may_keep && text.len() <= TEXT_BYTES_MAX).then(|| Key::Written(text.clone(), types.clone()));
        if let Some(known) = key.as_ref().and_then(|key| self.compiled.executed.take(key)) {
            self.begin_statement().await?;
            if known.analyzed.is_current(&self.ctx) {
                key.into_iter().for_each(|key| self.compiled.executed.keep(key, known.clone()));
                return self.execute(known, &params, wanted).await;
            }
        }
        let statements = parse(&text)?;
        if is_built_in && statements.len() != 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(Error::new(SqlState::SYNTAX_ERROR, message));
        }
        let (mut key, mut last) = (key.filter(|_| statements.len() == 1), None);
        for mut parsed in statements {
            if let Statement::Session(command) = &parsed.statement
                && let SessionCommand::Execute { name, arguments } = &**command
            {
                // The name may stand for another statement next time.
                (parsed, key) = (executed_statement(&self.ctx, name, arguments)?, None);
            }
            self.begin_statement().await?;
            let prepared = self.analyze(wanted.marked(parsed), tables.clone(), &types).await?;
            let used = prepared.analyzed.params.len();
            if used > params.len() {
                return Err(Error::new(
                    SqlState::UNDEFINED_PARAMETER,
                    format!("there is no parameter ${used}"),
                ));
            }
            if let Some(key) = key.take().filter(|_| prepared.analyzed.is_cacheable()) {
                self.compiled.executed.keep(key, prepared.clone());
            }
            last = Some(self.execute(prepared, &params, wanted).await?);
        }
        last.ok_or_else(|| Error::internal("a query string without a statement"))
    }

    /// Runs a statement with its constants as parameters. `None` if it has to run as it is written, and nothing has changed.
    async fn execute_lifted(&mut self, text: &str, wanted: Wanted) -> Result<Option<ResultRows>> {
        let Some(written) = Written::read(text) else { return Ok(None) };
        let Some((lifted, prepared)) = self.shared_statement(&written).await? else { return Ok(None) };
        if prepared.analyzed.params.iter().any(shows_name) {
            return Ok(None);
        }
        let style = self.ctx.settings.input_style(self.ctx.session.transaction_start_us());
        let constants = prepared.analyzed.params.iter().zip(&lifted.constants);
        let values = constants.map(|(ty, it)| value_from_text(ty, &it.text(), &style).ok()?.to_array().ok());
        // The written statement reports what is wrong with a constant.
        let Some(values) = values.collect::<Option<Vec<ArrayRef>>>() else { return Ok(None) };
        match self.execute(prepared, &values, wanted).await {
            Err(error) if OutdatedAnalysis::is_cause_of(&error) => Ok(None),
            rows => rows.map(Some),
        }
    }

    /// Begins the statement that has parameters for the constants that vary, and analyses it unless it is kept.
    async fn shared_statement<'a>(
        &mut self,
        written: &Written<'a>,
    ) -> Result<Option<(Lifted<'a>, Arc<Prepared>)>> {
        let is_forced = self.ctx.settings.is_on("quiver.force_parameterization");
        let Some(mut lifted) = self.compiled.executed.shapes.lift(written, is_forced) else {
            return Ok(None);
        };
        self.begin_statement().await?;
        let key = |lifted: &Lifted<'_>| Key::Lifted(lifted.rewritten.text.clone(), lifted.kinds());
        let kept = &mut self.compiled.executed;
        let mut prepared = kept.take(&key(&lifted)).filter(|it| it.analyzed.is_current(&self.ctx));
        if prepared.is_none()
            && let Some(mut shape) = kept.shapes.take(written)
        {
            let shared = statement::analyze_shared(&mut self.ctx, written, &mut shape)?;
            kept.shapes.put(written, shape);
            if let Some(shared) = shared {
                let new = Prepared::new(shared.1, None);
                self.compiled.record_checks.note(&new.row_type, new.analyzed.column_domains());
                (lifted, prepared) = (shared.0, Some(new));
            }
        }
        let Some(prepared) = prepared else { return Ok(None) };
        kept.keep(key(&lifted), prepared.clone());
        Ok(Some((lifted, prepared)))
    }

    /// The transition tables of a trigger, which are the only variables that EXECUTE sees.
    fn transition_tables(&self) -> Result<Option<Arc<Variables>>> {
        let all = self.program.variables.iter().zip(&self.values);
        let tables = all.filter(|(name, _)| name.starts_with(&transition_variable("")));
        let (names, values): (Vec<&str>, Vec<Value>) =
            tables.filter_map(|(name, cell)| Some((name.as_str(), cell.value()?))).unzip();
        if names.is_empty() && self.callee.scanned.is_empty() {
            return Ok(None);
        }
        Ok(Some(Arc::new(Variables {
            program: Arc::new(plpgsql::parse(
                &Routine { language: Language::Sql, ..Routine::default() },
                &names,
            )?),
            is_dynamic: true,
            scope: names.len().checked_sub(1),
            scanned: self.callee.scanned.clone(),
            types: values.iter().map(|it| Some(it.ty.clone())).collect(),
            values: Some(
                values.iter().map(|it| Ok(literal(scalar(&it.array)?, &it.ty))).collect::<Result<_>>()?,
            ),
            ..Variables::default()
        })))
    }
}
