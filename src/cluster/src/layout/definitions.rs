//! Sends a table's definition to a query node, which derives the same layout from it as the gateway.

use super::Layouts;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, IndexId, Result};
use quiver_catalog::{Index, Table};
use quiver_storage::TableLayout;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The most definitions that a query node caches.
const RECEIVED_MAX: usize = 16_384;

/// A table as the catalog stores it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    /// A hash of everything that the layout depends on.
    pub(crate) digest: u128,
    /// The table as JSON. It is omitted for a node that probably knows the digest.
    json: Option<String>,
    /// The indexes that the definition omits, because a query node cannot compile them or would number their columns differently.
    #[serde(skip)]
    pub(crate) left_out: Vec<IndexId>,
}

impl Definition {
    fn of(table: &Table, layout: &TableLayout, layouts: &Layouts) -> Result<Definition> {
        let (whole, mut table, compiler) = (table, table.clone(), layouts.compiler());
        let needs_catalog = |index: &mut Index| compiler.is_some_and(|it| it.needs_catalog(whole, index));
        let mut left_out: Vec<IndexId> =
            table.indexes.extract_if(.., needs_catalog).map(|index| index.id).collect();
        // A computed column whose id is taken gets the next free one. Without the index that has taken it, a node would give the column
        // that id, and read the other index's files for it.
        while !left_out.is_empty() {
            let (theirs, _) = layouts.build(&table);
            let differs = |index: &Index| computed_ids(&theirs, index) != computed_ids(layout, index);
            let Some(at) = table.indexes.iter().position(differs) else { break };
            left_out.push(table.indexes.remove(at).id);
        }
        let unwritable =
            |cause| Error::internal(format!("could not encode the definition of a table: {cause}"));
        let covered = serde_json::to_vec(&(table.id, &table.columns, &table.indexes, &table.options));
        let json = serde_json::to_string(&table).map_err(unwritable)?;
        Ok(Definition { digest: xxh3_128(&covered.map_err(unwritable)?), json: Some(json), left_out })
    }

    /// The definition for a node, with only the digest if `is_known` says that the node has it.
    pub(crate) fn unless_known(&self, is_known: impl Fn(u128) -> bool) -> Definition {
        Definition {
            digest: self.digest,
            json: self.json.as_ref().filter(|_| !is_known(self.digest)).cloned(),
            left_out: Vec::new(),
        }
    }
}

/// The ids of the columns that a layout computes for an index. These columns have the name of their index.
fn computed_ids(layout: &TableLayout, index: &Index) -> Vec<ColumnId> {
    let own = layout.computed.iter().filter(|column| *column.def.field.name() == index.name);
    own.map(|column| column.def.id).collect()
}

impl Layouts {
    /// The definition of a table that has this layout.
    pub(crate) fn definition(&self, table: &Table, layout: &Arc<TableLayout>) -> Result<Arc<Definition>> {
        let cell = self.entries.lock().get(&table.id).and_then(|variants| {
            Some(variants.iter().find(|entry| Arc::ptr_eq(&entry.layout, layout))?.definition.clone())
        });
        let cell = cell.unwrap_or_default();
        if let Some(definition) = cell.get() {
            return Ok(definition.clone());
        }
        let definition = Arc::new(Definition::of(table, layout, self)?);
        Ok(cell.get_or_init(|| definition).clone())
    }
}

/// A table with its layout.
pub(crate) type ReceivedTable = (Arc<Table>, Arc<TableLayout>);

/// The tables that gateways have described to a query node.
#[derive(Debug)]
pub(crate) struct ReceivedTables {
    layouts: Arc<Layouts>,
    by_digest: Mutex<HashMap<u128, ReceivedTable>>,
}

impl ReceivedTables {
    pub(crate) fn new(layouts: Arc<Layouts>) -> ReceivedTables {
        ReceivedTables { layouts, by_digest: Mutex::default() }
    }

    /// Returns the table and its layout, or `None` if only the digest was sent and this node does not know it.
    pub(crate) fn get(&self, definition: &Definition) -> Result<Option<ReceivedTable>> {
        if let Some(known) = self.by_digest.lock().get(&definition.digest) {
            return Ok(Some(known.clone()));
        }
        let Some(json) = &definition.json else { return Ok(None) };
        let table: Arc<Table> = serde_json::from_str(json).map(Arc::new).map_err(|cause| {
            Error::internal(format!("could not decode the definition of a table: {cause}"))
        })?;
        let received = (table.clone(), self.layouts.of(&table));
        let mut by_digest = self.by_digest.lock();
        if by_digest.len() >= RECEIVED_MAX {
            by_digest.clear();
        }
        by_digest.insert(definition.digest, received.clone());
        Ok(Some(received))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use crate::layout::{IndexCompiler, KeyPart};
    use crate::tests::Node;
    use quiver_storage::{ComputedValues, Indexed};

    #[derive(Debug)]
    struct FirstNeedsCatalog;

    impl IndexCompiler for FirstNeedsCatalog {
        fn compile_key(&self, _: &Table, _: &Index, _: KeyPart) -> Result<Arc<dyn ComputedValues>> {
            Err(Error::internal("only the ids of the columns matter"))
        }

        fn compile(&self, _: &Table, _: &Index) -> Result<Indexed> {
            Ok(Indexed::Unknown)
        }

        fn needs_catalog(&self, _: &Table, index: &Index) -> bool {
            index.name == "first"
        }
    }

    #[tokio::test]
    async fn an_index_that_a_node_would_renumber_is_left_out() {
        let node = Node::new().await;
        let mut table = Table::clone(&*node.table("t").await);
        let key = table.indexes[0].clone();
        let index = |id, name: &str| Index {
            id: IndexId(id),
            name: name.to_owned(),
            nulls_equal: true,
            ..key.clone()
        };
        // The ids of computed columns repeat after 49,151 index ids.
        table.indexes = vec![index(100, "first"), index(49_251, "colliding"), index(200, "other")];
        let (table, layouts) = (Arc::new(table), Layouts::default());
        layouts.set_compiler(Arc::new(FirstNeedsCatalog));
        let definition = layouts.definition(&table, &layouts.of(&table)).unwrap();
        assert_eq!(definition.left_out, [IndexId(100), IndexId(49_251)]);
    }
}
