//! The sessions' part of the vector bypass: the notes that a gateway and the leader exchange among the client's messages, and what the
//! leader does with them. `withholder` is the gateway's side.

mod withholder;

pub(super) use withholder::{Offered, Withholder};

use super::portal::PortalState;
use super::{Flow, Session};
use crate::dml::placeholder_params;
use crate::outcome::CopyShape;
use datafusion::sql::sqlparser::ast;
use quiver_base::{Error, Result, SqlType};
use quiver_cluster::Parcel;
use quiver_parser::Statement;
use quiver_wire::backend;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{BYPASS, Bind, Message, violation};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The body of a `BYPASS` message, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Note {
    /// From the leader, before its first ReadyForQuery. A gateway of an earlier release skips it, and is then sent no other note.
    Greeting { release: String },
    /// From a gateway of the same release: it may withhold vectors.
    Gateway { node: u64 },
    /// From the leader, before a CopyInResponse.
    Copy(Offered),
    /// From a gateway: the next CopyData messages have `bytes` of whole rows, whose vectors are in the parcel.
    Rows { parcel: u64, bytes: usize },
    /// From a gateway: the next message is a Bind of the unnamed portal, with NULL in place of these values.
    Parameters { parcel: u64, values: Vec<WithheldValue> },
}

/// The position, the dimension and the possible types of a withheld parameter. Its place in the list is its ticket.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct WithheldValue(usize, usize, ValidAs);

/// The types as which a value can be read. The gateway does not know the types of a statement's parameters.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum ValidAs {
    Vector,
    Halfvec,
    Both,
}

impl Note {
    pub(super) fn decode(body: &[u8]) -> Result<Note> {
        serde_json::from_slice(body)
            .map_err(|cause| Error::internal("could not decode a message of another node").with_source(cause))
    }

    /// Appends the note as a message.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        backend::message(out, BYPASS, |out| {
            serde_json::to_writer(out, self).expect("plain data, written to memory");
        });
    }

    pub(super) fn greeting() -> Note {
        Note::Greeting { release: env!("CARGO_PKG_VERSION").to_owned() }
    }

    /// Whether it is the greeting of a leader that can take the bypass with this node.
    pub(super) fn is_own_greeting(&self) -> bool {
        matches!(self, Note::Greeting { release } if release == env!("CARGO_PKG_VERSION"))
    }
}

impl Session {
    /// Tells the gateway that it may withhold the vectors of the COPY that begins.
    pub(super) fn offer_bypass(conn: &mut Connection, shape: CopyShape) {
        Note::Copy(Offered { after: conn.input.taken, shape }).write(&mut conn.output.buffer);
    }

    /// Takes charge of a parcel. The gateway frees it once the result is dropped.
    pub(super) fn parcel(&self, id: u64) -> Result<Arc<Parcel>> {
        let gateway = self.gateway.as_ref().ok_or_else(|| violation("a parcel from an unknown node"))?;
        Ok(gateway.parcel(id))
    }

    /// Handles a gateway's note outside of a COPY.
    pub(super) async fn take_note(&mut self, conn: &mut Connection, body: &[u8]) -> Flow {
        match Note::decode(body)? {
            Note::Gateway { node } => {
                self.gateway = self.shared.cluster.bypass().gateway_link(node);
                Ok(())
            }
            // It is left over from a COPY that has failed.
            Note::Rows { parcel, .. } => self.parcel(parcel).map(drop),
            Note::Parameters { parcel, values } => {
                let parcel = self.parcel(parcel)?;
                match conn.input.message().await? {
                    _ if self.skip_until_sync => Ok(()),
                    Some(Message::Bind(bind)) => self.bind_withheld(conn, bind, parcel, &values).await,
                    Some(Message::Malformed { error, .. }) => Err(error),
                    _ => Err(violation("withheld parameters without a Bind message")),
                }
            }
            Note::Greeting { .. } | Note::Copy(_) => Err(violation("unexpected message from another node")),
        }
    }

    /// Binds placeholders if the statement is an INSERT and the values are of its parameters' types. Otherwise it fetches the values.
    async fn bind_withheld(
        &mut self,
        conn: &mut Connection,
        mut bind: Bind,
        parcel: Arc<Parcel>,
        values: &[WithheldValue],
    ) -> Flow {
        if self.waits_to_bind(&bind.statement) {
            self.make_bindable(conn, &bind.statement).await?;
        }
        let prepared = self.find_prepared(&bind.statement)?;
        let types = &prepared.analyzed.params;
        let is_valid = |WithheldValue(position, _, valid_as): &WithheldValue| {
            matches!(
                (types.get(*position), valid_as),
                (Some(SqlType::Vector(None)), ValidAs::Vector | ValidAs::Both)
                    | (Some(SqlType::Halfvec(None)), ValidAs::Halfvec | ValidAs::Both)
            )
        };
        let is_insert = matches!(
            &prepared.analyzed.parsed.statement,
            Statement::Plannable(statement) if matches!(statement.as_ref(), ast::Statement::Insert(_))
        );
        if !is_insert || !values.iter().all(is_valid) {
            for (value, original) in values.iter().zip(parcel.originals(values.len()).await?) {
                let place = bind.values.get_mut(value.0);
                *place.ok_or_else(|| violation("a withheld parameter does not exist"))? =
                    Some(original.into());
            }
            return self.bind(conn, bind);
        }
        let sent: usize = bind.values.iter().flatten().map(|value| value.len()).sum();
        let withheld: usize = values.iter().map(|value| value.1 * size_of::<f32>()).sum();
        let memory = self.reserve_parameter_bytes(sent + withheld)?;
        let placeholders = placeholder_params(
            values.iter().map(|WithheldValue(position, dim, _)| (&types[*position], *dim as u16)),
        )?;
        self.bind(conn, bind)?;
        let portal =
            self.portals.get_mut("").ok_or_else(|| violation("withheld parameters of a named portal"))?;
        portal.memory = memory;
        if let PortalState::Ready { params, parcel: own, .. } = &mut portal.state {
            values.iter().zip(placeholders).for_each(|(value, placeholder)| params[value.0] = placeholder);
            *own = Some(parcel);
        }
        Ok(())
    }
}
