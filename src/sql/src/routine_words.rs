//! Tells from the words of a routine's body what it may do when it runs.

use quiver_catalog::{Database, Routine};
use quiver_types::catalog::fixed;
use std::collections::HashSet;
use std::sync::LazyLock;

/// A body resolves its names only when it runs, so all that is known of it are the words in it and in the routines and views that it
/// may use. Returns `None` if one of them cannot be read.
pub(crate) fn reached_words(database: &Database, routine: &Routine) -> Option<HashSet<String>> {
    let (mut words, mut bodies) = (HashSet::new(), vec![&routine.body]);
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

/// Whether calls with equal arguments cannot be told apart. Some functions are declared STABLE although they draw random numbers, and
/// others report each call with RAISE. What EXECUTE will run is not known.
pub(crate) fn is_repeatable(database: &Database, routine: &Routine) -> bool {
    static VOLATILE: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let Some(functions) = fixed().tables.get("pg_proc") else { return HashSet::new() };
        let volatile = functions.rows.iter().filter(|row| functions.value(row, "provolatile") == Some("v"));
        volatile.filter_map(|row| functions.value(row, "proname")).collect()
    });
    let is_volatile = |word: &String| {
        VOLATILE.contains(word.as_str())
            || ["uuid_generate_", "gen_random_"].iter().any(|prefix| word.starts_with(prefix))
            || database.routines.named(word).any(|it| it.is_volatile())
    };
    reached_words(database, routine).is_some_and(|words| {
        let has_level =
            ["debug", "log", "info", "notice", "warning"].iter().any(|level| words.contains(*level));
        !(words.contains("execute") || words.contains("raise") && has_level || words.iter().any(is_volatile))
    })
}
