//! Encodes the plan of a stage with datafusion-proto, and decodes it for a task.
//!
//! datafusion-distributed's own codec would look functions up by name, while most of Quiver's are closures over types and settings. So the
//! channel receives plans as they are, and this codec passes only the network operators on to that one.

use super::broadcast_limit::BroadcastLimitExec;
use crate::expressions::resolve::Unknowns;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::CollectionScanExec;
use crate::workarounds::join_input_order::UnorderedExec;
use crate::{CollectionTable, Engine};
use arrow::datatypes::Schema;
use datafusion::common::{internal_datafusion_err, internal_err, not_impl_datafusion_err, not_impl_err};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, WindowUDF};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion_distributed::{BroadcastExec, DistributedCodec, NetworkBoundaryExt};
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt, PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::physical_plan_node::PhysicalPlanType;
use datafusion_proto::protobuf::{PhysicalExprNode, PhysicalExtensionNode, PhysicalPlanNode};
use prost::Message;
use quiver_base::SqlType;
use quiver_catalog::Table;
use quiver_functions::{PortableAggregate, PortableWindow};
use quiver_storage::{Blob, TableLayout};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The codec for the plan of one stage.
#[derive(Debug)]
pub(super) struct Codec {
    pub(super) engine: Engine,
    /// Whether the statement's scalar subqueries have run and the stages below have their nodes. Until then, plans are encoded only on trial.
    pub(super) is_running: bool,
    /// The depth of the expression that is being encoded.
    pub(super) depth: AtomicUsize,
    source: Option<Source>,
}

/// The table that the scan of a decoded plan reads.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) table: Arc<Table>,
    pub(super) layout: Option<Arc<TableLayout>>,
    /// About how many rows the task has.
    pub(super) rows: Option<u64>,
}

/// An operator that datafusion-proto does not know, without its inputs.
#[derive(Debug, Serialize, Deserialize)]
enum Extension {
    /// The columns and those of them that are only tested for NULL, by position among the table's, and the encoded filter.
    Scan([Vec<usize>; 2], Option<Blob>),
    Unordered,
    BroadcastLimit(usize),
    /// An operator of datafusion-distributed, in its own encoding.
    Network(Blob),
}

impl Codec {
    /// A codec for a plan that is about to run.
    pub(super) fn new(engine: &Engine, source: Option<Source>) -> Codec {
        Codec { engine: engine.clone(), is_running: true, depth: AtomicUsize::new(0), source }
    }

    /// Checks that another node can decode the plan of a stage, with a result of the same SQL types.
    pub(super) fn check(engine: &Engine, plan: &Plan, table: Option<Arc<Table>>) -> Result<()> {
        let source = table.map(|table| Source { table, layout: None, rows: None });
        let codec = Codec { is_running: false, ..Codec::new(engine, source) };
        let decoded = codec.decode(&codec.encode(plan)?, &TaskContext::from(&engine.bare_state()))?;
        match has_types_of(&decoded.schema(), &plan.schema()) {
            true => Ok(()),
            false => not_impl_err!("another node would return other types from {}", plan.name()),
        }
    }

    pub(super) fn encode(&self, plan: &Plan) -> Result<Vec<u8>> {
        Ok(self.execution_plan_to_proto(plan, self)?.encode_to_vec())
    }

    pub(super) fn decode(&self, bytes: &[u8], task: &TaskContext) -> Result<Plan> {
        self.proto_to_execution_plan(&parse(bytes)?, &PhysicalPlanDecodeContext::new(task, self))
    }

    /// Encodes a scan's filter, simplified with this run's parameters so that statistics and indexes can serve it.
    fn encode_filter(&self, filter: &Expression, schema: &Schema) -> Result<Blob> {
        let filter = match Unknowns::of(filter)? {
            unknowns if unknowns.any() && self.is_running => unknowns.resolve(filter, schema)?,
            _ => filter.clone(),
        };
        Ok(Blob(self.encode_expr(&filter)?.encode_to_vec()))
    }

    fn decode_scan(
        &self,
        [columns, null_tested]: [Vec<usize>; 2],
        filter: Option<Blob>,
        task: &TaskContext,
    ) -> Result<Plan> {
        let Some(Source { table, layout, rows }) = &self.source else {
            return internal_err!("a task has a scan but no table");
        };
        let partitions = task.session_config().target_partitions();
        let scan = CollectionTable::new(table.clone(), false).plain_scan(columns, partitions)?;
        let context = PhysicalPlanDecodeContext::new(task, self);
        let filter = filter.map(|filter| self.decode_expr(&parse(&filter.0)?, &scan.table_schema, &context));
        let scan = scan.with_predicate(filter.transpose()?)?.with_null_tested(null_tested)?;
        Ok(Arc::new(scan.with_layout(layout.clone()).with_rows_estimate(*rows, None)))
    }
}

/// Whether two schemas have the same Arrow and SQL types.
pub(super) fn has_types_of(schema: &Schema, other: &Schema) -> bool {
    let types = |schema: &Schema| {
        schema.fields().iter().map(|it| (it.data_type().clone(), SqlType::of_field(it))).collect::<Vec<_>>()
    };
    types(schema) == types(other)
}

fn is_extension(plan: &Plan) -> bool {
    plan.is::<CollectionScanExec>()
        || plan.is::<UnorderedExec>()
        || plan.is::<BroadcastLimitExec>()
        || plan.is::<BroadcastExec>()
        || plan.is_network_boundary()
}

impl PhysicalProtoConverterExtension for Codec {
    fn execution_plan_to_proto(
        &self,
        plan: &Plan,
        _codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalPlanNode> {
        if plan.is_network_boundary() && !self.is_running {
            let partitions = plan.output_partitioning().partition_count();
            let leaf: Plan = Arc::new(EmptyExec::new(plan.schema()).with_partitions(partitions));
            return self.execution_plan_to_proto(&leaf, self);
        }
        // datafusion-proto would encode the inputs of an extension without this method.
        if is_extension(plan) {
            let mut node = Vec::new();
            self.try_encode(plan.clone(), &mut node, self)?;
            let inputs = plan.children().into_iter().map(|input| self.execution_plan_to_proto(input, self));
            let extension = PhysicalExtensionNode { node, inputs: inputs.collect::<Result<_>>()? };
            return Ok(PhysicalPlanNode { physical_plan_type: Some(PhysicalPlanType::Extension(extension)) });
        }
        let mut node = PhysicalPlanNode::try_from_physical_plan_with_converter(plan.clone(), self, self)?;
        // A decoded sort makes a dynamic filter of its own, and no scan receives that of an aggregate.
        match &mut node.physical_plan_type {
            Some(PhysicalPlanType::Sort(sort)) => sort.dynamic_filter = None,
            Some(PhysicalPlanType::Aggregate(aggregate)) => aggregate.dynamic_filter = None,
            _ => {}
        }
        Ok(node)
    }

    fn proto_to_execution_plan(
        &self,
        node: &PhysicalPlanNode,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Plan> {
        self.default_proto_to_execution_plan(node, context)
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Expression,
        _codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalExprNode> {
        self.encode_expr(expr)
    }

    fn proto_to_physical_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Expression> {
        self.decode_expr(node, schema, context)
    }
}

impl PhysicalExtensionCodec for Codec {
    fn try_encode(
        &self,
        plan: Plan,
        bytes: &mut Vec<u8>,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let extension = if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
            let filter = scan.predicate.as_ref().map(|it| self.encode_filter(it.expr(), &scan.table_schema));
            Extension::Scan([scan.projection.to_vec(), scan.null_tested.clone()], filter.transpose()?)
        } else if plan.is::<UnorderedExec>() {
            Extension::Unordered
        } else if let Some(limit) = plan.downcast_ref::<BroadcastLimitExec>() {
            Extension::BroadcastLimit(limit.bytes_max)
        } else {
            let mut own = Vec::new();
            DistributedCodec.try_encode(plan, &mut own, converter)?;
            Extension::Network(Blob(own))
        };
        *bytes = pack(&extension)?;
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Plan],
        task: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        match (unpack(bytes)?, inputs) {
            (Extension::Scan(columns, filter), []) => self.decode_scan(columns, filter, task),
            (Extension::Unordered, [input]) => Ok(UnorderedExec::lasting(input.clone())),
            (Extension::BroadcastLimit(bytes_max), [input]) => {
                Ok(Arc::new(BroadcastLimitExec { input: input.clone(), bytes_max }))
            }
            (Extension::Network(own), _) => DistributedCodec.try_decode(&own.0, inputs, task, converter),
            _ => internal_err!("an operator of a task has the wrong number of inputs"),
        }
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, bytes: &mut Vec<u8>) -> Result<()> {
        let portable = PortableAggregate::of(function, self.engine.functions());
        *bytes = pack(&portable.ok_or_else(|| unportable(function.name()))?)?;
        Ok(())
    }

    fn try_decode_udaf(&self, name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        unpack::<PortableAggregate>(bytes)?.make(self.engine.functions()).ok_or_else(|| unportable(name))
    }

    fn try_encode_udwf(&self, function: &WindowUDF, bytes: &mut Vec<u8>) -> Result<()> {
        let portable = PortableWindow::of(function, self.engine.functions());
        *bytes = pack(&portable.ok_or_else(|| unportable(function.name()))?)?;
        Ok(())
    }

    fn try_decode_udwf(&self, name: &str, bytes: &[u8]) -> Result<Arc<WindowUDF>> {
        unpack::<PortableWindow>(bytes)?.make(self.engine.functions()).ok_or_else(|| unportable(name))
    }
}

fn unportable(name: &str) -> datafusion::error::DataFusionError {
    not_impl_datafusion_err!("no other node can compute {name}")
}

pub(super) fn parse<T: Message + Default>(bytes: &[u8]) -> Result<T> {
    T::decode(bytes).map_err(|cause| internal_datafusion_err!("cannot read a plan: {cause}"))
}

/// Encodes the payload of an extension.
pub(super) fn pack(payload: &impl Serialize) -> Result<Vec<u8>> {
    rmp_serde::to_vec(payload).map_err(|cause| internal_datafusion_err!("cannot write a plan: {cause}"))
}

/// Decodes the payload of an extension.
pub(super) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    rmp_serde::from_slice(bytes).map_err(|cause| internal_datafusion_err!("cannot read a plan: {cause}"))
}
