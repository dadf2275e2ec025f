//! Formats a plan node as a line that fits a terminal. `EXPLAIN VERBOSE` and the JSON format show the omitted details.

use super::long_lists::without_long_lists;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::ExecutionPlan;

/// The width of a plan, in terminal columns.
pub(super) const WIDTH: usize = 100;
/// A detail that would be cut to fewer characters is left out.
const DETAIL_MIN: usize = 16;

/// The placeholder for a filter that does not fit.
const CUT_FILTER: &str = "filter=…, ";

/// Details that say how the engine divides its work, not what it does.
const HIDDEN: [&str; 9] = [
    "preserve_partitioning=",
    "projection=",
    "mode=CollectLeft",
    "mode=Partitioned",
    "mode=Single",
    "mode=[",
    "gby=[]",
    "aggr=[]",
    "skip=0",
];
/// Details that are never cut: they name indexes or count partitions.
const KEPT: [&str; 6] = ["partitions=", "in order of=", "rows by=", "key lookup=", "index=", "join keys="];
/// Details that are the first to be cut.
const LEAST: [&str; 3] = ["columns=", "output=", "metric="];

/// Shortens a node's description to `width` characters, unless the names of its table and indexes need more.
pub(super) fn brief(node: &dyn ExecutionPlan, text: &str, width: usize) -> String {
    let text = without_long_lists(&without_positions(node, text));
    let (name, details) = text.split_once(": ").unwrap_or((&text, ""));
    let name = name.strip_suffix("Exec").unwrap_or(name);
    // A sort also reports a filter, which is only its current bound.
    let is_hidden =
        |detail: &String| begins_with(detail, &HIDDEN) || name == "Sort" && detail.starts_with("filter=");
    let mut details = split(details);
    details.retain(|detail| !is_hidden(detail));
    fitted(name, details, width)
}

/// Rewrites `id@0` and `id@0 as id` to `id`.
fn without_positions(node: &dyn ExecutionPlan, text: &str) -> String {
    let mut columns = Vec::new();
    for input in node.children() {
        columns.extend(input.schema().fields().iter().enumerate().map(|(at, it)| Column::new(it.name(), at)));
    }
    // The closure never fails.
    let _ = node.apply_expressions(&mut |expr| {
        columns.extend(collect_columns(expr));
        Ok(TreeNodeRecursion::Continue)
    });
    // Replace higher positions first, because `id@1` is a prefix of `id@12`.
    columns.sort_by_key(|column| std::cmp::Reverse(column.index()));
    let mut text = text.to_owned();
    for column in columns {
        let name = column.name();
        let placed = format!("{name}@{}", column.index());
        for end in [',', ']'] {
            text = text.replace(&format!("{placed} as {name}{end}"), &format!("{name}{end}"));
        }
        text = text.replace(&placed, name);
    }
    text
}

fn begins_with(detail: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| detail.starts_with(start))
}

/// Splits at commas outside brackets, keeping each detail's separator. A table name also counts as a detail.
fn split(text: &str) -> Vec<String> {
    let (mut details, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, letter) in text.char_indices() {
        match letter {
            '[' | '(' | '{' => depth += 1,
            ']' | ')' | '}' => depth -= 1,
            ' ' => {
                let is_known = begins_with(&text[at + 1..], &KEPT) || begins_with(&text[at + 1..], &LEAST);
                if is_known || depth == 0 && text[..at].ends_with(',') {
                    details.push(text[start..=at].to_owned());
                    (start, depth) = (at + 1, 0);
                }
            }
            _ => {}
        }
    }
    details.push(format!("{}, ", &text[start..]));
    details
}

/// Truncates details, the least informative and the longest first, until the line fits.
fn fitted(name: &str, mut details: Vec<String>, width: usize) -> String {
    loop {
        let line = format!("{name}: {}", details.concat());
        let line = line.trim_end_matches([',', ' ', ':']);
        let excess = line.chars().count().saturating_sub(width);
        let may_cut = |at: &usize| {
            details[*at].ends_with(", ") && details[*at] != CUT_FILTER && !begins_with(&details[*at], &KEPT)
        };
        let next = (0..details.len())
            .filter(may_cut)
            .max_by_key(|at| (begins_with(&details[*at], &LEAST), details[*at].len()));
        let Some(at) = next.filter(|_| excess > 0) else { return line.to_owned() };
        match details[at].chars().count().saturating_sub(excess + "…, ".chars().count()) {
            left @ DETAIL_MIN.. => {
                details[at] = details[at].chars().take(left).chain("…, ".chars()).collect()
            }
            _ if details[at].starts_with("filter=") => details[at] = CUT_FILTER.to_owned(),
            _ => drop(details.remove(at)),
        }
    }
}

/// Items as lines of at most `width` characters.
pub(super) fn wrapped(items: impl Iterator<Item = String>, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for item in items {
        match lines.last_mut().filter(|line| line.len() + item.len() + 2 <= width) {
            Some(line) => line.extend([", ", &item]),
            None => lines.push(item),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_and_indexes_stay_whatever_is_cut() {
        let details =
            "docs columns=[id, title, body], filter=title = (größer AND n > 1000000, rows by=[a, b]";
        let line = |width| fitted("Scan", split(details), width);
        assert_eq!(line(100), format!("Scan: {details}"));
        assert_eq!(line(50), "Scan: docs filter=title = (größer…, rows by=[a, b]");
        assert_eq!(line(10), "Scan: docs filter=…, rows by=[a, b]");
    }
}
