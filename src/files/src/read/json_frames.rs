//! Turns the single JSON object that pandas writes for a whole data frame into one object for each row.

use crate::json::{items, members};

/// The rows of a frame in the orientation `columns`, which is the default, `split` or `table`. Returns `None` for any other
/// object.
pub(super) fn rows_of_frame(object: &str) -> Option<Vec<String>> {
    let parts = members(object).ok()?;
    match &parts.iter().map(|(key, value)| (key.as_str(), *value)).collect::<Vec<_>>()[..] {
        [("schema", schema), ("data", rows)] if schema.contains("\"pandas_version\"") => {
            Some(items(rows).ok()?.into_iter().map(str::to_owned).collect())
        }
        [("columns", names), ("index", labels), ("data", rows)] => of_split(names, Some(labels), rows),
        [("columns", names), ("data", rows)] => of_split(names, None, rows),
        _ => of_columns(&parts),
    }
}

fn of_split(names: &str, labels: Option<&str>, rows: &str) -> Option<Vec<String>> {
    let names =
        items(names).ok()?.into_iter().map(|name| crate::json::unquoted(name).ok().map(|it| quoted(&it)));
    let names = names.collect::<Option<Vec<_>>>()?;
    let rows = items(rows).ok()?.into_iter().map(|row| items(row).ok()).collect::<Option<Vec<_>>>()?;
    let labels = match labels {
        Some(labels) => items(labels).ok()?.into_iter().map(str::to_owned).collect(),
        None => (0..rows.len()).map(|row| row.to_string()).collect::<Vec<_>>(),
    };
    (labels.len() == rows.len() && rows.iter().all(|row| row.len() == names.len()))
        .then(|| objects(&names, &labels, &rows))
}

/// Each column is an object from the labels of the index to the values.
fn of_columns(columns: &[(String, &str)]) -> Option<Vec<String>> {
    let values = columns.iter().map(|(_, column)| members(column).ok()).collect::<Option<Vec<_>>>()?;
    let labels: Vec<&String> = values.first()?.iter().map(|(label, _)| label).collect();
    let are_numbers =
        labels.iter().all(|label| label.parse::<i64>().is_ok_and(|it| it.to_string() == **label));
    // One row whose values are objects looks alike, but rarely has the same keys in all of them.
    let is_frame = !labels.is_empty()
        && (are_numbers || (columns.len() > 1 && labels.len() > 1))
        && values.iter().all(|column| column.iter().map(|(label, _)| label).eq(labels.iter().copied()));
    if !is_frame {
        return None;
    }
    let names: Vec<String> = columns.iter().map(|(name, _)| quoted(name)).collect();
    let rows: Vec<Vec<&str>> =
        (0..labels.len()).map(|row| values.iter().map(|column| column[row].1).collect()).collect();
    let labels: Vec<String> =
        labels.into_iter().map(|label| if are_numbers { label.clone() } else { quoted(label) }).collect();
    Some(objects(&names, &labels, &rows))
}

/// All arguments are JSON text. The index becomes a column, named as `reset_index` names it, unless it only counts the rows.
fn objects(names: &[String], labels: &[String], rows: &[Vec<&str>]) -> Vec<String> {
    let counts = labels.iter().enumerate().all(|(row, label)| *label == row.to_string());
    let index = ["\"index\"", "\"level_0\""].into_iter().find(|name| names.iter().all(|other| other != name));
    let index = index.filter(|_| !counts);
    let object = |(label, row): (&String, &Vec<&str>)| {
        let stored = names.iter().map(String::as_str).zip(row.iter().copied());
        let members = index.map(|name| (name, label.as_str())).into_iter().chain(stored);
        format!(
            "{{{}}}",
            members.map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(",")
        )
    };
    labels.iter().zip(rows).map(object).collect()
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
