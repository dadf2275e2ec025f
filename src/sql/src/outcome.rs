//! What a statement gives back.

use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_exec::Rows;
use quiver_wire::backend::CopyFormat;

/// What executing a statement gave.
pub(crate) enum Outcome {
    /// Rows, then a tag `{tag} {n}` with the number of rows (`SELECT 5`), or the fixed tag.
    Rows { schema: SchemaRef, rows: Rows, tag: Tag },
    /// No rows: a command tag.
    Done(String),
    /// COPY … FROM STDIN: the client sends data.
    CopyIn(Box<dyn CopySink>),
    /// COPY … TO STDOUT: one item a CopyData message (a line, or a binary tuple; the header and trailer too).
    CopyOut { format: CopyFormat, stream: BoxStream<'static, Result<CopyChunk>> },
}

/// The command tag of a statement that returns rows.
#[derive(Clone, Debug)]
pub(crate) enum Tag {
    /// `SELECT n`, n counted as rows are sent.
    Counted(&'static str),
    /// As it is: `INSERT 0 3` with RETURNING.
    Fixed(String),
}

/// A piece of COPY output: CopyData messages one after the other, with how many rows they complete.
#[derive(Clone, Debug)]
pub(crate) struct CopyChunk {
    /// Payloads, each sent as one CopyData message.
    pub messages: Vec<Bytes>,
    /// Rows among them, for the tag.
    pub rows: u64,
}

/// Takes the data of COPY … FROM STDIN.
pub(crate) trait CopySink: Send {
    /// What to tell the client.
    fn format(&self) -> CopyFormat;
    /// Takes more bytes; their borders mean nothing. Writes full batches as it goes, so that what it holds stays bounded.
    fn data<'a>(&'a mut self, ctx: &'a mut StatementContext<'_>, bytes: Bytes) -> BoxFuture<'a, Result<()>>;
    /// The end: writes what is left and returns how many rows came in.
    fn finish<'a>(self: Box<Self>, ctx: &'a mut StatementContext<'_>) -> BoxFuture<'a, Result<u64>>;
}
