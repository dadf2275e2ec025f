//! Clauses that stand in sqlparser's tree as marker names, because it has no node for them, and how they are printed again.

use crate::extensions::FRAME_EXCLUDES;
use crate::tree::idents;
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, WindowSpec};

/// The first key of GROUP BY DISTINCT.
pub(crate) const DISTINCT_SETS: &str = "\0distinct";
/// The alias after `USING (…)` becomes a last name in the list, with this marker as its first and its third part.
pub(crate) const USING_ALIAS: &str = "\0as";

/// Whether a key of GROUP BY stands for the word DISTINCT.
pub fn is_distinct_marker(key: &Expr) -> bool {
    matches!(key, Expr::Identifier(name) if name.value == DISTINCT_SETS)
}

/// The columns and the alias of `USING (…) AS alias`.
pub fn using_clause(names: &[ObjectName]) -> (Vec<Ident>, Option<Ident>) {
    let mut names: Vec<Vec<Ident>> = names.iter().map(idents).collect();
    let alias = names.pop_if(|it| matches!(it.as_slice(), [first, _, _] if first.value == USING_ALIAS));
    (names.iter_mut().filter_map(Vec::pop).collect(), alias.map(|mut it| it.swap_remove(1)))
}

/// Makes a window print its EXCLUDE clause. It can only be printed afterwards.
pub(crate) fn spell_out_exclusion(window: &mut WindowSpec) {
    let Some(Expr::Identifier(last)) = window.partition_by.last() else { return };
    let Some(rows) = last.value.strip_prefix(FRAME_EXCLUDES).map(str::to_uppercase) else { return };
    window.partition_by.pop();
    let window_name = Some(Ident::new(format!("{window} EXCLUDE {rows}")));
    *window = WindowSpec { window_name, partition_by: Vec::new(), order_by: Vec::new(), window_frame: None };
}

/// The text of a tree, with the clauses in place of their markers.
pub(crate) fn as_written(text: &str) -> String {
    text.replace(&format!("\"{DISTINCT_SETS}\","), "DISTINCT")
        .replace(&format!(", \"{USING_ALIAS}\"."), ") AS ")
        .replace(&format!(".\"{USING_ALIAS}\")"), "")
}
