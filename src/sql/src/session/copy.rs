//! Handles the protocol messages of COPY FROM STDIN.

use super::Session;
use super::bypass::Note;
use super::guard::{Watch, guarded, waiting};
use crate::outcome::CopySink;
use crate::statement::without_hidden_values;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::Parcel;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::Message;
use quiver_wire::{backend, frontend};
use std::sync::Arc;

impl Session {
    /// Receives COPY data until the client sends CopyDone, and returns the command tag.
    pub(super) async fn copy_in(
        &mut self,
        conn: &mut Connection,
        mut sink: Box<dyn CopySink>,
        watch: &Watch,
    ) -> Result<String> {
        self.tell(conn);
        if self.gateway.is_some()
            && let Some(shape) = sink.allow_bypass(&self.context(watch, true)?)
        {
            Session::offer_bypass(conn, shape);
        }
        backend::copy_response(&mut conn.output.buffer, b'G', sink.format());
        conn.output.flush().await?;
        let (info, begun) = (self.info.clone(), self.since);
        // A parcel, the length of its rows, and those that have arrived.
        let mut withheld: Option<(Arc<Parcel>, usize, Vec<u8>)> = None;
        loop {
            let message = waiting(&info, watch, conn.input.message()).await?;
            let message = message.ok_or_else(|| {
                let message = "unexpected EOF on client connection during COPY from stdin";
                Error::new(SqlState::CONNECTION_FAILURE, message)
            })?;
            self.hear(true);
            // The statement began with the first of its messages.
            self.since = begun;
            match message {
                Message::Bypass(note) => {
                    let Note::Rows { parcel, bytes } = Note::decode(&note)? else {
                        return Err(frontend::violation("unexpected message type during COPY from stdin"));
                    };
                    withheld = Some((self.parcel(parcel)?, bytes, Vec::new()));
                }
                Message::CopyData(bytes) => {
                    let mut ctx = self.context(watch, true)?;
                    let step = match withheld.take() {
                        None => sink.data(&mut ctx, bytes),
                        Some((parcel, length, mut rows)) => {
                            rows.extend_from_slice(&bytes);
                            if rows.len() < length {
                                withheld = Some((parcel, length, rows));
                                continue;
                            }
                            sink.withheld(&mut ctx, parcel, rows.into())
                        }
                    };
                    let taken = guarded(&mut conn.input, &info, watch, step).await;
                    taken.map_err(|error| without_hidden_values(&ctx, error))?;
                }
                Message::CopyDone => {
                    let mut ctx = self.context(watch, true)?;
                    let rows = guarded(&mut conn.input, &info, watch, sink.finish(&mut ctx)).await;
                    let rows = rows.map_err(|error| without_hidden_values(&ctx, error))?;
                    return Ok(format!("COPY {rows}"));
                }
                Message::CopyFail(reason) => {
                    return Err(Error::new(
                        SqlState::QUERY_CANCELED,
                        format!("COPY from stdin failed: {reason}"),
                    ));
                }
                // Allowed so that a client need not know that a COPY has begun.
                Message::Flush | Message::Sync => {}
                Message::Terminate => {
                    return Err(Error::new(SqlState::CONNECTION_FAILURE, "connection to client lost"));
                }
                Message::Malformed { error, .. } => return Err(error),
                _ => return Err(frontend::violation("unexpected message type during COPY from stdin")),
            }
        }
    }
}
