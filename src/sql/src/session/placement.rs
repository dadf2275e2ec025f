//! Decides which statements a follower answers itself: those that read only what every node has. The leader can answer any statement,
//! so doubtful ones go there. Most statements are placed by their words, which keeps cached reads free of parsing. A query that
//! contains a word such as `share` is parsed, because the word may be a name.

use datafusion::sql::sqlparser::ast::{self, Visit, Visitor};
use quiver_base::DatabaseId;
use quiver_catalog::{Catalog, Routine};
use quiver_functions::Properties;
use quiver_parser::{Parsed, Statement, parse};
use std::ops::ControlFlow;

/// The first words of statements that a follower may be able to run.
const BEGINNINGS: &[&str] = &[
    "abort",
    "begin",
    "commit",
    "copy",
    "end",
    "explain",
    "release",
    "reset",
    "rollback",
    "savepoint",
    "select",
    "set",
    "show",
    "start",
    "table",
    "values",
    "with",
];

/// The subset of those words whose statements affect only the transaction or the session and read no table.
const OF_SESSION: &[&str] =
    &["abort", "begin", "commit", "end", "release", "reset", "rollback", "savepoint", "set", "show", "start"];

/// As keywords, these words make a statement write, lock, or read state that only the leader has. They can also be names.
const LEADER_KEYWORDS: &[&str] = &[
    "backups",
    "constraints",
    "delete",
    "insert",
    "into",
    "merge",
    "prepared",
    "share",
    "truncate",
    "update",
];

/// The relations, columns and functions with these names have state that only the leader knows.
const OF_LEADER: &[&str] = &[
    "is_called",
    "last_value",
    "pg_locks",
    "pg_prepared_statements",
    "pg_sequences",
    "pg_subscription_rel",
    "quiver",
    "read_parquet",
];

/// Whether the name of a view or a function sends its statement to the leader.
fn needs_leader(word: &str) -> bool {
    OF_LEADER.contains(&word) || word.starts_with("pg_stat") || Properties::named(word).needs_leader
}

/// Where a query string may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// On any node: it changes nothing but the session, and reads no table.
    Session,
    /// On any node: it only reads.
    Reads,
    /// On the leader.
    Leader,
}

/// Decides where a query string may run, considering all of its statements.
pub(super) fn placement(text: &str) -> Placement {
    let (mut found, mut sets_isolation, mut is_doubtful) = (Placement::Session, false, false);
    let (mut beginning, mut word) = (None, String::new());
    let mut tokens = Tokens(text).peekable();
    while let Some(token) = tokens.next() {
        let Token::Word(written) = token else {
            if let Some((_, false)) = beginning.take() {
                return Placement::Leader;
            }
            continue;
        };
        // AS OF SYSTEM TIME.
        if word == "of" && written.eq_ignore_ascii_case("system") {
            return Placement::Leader;
        }
        written.clone_into(&mut word);
        word.make_ascii_lowercase();
        let Some((known, _)) = beginning else {
            let Some(known) = BEGINNINGS.iter().find(|known| **known == word) else {
                return Placement::Leader;
            };
            if !OF_SESSION.contains(known) {
                found = Placement::Reads;
            }
            // COPY runs on the leader unless STDOUT follows.
            beginning = Some((*known, *known != "copy"));
            continue;
        };
        match word.as_str() {
            "stdout" => beginning = Some((known, true)),
            word if word.ends_with("isolation") && OF_SESSION.contains(&known) => sets_isolation = true,
            "create" | "execute" if known == "explain" => return Placement::Leader,
            "seed" | "snapshot" if known == "set" => return Placement::Leader,
            // SET, SHOW or RESET of a setting such as quiver.consistency.
            "quiver" if ["set", "show", "reset"].contains(&known) => {}
            // Each node verifies its own files.
            "quiver" if matches!(tokens.peek(), Some(Token::Word(it)) if it.eq_ignore_ascii_case("verify_objects")) =>
                {}
            word if LEADER_KEYWORDS.contains(&word) => match known {
                "select" | "table" | "values" | "with" => is_doubtful = true,
                _ => return Placement::Leader,
            },
            word if needs_leader(word) => return Placement::Leader,
            _ => {}
        }
    }
    match beginning {
        Some((_, false)) => Placement::Leader,
        // The string may take the transaction-wide snapshot of a transaction that writes later.
        _ if sets_isolation && found == Placement::Reads => Placement::Leader,
        _ if is_doubtful && !parse(text).is_ok_and(|all| all.iter().all(only_reads)) => Placement::Leader,
        _ => found,
    }
}

/// Whether a statement is a query that neither writes nor locks rows, or concerns only the session.
fn only_reads(parsed: &Parsed) -> bool {
    struct Effects;
    impl Visitor for Effects {
        type Break = ();

        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            if query.locks.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        }

        fn pre_visit_statement(&mut self, _: &ast::Statement) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    match &parsed.statement {
        Statement::Empty | Statement::Session(_) => true,
        Statement::Plannable(tree) => {
            matches!(&**tree, ast::Statement::Query(query) if query.visit(&mut Effects).is_continue())
        }
        _ => false,
    }
}

/// Whether a word in `text` names a user-defined function that may write. A call that this misses, such as one in a view, fails
/// on a follower with an error that causes the statement to be forwarded.
pub(super) fn names_volatile_routine(text: &str, catalog: &Catalog, database: DatabaseId) -> bool {
    let Some(routines) = catalog.databases.get(&database).map(|it| &it.routines).filter(|it| !it.is_empty())
    else {
        return false;
    };
    let is_volatile =
        |name: &str| routines.named(name).any(|it| it.is_volatile() && it.result != Routine::TRIGGER);
    Tokens(text).any(
        |token| matches!(token, Token::Word(word) if is_volatile(word) || is_volatile(&word.to_lowercase())),
    )
}

/// The word that the first statement of a string begins with.
pub(super) fn first_word(text: &str) -> Option<&str> {
    Tokens(text).find_map(|token| match token {
        Token::Word(word) => Some(word),
        Token::Semicolon => None,
    })
}

/// Whether a string begins with COMMIT or ROLLBACK in a form that a failed transaction accepts.
pub(super) fn leaves_failed_block(text: &str) -> bool {
    let mut tokens = Tokens(text).skip_while(|token| matches!(token, Token::Semicolon));
    let mut next_is = |words: &[&str]| match tokens.next() {
        Some(Token::Word(word)) => words.iter().any(|it| it.eq_ignore_ascii_case(word)),
        _ => false,
    };
    next_is(&["abort", "commit", "end", "rollback"]) && !next_is(&["prepared"])
}

/// Words of a query string, without those in string constants and comments.
struct Tokens<'a>(&'a str);

enum Token<'a> {
    Word(&'a str),
    Semicolon,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        loop {
            let first = self.0.chars().next()?;
            if first.is_alphabetic() || first == '_' {
                let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
                let end = self.0.find(|c| !is_part(c)).unwrap_or(self.0.len());
                let (word, rest) = self.0.split_at(end);
                self.0 = rest;
                // A string with escapes.
                if word.eq_ignore_ascii_case("e") && rest.starts_with('\'') {
                    self.0 = after_string(&rest[1..], true);
                    continue;
                }
                return Some(Token::Word(word));
            }
            let rest = &self.0[first.len_utf8()..];
            self.0 = match first {
                '\'' => after_string(rest, false),
                '"' => {
                    let (name, rest) = rest.split_once('"').unwrap_or((rest, ""));
                    self.0 = rest;
                    return Some(Token::Word(name));
                }
                '-' if rest.starts_with('-') => rest.find('\n').map_or("", |end| &rest[end..]),
                '/' if rest.starts_with('*') => after_comment(&rest[1..]),
                '$' => after_dollars(rest),
                _ => rest,
            };
            if first == ';' {
                return Some(Token::Semicolon);
            }
        }
    }
}

/// Returns the text after a string constant whose opening quote has been read. A doubled quote is treated as the start of another
/// constant, which has the same effect.
fn after_string(text: &str, has_escapes: bool) -> &str {
    let mut is_escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' if has_escapes => is_escaped = true,
            // Escapes still apply after a doubled quote, so stay in this constant.
            '\'' if has_escapes && text[at + 1..].starts_with('\'') => is_escaped = true,
            '\'' => return &text[at + 1..],
            _ => {}
        }
    }
    ""
}

/// Returns the text after a dollar-quoted constant, or after a parameter's `$`.
fn after_dollars(text: &str) -> &str {
    let is_tag = |tag: &str| {
        !tag.starts_with(|c: char| c.is_ascii_digit()) && tag.chars().all(|c| c.is_alphanumeric() || c == '_')
    };
    let Some((tag, rest)) = text.split_once('$').filter(|(tag, _)| is_tag(tag)) else { return text };
    rest.split_once(&format!("${tag}$")).map_or("", |(_, rest)| rest)
}

/// Returns the text after a block comment, which may be nested.
fn after_comment(text: &str) -> &str {
    let (mut depth, mut rest) = (1, text);
    while depth > 0 {
        let Some(at) = rest.find(['*', '/']) else { return "" };
        let here = &rest[at..];
        let step = match here {
            _ if here.starts_with("*/") => -1,
            _ if here.starts_with("/*") => 1,
            _ => 0,
        };
        depth += step;
        rest = &here[if step == 0 { 1 } else { 2 }..];
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_reads_may_run_anywhere() {
        for text in [
            "select 1",
            "(SELECT a FROM t) UNION SELECT 'insert into t; delete' -- don't update",
            "with q as (select 1) select * from q",
            "select updated_at from t where note = E'it\\'s nextval' /* share /* truncate */ */",
            "select 'it''s an update'",
            "select $$ update $$, $a$ it's $$ nextval $a$ from t where id = $1 and n = $2",
            "begin; select 1; commit",
            "select share, t.update, 1 as delete from backups t where constraints > 0",
            "copy (select a from t) to stdout",
            "EXPLAIN ANALYZE SELECT 1",
            "",
        ] {
            assert_ne!(placement(text), Placement::Leader, "{text}");
        }
        for text in [
            "begin isolation level repeatable read",
            "set quiver.consistency = 'session'",
            "show all",
            "ROLLBACK",
        ] {
            assert_eq!(placement(text), Placement::Session, "{text}");
        }
    }

    #[test]
    fn what_writes_or_asks_the_leader_does_not() {
        for text in [
            "insert into t values (1)",
            "select 1; truncate t",
            "with x as (delete from t returning *) select * from x",
            "select * from t for no key update",
            "select * from t for share",
            "select a into b from t",
            "select nextval('s')",
            "select E'\\'', pg_advisory_lock(1) -- '",
            "select \"nextval\"('s')",
            "select $$it's$$, pg_advisory_lock(1)",
            "select $1, nextval('s'), $2",
            "copy t from stdin; select 1",
            "select 1 -- don't\n, pg_try_advisory_lock(1) -- '",
            "select * from pg_stat_activity",
            "select * from quiver.nodes",
            "copy t from stdin",
            "copy t to '/tmp/x'",
            "set constraints all deferred",
            "set seed = 0.5",
            "prepare x as select 1",
            "declare c cursor for select 1",
            "vacuum",
            "begin isolation level repeatable read; select 1",
            "show backups",
            "select * from t as of system time '-1s'",
            "explain analyze update t set a = 1",
            "do $$ begin null; end $$",
        ] {
            assert_eq!(placement(text), Placement::Leader, "{text}");
        }
    }
}
