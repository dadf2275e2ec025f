//! Applies the keys of the sort above a search to its ties, before their other columns are fetched. In `ORDER BY score, id`, all
//! rows without a query word tie, and fetching their texts and vectors would read the whole table.

use super::hits::Hits;
use super::output::Outputs;
use super::run::{Execution, FETCHED_ROWS};
use arrow::compute::SortOptions;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use quiver_base::Result;
use quiver_functions::unsigned_zeros;
use quiver_types::from_datafusion;
use std::collections::BTreeMap;

/// The keys of a top-k sort, over the columns of the searched table.
#[derive(Clone, Debug)]
pub(super) struct SortKeys {
    pub(super) values: Outputs,
    pub(super) options: Vec<SortOptions>,
}

impl SortKeys {
    /// Whether [`Self::first_of`] would save work, and can read its columns. Query nodes send only those of the output.
    pub(super) fn are_useful(&self, run: &Execution<'_>, hits: &Hits) -> bool {
        let (own, all) = (self.values.fetched(), run.outputs.fetched());
        hits.len() > run.search.wanted.k.saturating_mul(2).max(FETCHED_ROWS)
            && own.len() < all.len()
            && own.iter().all(|column| all.contains(column))
    }

    /// The first k hits by the keys, and those that equal the last of them in all keys. They keep their order.
    pub(super) fn first_of(&self, run: &Execution<'_>, hits: &Hits) -> Result<Hits> {
        let (mut first, mut count) = (BTreeMap::<Vec<u8>, Vec<usize>>::new(), 0);
        let k = run.search.wanted.k;
        for start in (0..hits.len()).step_by(FETCHED_ROWS) {
            run.statement.check_cancel()?;
            let positions = start..hits.len().min(start + FETCHED_ROWS);
            let rows = hits.fetch(&run.search.source, positions.clone(), self.values.fetched())?;
            let keys = self.encoded(&rows).map_err(from_datafusion)?;
            for (at, key) in positions.zip(keys.iter()) {
                if count >= k && first.last_key_value().is_some_and(|(last, _)| key.data() > last.as_slice())
                {
                    continue;
                }
                first.entry(key.data().to_vec()).or_default().push(at);
                count += 1;
                if let Some(last) = first.last_entry().filter(|last| count - last.get().len() >= k) {
                    count -= last.remove().len();
                }
            }
        }
        let mut positions: Vec<usize> = first.into_values().flatten().collect();
        positions.sort_unstable();
        let mut kept = Hits::default();
        kept.append(hits, positions);
        Ok(kept)
    }

    /// The keys of each row as bytes that compare as the sort does, for which -0 equals 0.
    fn encoded(&self, rows: &RecordBatch) -> datafusion::error::Result<Rows> {
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for (key, options) in self.values.exprs().zip(&self.options) {
            let values = unsigned_zeros(&key.evaluate(rows)?.into_array(rows.num_rows())?);
            fields.push(SortField::new_with_options(values.data_type().clone(), *options));
            columns.push(values);
        }
        Ok(RowConverter::new(fields)?.convert_columns(&columns)?)
    }
}
