//! The results of the queries that run at most once in a statement. The operator that reads them is in `effects/shared_query.rs`.

use arrow::record_batch::RecordBatch;
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::RowStore;
use quiver_types::{from_datafusion, to_datafusion};
use std::sync::{Arc, Weak};

/// A result, or `None` if its query has not begun. One reader at a time pulls further rows.
type Slot = Arc<tokio::sync::Mutex<Option<SharedResult>>>;

#[derive(Default)]
struct Results {
    slots: Mutex<Vec<(u64, Slot)>>,
    /// What the unfinished queries need. It is dropped after them, because it is declared after them.
    kept: Mutex<Vec<Box<dyn Send>>>,
}

/// The results of one statement, by the ids of their queries.
#[derive(Clone)]
pub struct SharedRows(Handle);

quiver_base::opaque_debug!(SharedRows);

#[derive(Clone)]
enum Handle {
    Owning(Arc<Results>),
    /// For a query that is one of them.
    Inner(Weak<Results>),
}

impl Default for SharedRows {
    fn default() -> SharedRows {
        SharedRows(Handle::Owning(Arc::default()))
    }
}

impl SharedRows {
    /// The same results, for a holder that must not keep them alive.
    pub(crate) fn downgraded(&self) -> SharedRows {
        match &self.0 {
            Handle::Owning(results) => SharedRows(Handle::Inner(Arc::downgrade(results))),
            Handle::Inner(_) => self.clone(),
        }
    }

    /// Keeps a value for as long as any of these queries may be continued.
    pub fn keep(&self, value: impl Send + 'static) -> Result<()> {
        self.results()?.kept.lock().push(Box::new(value));
        Ok(())
    }

    fn results(&self) -> Result<Arc<Results>> {
        match &self.0 {
            Handle::Owning(results) => Ok(results.clone()),
            Handle::Inner(results) => {
                results.upgrade().ok_or_else(|| exec_datafusion_err!("the statement has ended"))
            }
        }
    }

    pub(crate) fn result(&self, id: u64) -> Result<Slot> {
        let results = self.results()?;
        let mut results = results.slots.lock();
        let at = results.iter().position(|(known, _)| *known == id).unwrap_or_else(|| {
            results.push((id, Slot::default()));
            results.len() - 1
        });
        Ok(results[at].1.clone())
    }
}

/// The rows that a query has returned so far.
pub(crate) struct SharedResult {
    pub(crate) batches: RowStore,
    /// `None` once the query has ended.
    pub(crate) rest: Option<SendableRecordBatchStream>,
}

impl SharedResult {
    /// The batch at a position, which is at most one beyond those that are known.
    pub(crate) async fn batch(&mut self, position: usize) -> Result<Option<RecordBatch>> {
        if let Some(rest) = self.rest.as_mut().filter(|_| position == self.batches.len()) {
            match rest.try_next().await {
                Ok(Some(batch)) => self.batches.push(batch).map_err(to_datafusion)?,
                Ok(None) => self.rest = None,
                // This reader may not need the value, and the next one must not take the error for the end of the rows.
                Err(error) => {
                    let (error, schema) = (from_datafusion(error), rest.schema());
                    let again = stream::repeat(error.clone()).map(|it| Err(to_datafusion(it)));
                    *rest = Box::pin(RecordBatchStreamAdapter::new(schema, again));
                    return Err(to_datafusion(error));
                }
            }
        }
        (position < self.batches.len()).then(|| self.batches.get(position).map_err(to_datafusion)).transpose()
    }
}
