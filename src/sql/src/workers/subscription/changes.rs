//! Combines the changes of one table by key, and writes them with one DELETE, a few UPDATEs and one COPY.
//!
//! The publisher omits large values that an UPDATE leaves unchanged. Such a column is left out of the local UPDATE, or keeps the value
//! of the earlier change that is combined with it.

use crate::publisher::quoted;
use crate::workers::keys::{Keyed, LocalColumn};
use bytes::Bytes;
use pg_walstream::ColumnData;
use quiver_base::Result;
use quiver_wire::outgoing::Outgoing;
use std::collections::{BTreeMap, HashMap};

/// The values of a row, in the order of the published columns.
pub(super) type Tuple = Vec<ColumnData>;

/// What is to be done with one key.
#[derive(Default)]
struct Change {
    /// Whether the stored row is deleted first.
    deletes: bool,
    inserted: Option<Tuple>,
    /// New rows are stored in the publisher's order, which keeps ranges of keys together.
    order: usize,
    updated: Option<Tuple>,
}

/// A local table with the changes that have not been written to it.
pub(super) struct Changes {
    /// The table's name as SQL.
    table: String,
    pub(super) columns: Vec<LocalColumn>,
    /// The positions of the columns that identify a row. Without any, a row is found by all its old values.
    pub(super) key: Vec<usize>,
    by_key: HashMap<Vec<Bytes>, Change>,
    /// The inserted rows of a table without a key.
    appended: Vec<Tuple>,
}

fn value(column: &ColumnData) -> Option<&[u8]> {
    (!column.is_null()).then(|| column.as_bytes())
}

impl Changes {
    pub(super) fn new(table: String, columns: Vec<LocalColumn>, key: Vec<usize>) -> Changes {
        Changes { table, columns, key, by_key: HashMap::new(), appended: Vec::new() }
    }

    fn key_of(&self, row: &Tuple) -> Vec<Bytes> {
        self.key.iter().map(|at| row[*at].raw_bytes()).collect()
    }

    /// Takes a new row, none of whose values is omitted.
    pub(super) async fn insert(&mut self, session: &mut Outgoing, row: Tuple) -> Result<()> {
        if self.key.is_empty() {
            self.appended.push(row);
            return Ok(());
        }
        let key = self.key_of(&row);
        if self.by_key.get(&key).is_some_and(|it| it.inserted.is_some() || it.updated.is_some()) {
            self.write(session).await?;
        }
        let order = self.by_key.len();
        let change = self.by_key.entry(key).or_default();
        (change.inserted, change.order) = (Some(row), order);
        Ok(())
    }

    /// Takes the new version of a row. The publisher sends `old` if the key has changed or is large, and for REPLICA IDENTITY FULL.
    pub(super) async fn update(
        &mut self,
        session: &mut Outgoing,
        old: Option<Tuple>,
        mut new: Tuple,
    ) -> Result<()> {
        if let Some(old) = &old {
            let omitted: Vec<usize> = self.key.iter().copied().filter(|at| new[*at].is_unchanged()).collect();
            omitted.into_iter().for_each(|at| new[at] = old[at].clone());
            if self.key.is_empty() || self.key_of(old) != self.key_of(&new) {
                return self.change_at_once(session, old, Some(&new)).await;
            }
        }
        let change = self.by_key.entry(self.key_of(&new)).or_default();
        match change.inserted.as_mut().or(change.updated.as_mut()) {
            Some(row) => row
                .iter_mut()
                .zip(new)
                .filter(|(_, new)| !new.is_unchanged())
                .for_each(|(own, new)| *own = new),
            None if change.deletes => {}
            None => change.updated = Some(new),
        }
        Ok(())
    }

    pub(super) async fn delete(&mut self, session: &mut Outgoing, old: Tuple) -> Result<()> {
        if self.key.is_empty() {
            return self.change_at_once(session, &old, None).await;
        }
        self.by_key.insert(self.key_of(&old), Change { deletes: true, ..Change::default() });
        Ok(())
    }

    /// Updates or deletes one row, after all earlier changes.
    async fn change_at_once(
        &mut self,
        session: &mut Outgoing,
        old: &Tuple,
        new: Option<&Tuple>,
    ) -> Result<()> {
        self.write(session).await?;
        let sent = |row: &Tuple| (0..row.len()).filter(|at| !row[*at].is_unchanged()).collect::<Vec<_>>();
        let found = if self.key.is_empty() { sent(old) } else { self.key.clone() };
        let mut set = new.map(sent).unwrap_or_default();
        // An identity column may refuse even the value that it has.
        set.retain(|at| !found.contains(at) || new.is_some_and(|new| value(&new[*at]) != value(&old[*at])));
        if new.is_some() && set.is_empty() {
            return Ok(());
        }
        let columns: Vec<&LocalColumn> = found.iter().chain(&set).map(|at| &self.columns[*at]).collect();
        let new_values = new.into_iter().flat_map(|new| set.iter().map(move |at| value(&new[*at])));
        let row = found.iter().map(|at| value(&old[*at])).chain(new_values).collect();
        let mut keyed = Keyed::new(&columns, found.len(), &[row]);
        if self.key.is_empty() {
            // Some types have no equality, and equal rows may exist, of which only one changes.
            let same = |(column, value): (&&LocalColumn, &String)| {
                format!(
                    "{}::text IS NOT DISTINCT FROM {value}::{}::text",
                    quoted(&column.name),
                    column.declared_type
                )
            };
            let same: Vec<String> = columns.iter().zip(&keyed.values).take(found.len()).map(same).collect();
            keyed.condition = format!(
                "(t.tableoid, t.ctid) IN (SELECT tableoid, ctid FROM {} WHERE {} LIMIT 1)",
                self.table,
                same.join(" AND ")
            );
        }
        match new {
            Some(_) => self.run_update(session, &columns, found.len(), &keyed).await,
            None => self.run_delete(session, &keyed).await,
        }
    }

    /// Writes all combined changes.
    pub(super) async fn write(&mut self, session: &mut Outgoing) -> Result<()> {
        let (changes, appended) = (std::mem::take(&mut self.by_key), std::mem::take(&mut self.appended));
        let key: Vec<&LocalColumn> = self.key.iter().map(|at| &self.columns[*at]).collect();
        let deleted = changes.iter().filter(|(_, change)| change.deletes);
        let deleted: Vec<Vec<_>> =
            deleted.map(|(key, _)| key.iter().map(|it| Some(&it[..])).collect()).collect();
        if !deleted.is_empty() {
            self.run_delete(session, &Keyed::new(&key, key.len(), &deleted)).await?;
        }
        let mut by_columns: BTreeMap<Vec<usize>, Vec<Vec<_>>> = BTreeMap::new();
        for row in changes.values().filter_map(|change| change.updated.as_ref()) {
            let set = (0..row.len()).filter(|at| !row[*at].is_unchanged() && !self.key.contains(at));
            let places: Vec<usize> = self.key.iter().copied().chain(set).collect();
            let values = places.iter().map(|at| value(&row[*at])).collect();
            by_columns.entry(places).or_default().push(values);
        }
        for (places, rows) in by_columns {
            let columns: Vec<&LocalColumn> = places.iter().map(|at| &self.columns[*at]).collect();
            self.run_update(session, &columns, key.len(), &Keyed::new(&columns, key.len(), &rows)).await?;
        }
        let mut ordered: Vec<&Change> = changes.values().collect();
        ordered.sort_unstable_by_key(|change| change.order);
        let inserted: Vec<&Tuple> =
            ordered.iter().filter_map(|change| change.inserted.as_ref()).chain(&appended).collect();
        if inserted.is_empty() { Ok(()) } else { self.run_copy(session, &inserted).await }
    }

    async fn run_delete(&self, session: &mut Outgoing, keyed: &Keyed<'_>) -> Result<()> {
        session
            .execute(&format!("DELETE FROM {} t {}", self.table, keyed.clauses("USING")), &keyed.parameters)
            .await
            .map(drop)
    }

    /// Sets the columns after the first `keys`.
    async fn run_update(
        &self,
        session: &mut Outgoing,
        columns: &[&LocalColumn],
        keys: usize,
        keyed: &Keyed<'_>,
    ) -> Result<()> {
        let set = columns
            .iter()
            .zip(&keyed.values)
            .skip(keys)
            .map(|(it, value)| format!("{} = {value}", quoted(&it.name)));
        let set: Vec<String> = set.collect();
        if set.is_empty() {
            return Ok(());
        }
        let sql = format!("UPDATE {} t SET {} {}", self.table, set.join(", "), keyed.clauses("FROM"));
        session.execute(&sql, &keyed.parameters).await.map(drop)
    }

    async fn run_copy(&self, session: &mut Outgoing, rows: &[&Tuple]) -> Result<()> {
        let names: Vec<String> = self.columns.iter().map(|it| quoted(&it.name)).collect();
        session.start_copy(&format!("COPY {} ({}) FROM STDIN", self.table, names.join(", "))).await?;
        let mut line = Vec::new();
        for row in rows {
            line.clear();
            for column in *row {
                match value(column) {
                    None => line.extend_from_slice(b"\\N"),
                    Some(text) => escape(text, &mut line),
                }
                line.push(b'\t');
            }
            line.pop();
            line.push(b'\n');
            session.copy(&line).await?;
        }
        session.end_copy().await.map(drop)
    }
}

/// Appends a value in COPY's text format.
fn escape(text: &[u8], out: &mut Vec<u8>) {
    for byte in text {
        match byte {
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            byte => out.push(*byte),
        }
    }
}
