//! Confines a scan to the rows whose key is among those of a join's outer side.

use super::CollectionScanExec;
use crate::expressions::columns::ScanColumn;
use crate::expressions::lists::{Listed, distinct};
use crate::plan_nodes::Expression;
use crate::scan::key_lookup::{KeyLookup, shards_of_ctid};
use crate::scan::parameterized::fitted;
use arrow::array::ArrayRef;
use arrow::compute::{filter, is_not_null};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::conjunction;
use quiver_base::ColumnId;
use quiver_catalog::{Index, Table};

impl CollectionScanExec {
    /// A copy of the scan that EXPLAIN shows as receiving values for these expressions over the table.
    pub(crate) fn with_join_keys(&self, keys: &[Expression]) -> CollectionScanExec {
        let name = |key: &Expression| match key.downcast_ref::<Column>() {
            Some(column) => column.name().to_owned(),
            None if shards_of_ctid(key).is_some() => "ctid".to_owned(),
            None => key.to_string(),
        };
        let names = keys.iter().map(name).collect::<Vec<_>>().join(", ");
        let names = if keys.len() > 1 { format!("[{names}]") } else { names };
        CollectionScanExec { join_keys: Some(names.into()), ..self.clone() }
    }

    /// A copy of the scan for the rows in which `key` has one of the values; `None` if they do not form a set.
    pub(crate) fn with_partners_of(
        &self,
        key: &Expression,
        values: &ArrayRef,
    ) -> Result<Option<CollectionScanExec>> {
        if let Some(shards) = shards_of_ctid(key) {
            let lookup = KeyLookup::of_ctids(filter(values, &is_not_null(values)?)?, shards);
            return Ok((!lookup.is_too_long()).then(|| self.clone().with_lookup(Some(lookup))));
        }
        let narrow = fitted(values, Operator::Eq, &key.data_type(&self.table_schema)?)?;
        // A value that was rounded has no partner, so a row that is found for it must not count among the first rows.
        let is_exact = narrow.data_type() == values.data_type() || values.data_type().is_integer();
        let values = distinct(&filter(&narrow, &is_not_null(&narrow)?)?)?;
        let wanted = self.wanted_partners.clone().filter(|_| is_exact).or_else(|| self.wanted.clone());
        let scan = CollectionScanExec { wanted, first: Default::default(), ..self.clone() };
        if let Some(index) = self.unique_key_of(key)
            && let lookup = KeyLookup::of_values(index, values.clone())
            && !lookup.is_too_long()
        {
            return Ok(Some(scan.with_lookup(Some(lookup))));
        }
        let Some(is_partner) = Listed::of_values(key, &values, &self.table_schema)? else { return Ok(None) };
        let own = self.predicate.iter().map(|predicate| predicate.expr().clone());
        scan.with_predicate(Some(conjunction(own.chain([is_partner])))).map(Some)
    }

    /// Whether [`Self::with_partners_of`] finds its rows by an index, a unique key or their `ctid`.
    pub(crate) fn looks_up(&self, key: &Expression) -> bool {
        shards_of_ctid(key).is_some() || self.leads_index(key) || self.unique_key_of(key).is_some()
    }

    fn unique_key_of(&self, key: &Expression) -> Option<&Index> {
        match self.table_columns[key.downcast_ref::<Column>()?.index()] {
            ScanColumn::Stored(id) => unique_key(&self.table, id),
            _ => None,
        }
    }

    /// Whether a key over the output is a unique, NOT NULL column.
    pub(crate) fn identifies_rows(&self, key: &Expression) -> bool {
        let id = key.downcast_ref::<Column>().and_then(|column| self.stored_id(column));
        let is_required =
            |id: &ColumnId| self.table.columns.iter().any(|column| column.id == *id && column.not_null);
        id.filter(is_required).is_some_and(|id| unique_key(&self.table, id).is_some())
    }

    /// Whether the operators above the join need only the first of the rows that have a partner.
    pub(crate) fn needs_first_partners(&self) -> bool {
        self.wanted_partners.is_some()
    }
}

/// The unique index on this column alone.
pub(crate) fn unique_key(table: &Table, column: ColumnId) -> Option<&Index> {
    table.indexes.iter().find(|index| {
        let [key] = index.columns.as_slice() else { return false };
        index.is_strict_key() && key.column == column
    })
}
