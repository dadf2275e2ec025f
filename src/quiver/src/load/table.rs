//! The table of a load: its definition if it is new, and which of its columns each column of a file fills.

use super::parts::Part;
use super::source::Source;
use super::{Load, invalid};
use crate::client::{failed, quoted};
use indicatif::ProgressBar;
use quiver_base::Result;
use quiver_files::{Format, Guess, NPY_COLUMN, is_byte_list, match_names};
use tokio_postgres::Client;

const COLUMNS: &str = "SELECT a.attname::text, t.typname::text, a.attgenerated <> '', a.atthasdef OR a.attidentity <> '' \
    FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid \
    WHERE a.attrelid = pg_catalog.to_regclass($1::text) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

pub(super) struct Table {
    /// The quoted name.
    pub(super) name: String,
    columns: Vec<Column>,
}

#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) type_name: String,
    is_generated: bool,
    has_default: bool,
}

impl Table {
    pub(super) async fn find(client: &Client, name: &str) -> Result<Option<Table>> {
        let rows = client.query(COLUMNS, &[&name]).await.map_err(|cause| failed(&cause))?;
        let columns = rows.iter().map(|row| Column {
            name: row.get(0),
            type_name: row.get(1),
            is_generated: row.get(2),
            has_default: row.get(3),
        });
        Ok((!rows.is_empty()).then(|| Table { name: name.to_owned(), columns: columns.collect() }))
    }

    /// The positions of the file's columns that are loaded, each with its target. Skipped columns are reported through `remark`.
    pub(super) fn targets(&self, source: &Source, remark: impl Fn(String)) -> Result<Vec<(usize, Column)>> {
        let (names, own) =
            (source.names(), self.columns.iter().map(|it| it.name.as_str()).collect::<Vec<_>>());
        let mut targets = match_names(&names, &own)?;
        let mut unfilled: Vec<usize> = (0..own.len())
            .filter(|at| !targets.contains(&Some(*at)) && !self.columns[*at].has_default)
            .collect();
        let vectors: Vec<usize> = unfilled
            .iter()
            .copied()
            .filter(|at| matches!(&*self.columns[*at].type_name, "vector" | "halfvec"))
            .collect();
        if source.ends_with_npy
            && names.last() == Some(&NPY_COLUMN)
            && let (Some(target @ None), [only]) = (targets.last_mut(), &vectors[..])
        {
            *target = Some(*only);
            unfilled.retain(|at| at != only);
        }
        let unfilled = unfilled.iter().map(|at| quoted(own[*at])).collect::<Vec<_>>().join(", ");
        let mut loaded = Vec::new();
        for (at, (name, target)) in names.iter().zip(targets).enumerate() {
            match target.map(|target| &self.columns[target]) {
                Some(column) if column.is_generated => {
                    remark(format!("skipped column \"{name}\", which the table generates"))
                }
                Some(column) => loaded.push((at, column.clone())),
                None if unfilled.is_empty() => {
                    remark(format!("skipped column \"{name}\", which the table does not have"))
                }
                // It may be one of the unfilled columns under another name.
                None => {
                    return Err(invalid(format!(
                        "the table has no column \"{name}\", and the file lacks {unfilled}"
                    ))
                    .with_hint("Match columns with --rename FROM=TO, or leave one out with --ignore."));
                }
            }
        }
        if !unfilled.is_empty() && !loaded.is_empty() {
            remark(format!("the file lacks {unfilled}, which will be NULL"));
        }
        Ok(loaded)
    }
}

/// The CREATE TABLE for the columns of all files.
pub(super) fn definition(load: &Load, table: &str, parts: &[Part], progress: &ProgressBar) -> Result<String> {
    let (mut columns, mut is_npy_alone) = (Vec::new(), true);
    for part in parts {
        progress.set_message(format!("examining {}", part.file.name()));
        let mut source = Source::open(load, part)?;
        is_npy_alone &= source.reader.format() == Format::Npy && part.column.is_none();
        let is_untold = |name: &String| load.types.iter().all(|(column, _)| column != name);
        for field in source.schema.fields().iter().filter(|_| columns.is_empty() && !source.ends_with_npy) {
            if is_byte_list(field.data_type()) && is_untold(field.name()) {
                let name = field.name();
                progress.suspend(|| {
                    eprintln!(
                        "column \"{name}\" has bytes, which are loaded as numbers; for Milvus's float16, binary or \
                         bfloat16 vectors, use --type '{name}=halfvec(n)', --type '{name}=bit(n)' or --bfloat16 {name}"
                    );
                });
            }
        }
        examine(&mut source, part, &mut columns, progress)?;
    }
    if columns.is_empty() {
        return Err(parts[0].file.locate(invalid("the file is empty, so it has no columns for a new table")));
    }
    if let Some((name, _)) = load.types.iter().find(|(name, _)| columns.iter().all(|(own, _)| own != name)) {
        return Err(invalid(format!("--type names the column \"{name}\", which no file has")));
    }
    let mut items = Vec::new();
    if is_npy_alone {
        // The vectors have no other key than their index in the matrix.
        let key = if load.key.is_empty() { " PRIMARY KEY" } else { "" };
        items.push(format!("\"id\" bigint GENERATED BY DEFAULT AS IDENTITY (MINVALUE 0 START 0){key}"));
    }
    for (name, guess) in &columns {
        let given = load.types.iter().rfind(|(column, _)| column == name).map(|(_, ty)| ty.clone());
        items.push(format!("{} {}", quoted(name), given.unwrap_or_else(|| guess.choose(name).to_string())));
    }
    if !load.key.is_empty() {
        items.push(format!(
            "PRIMARY KEY ({})",
            load.key.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(format!("CREATE TABLE {table} ({})", items.join(", ")))
}

/// Adds the columns of a file, and reads as many of its rows as their types require.
fn examine(
    source: &mut Source,
    part: &Part,
    columns: &mut Vec<(String, Guess)>,
    progress: &ProgressBar,
) -> Result<()> {
    let (schema, names, before) = (source.schema.clone(), source.names(), progress.position());
    let known: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    // Matching the file with itself finds repeated names.
    let targets = match_names(&names, &names)
        .and(match_names(&names, &known))
        .map_err(|error| part.file.locate(error))?;
    let mut fields = Vec::new();
    for (field, target) in schema.fields().iter().zip(targets) {
        let at = target.unwrap_or_else(|| {
            columns.push((field.name().clone(), Guess::default()));
            columns.len() - 1
        });
        columns[at].1.see_field(field);
        fields.push((at, field));
    }
    while fields.iter().any(|(at, field)| columns[*at].1.needs_values(field)) {
        let Some(rows) = source.next_rows()? else { break };
        for ((at, field), values) in fields.iter().zip(rows.batch.columns()) {
            columns[*at].1.see_values(field, values).map_err(|error| part.file.locate(error))?;
        }
        progress.set_position(before + source.bytes_read());
    }
    progress.set_position(before + part.bytes());
    Ok(())
}
