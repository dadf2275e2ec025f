//! Finds the first rows of a table for each of many outer rows, as in `LATERAL (SELECT … WHERE tenant = t.id ORDER BY at DESC LIMIT 3)`.
//! The index is chosen once and read in order for each outer row. The rows that it names are fetched together.

use super::condition::Comparison;
use crate::context::Statement;
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use crate::scan::in_order::Found;
use crate::scan::index_conditions::Constraints;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::physical_plan::ExecutionPlan;
use quiver_base::Result;
use quiver_storage::IndexScan;
use std::sync::Arc;

/// A scan for the first rows of one table that compares columns with values of an outer row.
#[derive(Debug)]
pub(crate) struct FirstRowsScan {
    /// The scan with the conditions that read no outer row.
    scan: CollectionScanExec,
    /// The other conditions, over the table's columns followed by those of the outer row.
    correlated: Vec<Expression>,
    /// The same conditions as the index answers them.
    comparisons: Vec<Comparison>,
}

impl FirstRowsScan {
    /// Returns `None` unless the scan needs only its first rows, and an index can decide each of the `correlated` conditions exactly.
    pub(crate) fn of(scan: &CollectionScanExec, correlated: &[Expression]) -> Option<FirstRowsScan> {
        scan.wanted.as_ref().filter(|wanted| wanted.group_by.is_empty())?;
        let comparisons = correlated.iter().map(|it| Comparison::of(it, scan).filter(|it| it.is_exact));
        let comparisons = comparisons.collect::<Option<_>>()?;
        Some(FirstRowsScan { scan: scan.clone(), correlated: correlated.to_vec(), comparisons })
    }

    /// Returns rows that include the first ones of each outer row, and the outer row of each. Returns `None` if no index finds them, or
    /// if they are more than `rows_max`.
    pub(crate) fn find(
        &self,
        outer: &RecordBatch,
        query: Arc<dyn Statement>,
        rows_max: usize,
    ) -> Result<Option<(Vec<u32>, RecordBatch)>> {
        let (Some(shards), Some(wanted)) = (self.scan.local_shards(query.as_ref())?, &self.scan.wanted)
        else {
            return Ok(None);
        };
        let Some(values) = self.comparisons.iter().map(|it| it.values(outer)).collect::<Option<Vec<_>>>()
        else {
            return Ok(None);
        };
        let constraints = |row| {
            let mut found = Constraints::default();
            self.comparisons
                .iter()
                .zip(&values)
                .all(|(it, values)| it.constrain(values, row, &mut found))
                .then_some((row, found.all))
        };
        let known = (0..outer.num_rows()).filter_map(constraints);
        let Some((_, first)) = known.clone().next() else { return Ok(None) };
        let layout = query.layout(&self.scan.table);
        let filter = self.scan.predicate.as_ref().map(|it| it.prepare(query.as_ref())).transpose()?;
        let Some(mut scan) = IndexScan::choose(&layout, wanted, filter.as_deref(), &first)? else {
            return Ok(None);
        };
        let (mut of, mut found) = (Vec::new(), Found { index: Some(scan.index()), rows: Vec::new() });
        for (_, snapshot) in &shards {
            let (index, mut all) = (snapshot.index_reader(&scan)?, Vec::new());
            for (row, constraints) in known.clone() {
                if of.len().saturating_add(wanted.rows) > rows_max || !scan.rebind(constraints)? {
                    return Ok(None);
                }
                query.check_cancel()?;
                let Some(rows) = index.first_rows(&scan)? else { return Ok(None) };
                of.resize(of.len() + rows.len(), row as u32);
                all.extend(rows);
            }
            found.rows.push(all);
        }
        self.scan.note_partners(query.as_ref(), &self.correlated, outer);
        let Some(rows) = self.scan.fetch_inline(query, &shards, &layout, &found, usize::MAX)? else {
            return Ok(None);
        };
        Ok(Some((of, concat_batches(&self.scan.schema(), &rows)?)))
    }
}
