//! Measures top-level statements for pg_stat_statements. Nested statements are not tracked.

use super::Session;
use quiver_backends::current_role;
use quiver_parser::session_command::SessionCommand;
use quiver_parser::{Parsed, Statement};
use quiver_stat_statements::{Entry, Run};
use std::sync::Arc;

/// The current role and the tracking settings, cached for one version of the settings.
#[derive(Debug)]
pub(super) struct Tracking {
    version: u64,
    role: u32,
    /// pg_stat_statements.track.
    is_on: bool,
    /// pg_stat_statements.track_utility.
    has_commands: bool,
}

impl Default for Tracking {
    fn default() -> Self {
        Tracking { version: u64::MAX, role: 0, is_on: false, has_commands: false }
    }
}

impl Session {
    /// Discards any unfinished measurement when a new message starts a statement.
    pub(super) fn forget_run(&mut self) {
        self.running = None;
    }

    /// Starts measuring a statement, unless it runs within one that is being measured.
    pub(super) fn measure(&mut self, parsed: &Parsed) {
        self.measure_text(parsed, &parsed.sql);
    }

    /// Begins measuring a statement whose constants were taken out of `sql`, unless it runs within one that is being measured.
    pub(super) fn measure_text(&mut self, parsed: &Parsed, sql: &str) {
        if self.running.is_none() {
            self.running = self.entry_of(parsed, sql).map(Run::begin);
        }
    }

    fn entry_of(&mut self, parsed: &Parsed, sql: &str) -> Option<Arc<Entry>> {
        let version = self.settings.version();
        if self.tracking.version != version {
            self.tracking = Tracking {
                version,
                role: current_role(&self.visible_catalog(), &self.settings),
                is_on: self.settings.with("pg_stat_statements.track", |track| track != "none"),
                has_commands: self.settings.is_on("pg_stat_statements.track_utility"),
            };
        }
        let is_counted = match &parsed.statement {
            Statement::Plannable(_) | Statement::Historical(_) => true,
            Statement::Empty => false,
            // PREPARE and EXECUTE are counted as the statement that they run, and passwords must not be shown.
            Statement::Session(command) => {
                self.tracking.has_commands
                    && !matches!(
                        **command,
                        SessionCommand::Prepare { .. }
                            | SessionCommand::Execute { .. }
                            | SessionCommand::Deallocate(_)
                    )
            }
            Statement::Admin(_) => false,
            Statement::Do(_) => {
                self.tracking.has_commands
                    && !sql.to_ascii_lowercase().contains("password")
                    && quiver_parser::string_literals::without_passwords(sql) == sql
            }
            _ => self.tracking.has_commands,
        };
        if !(self.tracking.is_on && is_counted) {
            return None;
        }
        let all = &self.shared.backends.statements;
        parsed.mark.entry(all, self.tracking.role, self.info.database_id, sql)
    }

    /// Finishes measuring a successful statement, taking the row count from its command tag.
    pub(super) fn count_run(&mut self, tag: &str) {
        if let Some(run) = self.running.take() {
            let last_word = tag.bytes().rposition(|byte| byte == b' ').map_or(0, |blank| blank + 1);
            run.end(tag[last_word..].parse().unwrap_or(0));
        }
    }
}
