//! PostgreSQL's errors for names that do not resolve, with a hint if a similar name exists.

use super::scope::{Relation, Scope};
use datafusion::sql::sqlparser::ast::Ident;
use quiver_base::{Error, SqlState};
use quiver_parser::at_span;

/// The maximum edit distance at which a column is suggested.
const DISTANCE_MAX: usize = 3;

/// 42702.
pub(in crate::bind) fn ambiguous(ident: &Ident, name: &str) -> Error {
    let message = format!("column reference \"{name}\" is ambiguous");
    at_span(Error::new(SqlState::AMBIGUOUS_COLUMN, message), ident.span)
}

/// 42P09.
pub(in crate::bind) fn ambiguous_relation(ident: &Ident, name: &str) -> Error {
    let message = format!("table reference \"{name}\" is ambiguous");
    at_span(Error::new(SqlState::AMBIGUOUS_ALIAS, message), ident.span)
}

/// 0A000.
pub(in crate::bind) fn other_database(path: &[Ident]) -> Error {
    let path: Vec<String> = path.iter().map(quiver_parser::folded).collect();
    let message = format!("cross-database references are not implemented: {}", path.join("."));
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// The error 42P10, for a reference from the right side of a RIGHT or FULL JOIN to its left side.
pub(in crate::bind) fn barred(relation: &str, ident: &Ident) -> Error {
    let message = format!("invalid reference to FROM-clause entry for table \"{relation}\"");
    let error = Error::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        .with_detail("The combining JOIN type must be INNER or LEFT for a LATERAL reference.");
    at_span(error, ident.span)
}

/// 42P01: no relation that can be referred to has the name.
pub(in crate::bind) fn no_relation<'a>(
    levels: impl Iterator<Item = &'a Scope>,
    name: &str,
    ident: &Ident,
) -> Error {
    let invalid = |message: String| {
        let error = Error::new(SqlState::UNDEFINED_TABLE, message);
        at_span(error, ident.span)
    };
    let known = levels.enumerate().find_map(|(level, scope)| {
        let relations = scope.relations.iter().enumerate();
        let is_meant = |relation: &Relation| {
            relation.label() == name || relation.stored.as_ref().is_some_and(|stored| stored.name == name)
        };
        let (at, relation) = relations.into_iter().find(|(_, relation)| is_meant(relation))?;
        Some((level, scope, at, relation))
    });
    let Some((level, scope, at, relation)) = known else {
        return invalid(format!("missing FROM-clause entry for table \"{name}\""));
    };
    let error = invalid(format!("invalid reference to FROM-clause entry for table \"{name}\""));
    if relation.label() != name && scope.visible.relations.contains(&at) {
        let alias = relation.label();
        return error.with_hint(format!("Perhaps you meant to reference the table alias \"{alias}\"."));
    }
    let error = error.with_detail(format!(
        "There is an entry for table \"{}\", but it cannot be referenced from this part of the query.",
        relation.label()
    ));
    // The relation belongs to the FROM clause that contains this subquery.
    match level > 0 && scope.visible.relations.is_empty() {
        true => error.with_hint("To reference that table, you must mark this subquery with LATERAL."),
        false => error,
    }
}

/// 42703: no column that can be referred to has the name.
pub(in crate::bind) fn no_column<'a>(
    levels: impl Iterator<Item = &'a Scope>,
    relation: Option<&str>,
    name: &str,
    ident: &Ident,
) -> Error {
    let message = match relation {
        Some(relation) => format!("column {relation}.{name} does not exist"),
        None => format!("column \"{name}\" does not exist"),
    };
    let error = at_span(Error::new(SqlState::UNDEFINED_COLUMN, message), ident.span);
    let search = Search::of(levels, relation, name);
    match search.exact.as_slice() {
        [] => match search.near.as_slice() {
            [one] => error.with_hint(format!("Perhaps you meant to reference the column \"{one}\".")),
            [one, other] => error.with_hint(format!(
                "Perhaps you meant to reference the column \"{one}\" or the column \"{other}\"."
            )),
            _ => error,
        },
        [only] => {
            let error = error.with_detail(format!(
                "There is a column named \"{name}\" in table \"{}\", but it cannot be referenced from this part of the query.",
                only.table
            ));
            match only.is_in_reach_of_lateral {
                true => {
                    error.with_hint("To reference that column, you must mark this subquery with LATERAL.")
                }
                false => error,
            }
        }
        _ => {
            let error = error.with_detail(format!(
                "There are columns named \"{name}\", but they are in tables that cannot be referenced from this part of the query."
            ));
            match relation {
                Some(_) => error,
                None => error.with_hint("Try using a table-qualified name."),
            }
        }
    }
}

/// A column of the name that cannot be referred to.
struct Exact {
    table: String,
    is_in_reach_of_lateral: bool,
}

/// Columns that may have been meant.
struct Search {
    exact: Vec<Exact>,
    /// One or two equally close matches. If there are more, none is suggested.
    near: Vec<String>,
}

impl Search {
    fn of<'a>(levels: impl Iterator<Item = &'a Scope>, relation: Option<&str>, name: &str) -> Search {
        let mut search = Search { exact: Vec::new(), near: Vec::new() };
        let mut nearest = DISTANCE_MAX + 1;
        for (level, scope) in levels.enumerate() {
            for found in &scope.relations {
                let penalty = relation.map_or(0, |relation| distance(relation, found.label()));
                for at in found.listed() {
                    let column = found.column_name(at);
                    if column == name {
                        if penalty == 0 {
                            let is_in_reach_of_lateral = level > 0 && scope.visible.relations.is_empty();
                            search
                                .exact
                                .push(Exact { table: found.label().to_owned(), is_in_reach_of_lateral });
                        }
                        continue;
                    }
                    if penalty > nearest {
                        continue;
                    }
                    let letters = distance(column, name);
                    // A name that differs in more than half of its letters is not a match.
                    if letters > name.len() / 2 || letters + penalty > nearest {
                        continue;
                    }
                    let meant = format!("{}.{column}", found.label());
                    if letters + penalty < nearest {
                        nearest = letters + penalty;
                        search.near = vec![meant];
                    } else {
                        search.near.push(meant);
                    }
                }
            }
        }
        search
    }
}

/// The edit distance: how many letters must be inserted, deleted or replaced to turn one word into the other.
fn distance(from: &str, to: &str) -> usize {
    let to: Vec<char> = to.chars().collect();
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (made, letter) in from.chars().enumerate() {
        let mut corner = std::mem::replace(&mut row[0], made + 1);
        for (at, other) in to.iter().enumerate() {
            let changed = corner + usize::from(letter != *other);
            corner = row[at + 1];
            row[at + 1] = changed.min(corner + 1).min(row[at] + 1);
        }
    }
    row[to.len()]
}

#[cfg(test)]
mod tests {
    use super::distance;

    #[test]
    fn letters_that_differ_are_counted() {
        for (from, to, letters) in
            [("id", "id", 0), ("name", "nmae", 2), ("title", "titel", 2), ("", "ab", 2)]
        {
            assert_eq!(distance(from, to), letters, "{from} {to}");
        }
    }
}
