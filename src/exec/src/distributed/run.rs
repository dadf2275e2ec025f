//! Runs a fragment over some rows of its table: on a query node, or on the gateway for the rows that no query node takes.

use super::fragment::{BuildSide, Fragment};
use super::ipc;
use crate::Engine;
use crate::context::FragmentStatement;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use futures::stream::BoxStream;
use quiver_base::{MemoryBudget, Result};
use quiver_cluster::{FragmentInput, FragmentRunner};
use quiver_types::from_datafusion;
use std::sync::Arc;

impl Fragment {
    /// Starts the fragment. Its result is one stream, which is sorted if it ends with a sort.
    pub(super) fn start(
        &self,
        engine: &Engine,
        builds: &[BuildSide],
        input: FragmentInput,
    ) -> datafusion::error::Result<SendableRecordBatchStream> {
        let plan = self.plan(engine, &input.table, Some(input.layout.clone()), builds)?;
        execute_stream(plan, Arc::new(engine.task(Arc::new(FragmentStatement::new(input)))))
    }
}

impl FragmentRunner for Engine {
    fn run(
        &self,
        fragment: Vec<u8>,
        input: FragmentInput,
        memory: &Arc<MemoryBudget>,
    ) -> Result<BoxStream<'static, Result<Vec<u8>>>> {
        let (fragment, builds) = Fragment::decode(&fragment).map_err(from_datafusion)?;
        let limited = (!memory.quotas().is_empty()).then(|| Engine::new(memory.clone())).transpose()?;
        let batches =
            fragment.start(limited.as_deref().unwrap_or(self), &builds, input).map_err(from_datafusion)?;
        let encoded = batches.map(|batch| batch.and_then(|batch| ipc::encode(&batch.schema(), &[batch])));
        Ok(encoded.map(|batch| batch.map_err(from_datafusion)).boxed())
    }
}
