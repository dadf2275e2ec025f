//! Encodes the filter of a search for the query nodes, which evaluate it on their own segments and cache its bitmaps.

use super::codec::{Codec, pack, parse, unpack};
use super::ipc;
use crate::Engine;
use crate::context::FilterEncoder;
use crate::scan::filter::ExprFilter;
use arrow::datatypes::Schema;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion_proto::physical_plan::PhysicalPlanDecodeContext;
use prost::Message;
use quiver_base::ColumnId;
use quiver_storage::{Blob, RowFilter};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
struct SentFilter {
    columns: Vec<ColumnId>,
    /// The field of each column, in the format of [`ipc`].
    fields: Vec<Blob>,
    predicate: Blob,
    /// The gateway's name for the filter's rows. The encoded predicate would not do, because its casts carry the time of their statement.
    cache_key: Option<String>,
}

impl FilterEncoder for Engine {
    fn encode(&self, filter: &dyn RowFilter) -> Option<Vec<u8>> {
        let filter: &ExprFilter = (filter as &dyn Any).downcast_ref()?;
        let encode = || -> Result<Vec<u8>> {
            let (predicate, schema) = filter.condition();
            let bytes = pack(&SentFilter {
                columns: filter.columns().to_vec(),
                fields: schema
                    .fields()
                    .iter()
                    .map(|it| ipc::encode(it.clone(), None))
                    .collect::<Result<_>>()?,
                predicate: Blob(Codec::new(self, None).encode_expr(predicate)?.encode_to_vec()),
                cache_key: filter.cache_key().map(str::to_owned),
            })?;
            // Only the decoder knows the types of all arguments, and so whether a function needs the catalog.
            decode_filter(self, &bytes).map(|_| bytes)
        };
        filter.encoded.get_or_init(|| encode().ok()).clone()
    }
}

pub(super) fn decode_filter(engine: &Engine, bytes: &[u8]) -> Result<Arc<ExprFilter>> {
    let SentFilter { columns, fields, predicate, cache_key } = unpack(bytes)?;
    let schema = Schema::new(fields.iter().map(ipc::field).collect::<Result<Vec<_>>>()?);
    let (codec, task) = (Codec::new(engine, None), TaskContext::from(&engine.bare_state()));
    let context = PhysicalPlanDecodeContext::new(&task, &codec);
    let predicate = codec.decode_expr(&parse(&predicate.0)?, &schema, &context)?;
    Ok(ExprFilter::received(predicate, schema, columns, cache_key))
}
