//! Tells from the words of a routine's body what it may do when it runs.

use quiver_catalog::{Database, Routine, Table};
use quiver_functions::{Footprint, pgcrypto};
use quiver_types::catalog::fixed;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// A body resolves its names only when it runs, so all that is known of it are the words in it and in the routines and views that
/// it may use. Returns `None` if one of them cannot be read.
pub fn reached_words(database: &Database, routine: &Routine) -> Option<HashSet<String>> {
    words_reached_from(database, vec![&routine.body])
}

/// As [`reached_words`], for any texts.
pub fn words_reached_from<'a>(
    database: &'a Database,
    mut bodies: Vec<&'a String>,
) -> Option<HashSet<String>> {
    let mut words = HashSet::new();
    while let Some(body) = bodies.pop() {
        for word in quiver_parser::plpgsql::words(body).ok()? {
            if !words.contains(&word) {
                bodies.extend(database.routines.named(&word).map(|it| &it.body));
                bodies.extend(database.views.values().filter(|it| it.name == word).map(|it| &it.sql));
                words.insert(word);
            }
        }
    }
    Some(words)
}

/// Whether the [reached words](reached_words) of a routine name the same tables and views in a changed database. If its routines are
/// unchanged too, this module tells the same about the routine in both.
pub(crate) fn names_same_relations(before: &Database, now: &Database, routine: &Routine) -> bool {
    let Some(words) = reached_words(before, routine) else { return false };
    let named = |database: &Database| {
        let tables = database.tables.values().filter(|it| words.contains(&it.name));
        let views = database.views.values().filter(|it| words.contains(&it.name));
        (tables.map(Arc::as_ptr).collect::<Vec<_>>(), views.map(Arc::as_ptr).collect::<Vec<_>>())
    };
    named(before) == named(now)
}

/// Whether a body with these words may read the rows of a table.
pub fn may_read(database: &Database, words: &HashSet<String>, table: &Table) -> bool {
    let is_in_tree = |table: &Table| table.is_partitioned() || table.partition_of.is_some();
    // A policy can lead from one table to any other.
    let may_show = |named: &Table| {
        named.id == table.id || is_in_tree(named) && is_in_tree(table) || named.row_security.enabled
    };
    words.contains("execute") || database.tables.values().any(|it| words.contains(&it.name) && may_show(it))
}

/// Whether a body with these words may change rows or the catalog.
pub fn may_write(words: &HashSet<String>) -> bool {
    const COMMANDS: [&str; 11] = [
        "alter", "call", "create", "delete", "drop", "execute", "insert", "merge", "refresh", "truncate",
        "update",
    ];
    COMMANDS.iter().any(|command| words.contains(*command))
}

/// The state that the parts of a routine's body may use. A function that is not volatile sees no change of its statement, and
/// makes none.
pub(crate) fn footprints(database: &Database, routine: &Routine) -> Vec<Footprint> {
    let mut parts = vec![Footprint::READS_SETTINGS];
    if !routine.is_volatile() {
        return parts;
    }
    let words = reached_words(database, routine);
    parts.extend(words.iter().flatten().map(|word| Footprint::named(word)));
    let has = |word: &str| words.as_ref().is_none_or(|words| words.contains(word));
    parts.extend(words.as_ref().is_none_or(may_write).then_some(Footprint::WRITES_ROWS));
    parts.extend((has("from") || has("table")).then_some(Footprint::READS_ROWS));
    parts.extend(has("last_value").then(|| Footprint::named("currval")));
    let may_set = has("execute") || words.as_ref().is_some_and(has_setting_words);
    parts.extend(may_set.then(|| Footprint::named("set_config")));
    parts
}

/// Whether a routine changes a setting for its caller, other than through EXECUTE.
pub(crate) fn changes_setting(database: &Database, routine: &Routine) -> bool {
    routine.is_volatile() && reached_words(database, routine).is_some_and(|words| has_setting_words(&words))
}

/// Whether the result of a routine may depend on a setting that it reads, or that a policy of one of its tables reads.
pub(crate) fn reads_setting(database: &Database, routine: &Routine) -> bool {
    reached_words(database, routine).is_none_or(|words| {
        ["current_setting", "execute", "pg_settings"].iter().any(|word| words.contains(*word))
            || database.tables.values().any(|it| it.row_security.enabled && words.contains(&it.name))
    })
}

fn has_setting_words(words: &HashSet<String>) -> bool {
    let has = |word: &str| words.contains(word);
    has("set_config") || has("reset") || has("set") && !has("update")
}

/// Whether calls with equal arguments cannot be told apart. Some functions are declared STABLE although they draw random numbers,
/// and others report each call with RAISE. What EXECUTE will run is not known.
pub fn is_repeatable(database: &Database, routine: &Routine) -> bool {
    reached_words(database, routine).is_some_and(|words| has_repeatable_words(database, &words))
}

/// Whether each call of a routine is likely to return a new random number, id or salt, whatever its volatility says.
pub(crate) fn draws_values(database: &Database, routine: &Routine) -> bool {
    reached_words(database, routine).is_some_and(|words| words.iter().any(|word| draws_value(word)))
}

fn draws_value(function: &str) -> bool {
    matches!(
        function,
        "array_sample" | "array_shuffle" | "random" | "random_normal" | "nextval" | "gen_random_uuid"
    ) || ["uuid_generate_v1", "uuid_generate_v4"].iter().any(|prefix| function.starts_with(prefix))
        || pgcrypto::is_random(function)
}

/// Whether a call of a routine may be abandoned and made again: it is [repeatable](is_repeatable), changes nothing, and sends no
/// request to a model, which may cost money.
pub fn is_restartable(database: &Database, routine: &Routine) -> bool {
    reached_words(database, routine).is_some_and(|words| {
        let may_change = routine.is_volatile() && (may_write(&words) || has_setting_words(&words));
        let asks_model =
            ["embed", "embed_async", "embed_query", "rerank"].iter().any(|it| words.contains(*it));
        has_repeatable_words(database, &words) && !may_change && !asks_model
    })
}

/// As [`is_repeatable`], for a body with these words.
pub fn has_repeatable_words(database: &Database, words: &HashSet<String>) -> bool {
    static VOLATILE: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let Some(functions) = fixed().tables.get("pg_proc") else { return HashSet::new() };
        let volatile = functions.rows.iter().filter(|row| functions.value(row, "provolatile") == Some("v"));
        volatile.filter_map(|row| functions.value(row, "proname")).collect()
    });
    let is_volatile = |word: &String| {
        VOLATILE.contains(word.as_str())
            || draws_value(word)
            || database.routines.named(word).any(|it| it.is_volatile())
    };
    let has_level = ["debug", "log", "info", "notice", "warning"].iter().any(|level| words.contains(*level));
    !(words.contains("execute") || words.contains("raise") && has_level || words.iter().any(is_volatile))
}
