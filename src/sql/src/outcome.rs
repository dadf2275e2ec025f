//! The result of executing a statement.

use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result};
use quiver_cluster::Parcel;
use quiver_exec::Rows;
use quiver_wire::backend::CopyFormat;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The result of a statement: rows, a command tag or a COPY transfer.
pub(crate) enum Outcome {
    /// Rows, then a tag `{tag} {n}` with the number of rows (`SELECT 5`), or the fixed tag.
    Rows { schema: SchemaRef, rows: Rows, tag: Tag },
    /// No rows: a command tag.
    Done(String),
    /// COPY … FROM STDIN: the client sends data.
    CopyIn(Box<dyn CopySink>),
    /// COPY … TO STDOUT, with one CopyData message for each line or binary tuple, and for the header and trailer.
    CopyOut { format: CopyFormat, stream: BoxStream<'static, Result<CopyChunk>> },
}

/// The command tag of a statement that returns rows.
#[derive(Clone, Debug)]
pub(crate) enum Tag {
    /// `SELECT n`, n counted as rows are sent.
    Counted(&'static str),
    /// A fixed tag, such as `INSERT 0 3` with RETURNING.
    Fixed(String),
}

/// A chunk of COPY output: consecutive CopyData messages and the number of rows that they complete.
#[derive(Clone, Debug)]
pub(crate) struct CopyChunk {
    /// Payloads, each sent as one CopyData message.
    pub messages: Vec<Bytes>,
    /// The number of rows in the chunk, for the command tag.
    pub rows: u64,
}

/// What a gateway has to know to withhold the vectors of a COPY.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopyShape {
    pub is_binary: bool,
    pub is_csv: bool,
    pub has_header: bool,
    pub delimiter: u8,
    pub quote: u8,
    pub escape: u8,
    pub null: String,
    /// One for each field of a row.
    pub columns: Vec<CopyColumn>,
    /// The size of a parcel whose placeholders the leader's session can afford.
    pub parcel_bytes: usize,
}

/// What a gateway does with a field of a COPY: it forwards it, or withholds a value of this type and dimension.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum CopyColumn {
    Forwarded,
    Vector(u16),
    Halfvec(u16),
}

/// Receives the data of COPY … FROM STDIN.
pub(crate) trait CopySink: Send {
    /// The format to announce to the client.
    fn format(&self) -> CopyFormat;
    /// Accepts more bytes, which may be split anywhere. Full batches are written immediately, so memory use stays bounded.
    fn data<'a>(&'a mut self, ctx: &'a mut StatementContext<'_>, bytes: Bytes) -> BoxFuture<'a, Result<()>>;
    /// Prepares for data whose vectors a gateway withholds, if the COPY allows that.
    fn allow_bypass(&mut self, _ctx: &StatementContext<'_>) -> Option<CopyShape> {
        None
    }
    /// Writes whole rows whose vectors are in a parcel. All parcels come before any other data.
    fn withheld<'a>(
        &'a mut self,
        _ctx: &'a mut StatementContext<'_>,
        _parcel: Arc<Parcel>,
        _rows: Bytes,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Err(Error::internal("this COPY takes no withheld vectors")) })
    }
    /// Writes the remaining rows and returns the total number received.
    fn finish<'a>(self: Box<Self>, ctx: &'a mut StatementContext<'_>) -> BoxFuture<'a, Result<u64>>;
}
