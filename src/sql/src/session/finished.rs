//! Records statement latencies in the metrics, and logs statements as the logging settings require.

use super::Session;
use crate::metrics::StatementKind;
use quiver_settings::Settings;
use quiver_types::tokens::{Token, TokenKind, Tokens};
use rand::RngExt;
use std::fmt::{Display, Formatter};
use std::time::{Duration, Instant};

/// The tracing target of statement log lines, which are shown at any log level.
const TARGET: &str = "quiver::statement";
/// The maximum length of a logged statement in bytes, because vector literals are long.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The session's statement logging settings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Logging {
    /// log_min_duration_statement and log_duration.
    min: Option<Duration>,
    all_durations: bool,
    /// log_min_duration_sample, and the fraction of such statements to log.
    sample_min: Option<Duration>,
    sample_rate: f64,
    /// log_statement.
    kinds: Kinds,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Kinds {
    #[default]
    None,
    Definitions,
    Changes,
    All,
}

impl Logging {
    pub(super) fn of(settings: &Settings) -> Logging {
        if !settings.has_any("log_") {
            return Logging::default();
        }
        let limit = |name| u64::try_from(settings.number(name)).ok().map(Duration::from_millis);
        Logging {
            min: limit("log_min_duration_statement"),
            all_durations: settings.is_on("log_duration"),
            sample_min: limit("log_min_duration_sample"),
            sample_rate: settings.with("log_statement_sample_rate", |rate| rate.parse().unwrap_or(0.0)),
            kinds: settings.with("log_statement", |kinds| match kinds {
                "ddl" => Kinds::Definitions,
                "mod" => Kinds::Changes,
                "all" => Kinds::All,
                _ => Kinds::None,
            }),
        }
    }

    /// Returns `None` if the duration is not logged, and otherwise whether to log the statement text with it.
    fn wants(&self, took: Duration) -> Option<bool> {
        let is_sampled = || {
            self.sample_min.is_some_and(|min| took >= min)
                && rand::rng().random_bool(self.sample_rate.clamp(0.0, 1.0))
        };
        let with_text = self.min.is_some_and(|min| took >= min) || is_sampled();
        (with_text || self.all_durations).then_some(with_text)
    }
}

/// The kind of client request, which is logged in PostgreSQL's wording.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequestKind<'a> {
    /// A query string.
    Query,
    /// The execution of a prepared statement: its name and the portal's.
    Execute(&'a str, &'a str),
}

impl Display for RequestKind<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        match *self {
            RequestKind::Query => f.write_str("statement"),
            RequestKind::Execute(statement, portal) => {
                let statement = if statement.is_empty() { "<unnamed>" } else { statement };
                let between = if portal.is_empty() { "" } else { "/" };
                write!(f, "execute {statement}{between}{portal}")
            }
        }
    }
}

/// The lowest `log_statement` level that logs any statement in `text`.
fn kinds_of(text: &str) -> Kinds {
    let mut tokens = Tokens::new(text).peekable();
    let mut least = Kinds::All;
    while tokens.peek().is_some() {
        let statement = tokens.by_ref().take_while(|token| !token.is(";"));
        least = least.min(kind_of(statement.filter(|token| token.kind == TokenKind::Word)));
    }
    least
}

/// The lowest `log_statement` level that logs the statement with these words, all of which it consumes. EXPLAIN and PREPARE count as
/// the statement within them.
fn kind_of<'a>(mut words: impl Iterator<Item = Token<'a>>) -> Kinds {
    let Some(first) = words.next() else { return Kinds::All };
    let mut kind = kind_of_verb(&first);
    let mut awaits_verb = first.is("explain") || first.is("prepare");
    let mut previous = first;
    for word in words {
        if awaits_verb && let Some(inner) = kind_of_verb(&word) {
            (kind, awaits_verb) = (Some(inner), false);
        }
        // SELECT INTO creates a table.
        if word.is("into") && !previous.is("insert") && !previous.is("merge") {
            kind = Some(Kinds::Definitions);
        }
        previous = word;
    }
    kind.unwrap_or(Kinds::All)
}

/// The level of a definition, a write or a query by its first word. A statement that begins with WITH may modify rows.
fn kind_of_verb(word: &Token<'_>) -> Option<Kinds> {
    match word.text.to_ascii_lowercase().as_str() {
        "create" | "alter" | "drop" | "comment" | "grant" | "revoke" | "reindex" | "security" | "cluster"
        | "reassign" | "refresh" | "restore" => Some(Kinds::Definitions),
        "insert" | "update" | "delete" | "merge" | "truncate" | "copy" | "with" => Some(Kinds::Changes),
        "select" | "table" | "values" => Some(Kinds::All),
        _ => None,
    }
}

/// The names that follow the word EXECUTE in `text`, as they are looked up.
fn executed_names(text: &str) -> impl Iterator<Item = String> {
    let tokens = Tokens::new(text).filter(|token| token.kind != TokenKind::Comment);
    let pairs = tokens.clone().zip(tokens.skip(1));
    pairs.filter(|(word, _)| word.is("execute")).filter_map(|(_, name)| {
        let name = match name.kind {
            TokenKind::Word => name.text.to_ascii_lowercase(),
            TokenKind::QuotedName => name.text[1..name.text.len() - 1].replace("\"\"", "\""),
            _ => return None,
        };
        Some(quiver_parser::cut(&name).to_owned())
    })
}

/// Formats a statement for the log: hides passwords, truncates it, and indents continuation lines as PostgreSQL does.
fn shown(text: &str) -> String {
    let text = quiver_parser::string_literals::without_passwords(text);
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    let more = if end < text.len() { "…" } else { "" };
    format!("{}{more}", text[..end].replace('\n', "\n\t"))
}

impl Session {
    /// Records a successful statement's latency, measured from the arrival of its message or the end of the previous statement.
    pub(super) fn count(&mut self, tag: &str) {
        let now = Instant::now();
        self.shared.metrics.count_statement(StatementKind::of_tag(tag), now - self.since);
        self.since = now;
    }

    /// Logs `text` before it runs if `log_statement` requires that, and returns whether it was logged.
    pub(super) fn log_begun(&self, asked: RequestKind<'_>, text: &str) -> bool {
        let is_logged = |text: &str| kinds_of(text) <= self.logging.kinds;
        // EXECUTE counts as the statement that it runs.
        let runs_logged = |name: String| {
            self.statements.prepared.lock().get(&name).is_some_and(|it| is_logged(&it.analyzed.parsed.sql))
        };
        let is_wanted =
            self.logging.kinds != Kinds::None && (is_logged(text) || executed_names(text).any(runs_logged));
        if is_wanted {
            let (user, database, pid) = (&self.info.user, &self.info.database, self.info.pid);
            tracing::info!(target: TARGET, user, database, pid, "{asked}: {}", shown(text));
        }
        is_wanted
    }

    /// Logs the time since `begun` if the duration settings require that. The text is omitted if it was already logged.
    pub(super) fn log_ended(&self, asked: RequestKind<'_>, text: &str, begun: Instant, is_known: bool) {
        if self.logging.min.is_none() && self.logging.sample_min.is_none() && !self.logging.all_durations {
            return;
        }
        let took = begun.elapsed();
        let Some(with_text) = self.logging.wants(took) else { return };
        let (user, database, pid) = (&self.info.user, &self.info.database, self.info.pid);
        let ms = took.as_secs_f64() * 1_000.0;
        if with_text && !is_known {
            tracing::info!(target: TARGET, user, database, pid, "duration: {ms:.3} ms  {asked}: {}", shown(text));
        } else {
            tracing::info!(target: TARGET, user, database, pid, "duration: {ms:.3} ms");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_say_what_is_written_down() {
        let settings = Settings::new("a");
        settings.set_fixed("is_superuser", "on");
        let ms = Duration::from_millis;
        assert_eq!(Logging::of(&settings).wants(ms(100_000)), None);
        settings.set_initial("log_min_duration_statement", "1s").expect("valid");
        assert_eq!(Logging::of(&settings).wants(ms(999)), None);
        assert_eq!(Logging::of(&settings).wants(ms(1_000)), Some(true));
        settings.set_initial("log_duration", "on").expect("valid");
        assert_eq!(Logging::of(&settings).wants(ms(999)), Some(false));
        settings.set_initial("log_min_duration_sample", "10ms").expect("valid");
        assert_eq!(Logging::of(&settings).wants(ms(10)), Some(true), "all of them are a sample");
    }

    #[test]
    fn kinds_are_known_by_their_first_word() {
        assert_eq!(kinds_of("  CREATE TABLE t (a int)"), Kinds::Definitions);
        assert_eq!(kinds_of("insert into t values (1)"), Kinds::Changes);
        assert_eq!(kinds_of("(SELECT 1)"), Kinds::All);
        assert_eq!(kinds_of("/* app */ DROP TABLE t"), Kinds::Definitions);
        assert_eq!(kinds_of("-- step 3\nUPDATE t SET a = 1"), Kinds::Changes);
        assert_eq!(kinds_of("BEGIN; DELETE FROM t; DROP TABLE t; COMMIT"), Kinds::Definitions);
        assert_eq!(kinds_of("SELECT 1; SELECT 2;"), Kinds::All);
        assert_eq!(shown("a\nb"), "a\n\tb");
        assert_eq!(shown(&"é".repeat(TEXT_BYTES_MAX)).len(), TEXT_BYTES_MAX + "…".len());
    }

    #[test]
    fn quotes_and_comments_neither_hide_nor_add_a_statement() {
        for (text, kind) in [
            ("SELECT ';--'; DROP TABLE t", Kinds::Definitions),
            ("SELECT $a$;/*$a$, E'\\';--' AS \";--\";; DELETE FROM t", Kinds::Changes),
            ("/* /* */ */ DROP TABLE t", Kinds::Definitions),
            ("-- a\rDROP TABLE t", Kinds::Definitions),
            ("SELECT '; DROP TABLE t' /* ; DROP TABLE t */", Kinds::All),
        ] {
            assert_eq!(kinds_of(text), kind, "{text}");
        }
    }

    #[test]
    fn the_names_of_executed_statements_are_found() {
        let text = r#"EXECUTE /* a */ Put(1); SELECT 'execute b'; EXPLAIN ANALYZE execute "C""d""#;
        assert_eq!(executed_names(text).collect::<Vec<_>>(), ["put", "C\"d"]);
    }

    #[test]
    fn some_kinds_depend_on_later_words() {
        for (text, kind) in [
            ("EXPLAIN (ANALYZE) INSERT INTO t VALUES (1)", Kinds::Changes),
            ("PREPARE p (int) AS DELETE FROM t", Kinds::Changes),
            ("EXPLAIN SELECT comment FROM t FOR UPDATE", Kinds::All),
            ("SELECT a INTO u FROM t", Kinds::Definitions),
        ] {
            assert_eq!(kinds_of(text), kind, "{text}");
        }
    }
}
