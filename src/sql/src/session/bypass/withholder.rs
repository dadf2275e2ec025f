//! Takes the vectors out of a client's large Bind messages and COPY data on their way to the leader.

use super::{Note, ValidAs, WithheldValue};
use crate::copy::{CopyRewriter, Rewritten};
use crate::outcome::CopyShape;
use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use quiver_cluster::{PLACEHOLDER_DIM_MIN, ParcelKeeper, WithheldVectors};
use quiver_types::vector::Dense;
use quiver_wire::backend;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A message's type and length.
const HEAD_BYTES: usize = 5;
/// COPY data is rewritten whenever this much has arrived, and forwarded in messages of this size, which every node accepts.
const PIECE_BYTES: usize = 512 << 10;
/// A longer Bind message is forwarded whole.
const BIND_BYTES_MAX: usize = 256 << 20;
/// The largest finite half float.
const HALF_MAX: f32 = 65_504.0;

/// The leader's permission to rewrite the data of a COPY.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::session) struct Offered {
    /// The number of messages that the leader had taken when the COPY began.
    pub(super) after: u64,
    pub(super) shape: CopyShape,
}

/// Whole messages for the leader.
#[derive(Debug, Default)]
pub(in crate::session) struct Outgoing {
    pub(in crate::session) bytes: Vec<u8>,
    pub(in crate::session) count: u64,
    /// Whether [`Withholder::next`] has more for the same message of the client.
    pub(in crate::session) has_more: bool,
}

/// The bypass of one relay.
pub(in crate::session) struct Withholder<'a> {
    keeper: &'a ParcelKeeper,
    offered: &'a Mutex<Option<Offered>>,
    /// The number of the last forwarded message that was neither Sync nor Flush.
    last_significant: u64,
    copy: Option<Box<Copying>>,
    /// A message that is due to the leader, behind any buffered COPY data.
    waiting: Option<Bytes>,
}

struct Copying {
    rewriter: CopyRewriter,
    input: BytesMut,
    /// The length at which `input` is rewritten next.
    due_at: usize,
    /// Whether the COPY has proved large enough.
    is_large: bool,
    /// The parcel that is being filled, and its rows.
    parcel: Option<(WithheldVectors, Vec<u8>)>,
}

/// A server ignores Sync and Flush during a COPY.
fn is_ignored_in_copy(ty: u8) -> bool {
    matches!(ty, b'S' | b'H')
}

impl<'a> Withholder<'a> {
    pub(in crate::session) fn new(keeper: &'a ParcelKeeper, offered: &'a Mutex<Option<Offered>>) -> Self {
        Withholder { keeper, offered, last_significant: 0, copy: None, waiting: None }
    }

    /// Records whole messages that are forwarded. `count` is the number of the last one.
    pub(in crate::session) fn note_forwarded(&mut self, mut messages: &[u8], count: u64) {
        let mut ignored = None;
        while let Some(([ty, length @ ..], _)) = messages.split_first_chunk::<HEAD_BYTES>() {
            ignored = if is_ignored_in_copy(*ty) { ignored.map(|it| it + 1) } else { Some(0) };
            messages = messages.get(1 + u32::from_be_bytes(*length) as usize..).unwrap_or_default();
        }
        if let Some(ignored) = ignored {
            self.last_significant = count - ignored;
        }
    }

    /// Takes a message of the client, unless it is simply to be forwarded. The caller then sends what [`Self::next`] returns.
    pub(in crate::session) fn takes(&mut self, message: &Bytes) -> bool {
        let Some(&ty) = message.first() else { return false };
        if ty == b'd' && self.copy.is_none() {
            // A client may send data without waiting for the CopyInResponse. The start of that data has then passed already.
            let offered = self.offered.lock().take().filter(|it| it.after >= self.last_significant);
            self.copy = offered.map(|offered| {
                let rewriter = CopyRewriter::new(offered.shape, self.keeper.bytes_max());
                let due_at = self.keeper.bytes_min;
                Box::new(Copying { rewriter, input: BytesMut::new(), due_at, is_large: false, parcel: None })
            });
        }
        match &mut self.copy {
            Some(copy) if ty == b'd' => copy.input.extend_from_slice(&message[HEAD_BYTES..]),
            None if ty != b'B' || !(self.keeper.bytes_min..=BIND_BYTES_MAX).contains(&message.len()) => {
                return false;
            }
            _ => self.waiting = Some(message.clone()),
        }
        true
    }

    /// The next messages for the leader. It waits while the leader is still working on the session's earlier parcels.
    pub(in crate::session) async fn next(&mut self) -> Outgoing {
        let mut out = Outgoing::default();
        let ends_copy = self.waiting.as_ref().is_some_and(|message| !is_ignored_in_copy(message[0]));
        if let Some(copy) = &mut self.copy {
            match copy.advance(self.keeper, ends_copy, &mut out).await {
                Rewritten::NeedsData => {}
                Rewritten::ParcelIsFull => return Outgoing { has_more: true, ..out },
                Rewritten::Stopped => self.copy = None,
            }
        } else if let Some(message) = &self.waiting
            && withhold_parameters(self.keeper, message, &mut out).await.is_some()
        {
            self.waiting = None;
        }
        if let Some(message) = self.waiting.take() {
            out.bytes.extend_from_slice(&message);
            out.count += 1;
        }
        out
    }
}

impl Outgoing {
    fn note(&mut self, note: &Note) {
        note.write(&mut self.bytes);
        self.count += 1;
    }

    fn copy_data(&mut self, data: &[u8]) {
        for piece in data.chunks(PIECE_BYTES) {
            backend::copy_data(&mut self.bytes, piece);
            self.count += 1;
        }
    }
}

impl Copying {
    async fn advance(&mut self, keeper: &ParcelKeeper, is_ending: bool, out: &mut Outgoing) -> Rewritten {
        if !is_ending && self.input.len() < self.due_at {
            return Rewritten::NeedsData;
        }
        self.is_large |= self.input.len() >= keeper.bytes_min;
        if self.is_large && self.parcel.is_none() {
            self.parcel = keeper.begin().await.map(|vectors| (vectors, Vec::new()));
        }
        let rewritten = match &mut self.parcel {
            Some((vectors, rows)) => self.rewriter.rewrite(&mut self.input, vectors, rows),
            None => Rewritten::Stopped,
        };
        if rewritten == Rewritten::NeedsData && !is_ending {
            self.due_at = self.input.len() + PIECE_BYTES;
            return rewritten;
        }
        if let Some((vectors, rows)) = self.parcel.take().filter(|(_, rows)| !rows.is_empty()) {
            out.note(&Note::Rows { parcel: keeper.keep(vectors), bytes: rows.len() });
            out.copy_data(&rows);
        }
        if rewritten == Rewritten::ParcelIsFull {
            self.due_at = PIECE_BYTES;
            return rewritten;
        }
        out.copy_data(&self.input);
        Rewritten::Stopped
    }
}

/// A parameter of a Bind message that has the form of a vector.
struct Candidate {
    position: usize,
    value: Range<usize>,
    /// The type of its binary form, or `None` for text.
    binary: Option<Dense>,
}

/// `None` if the message is malformed or binds a named portal. Any number of those could stay open and hold on to their parcels.
fn candidates(message: &[u8]) -> Option<Vec<Candidate>> {
    let body = message.get(HEAD_BYTES..)?.strip_prefix(&[0])?;
    let mut rest = &body[body.iter().position(|byte| *byte == 0)? + 1..];
    let formats =
        (0..rest.try_get_u16().ok()?).map(|_| rest.try_get_u16().ok()).collect::<Option<Vec<_>>>()?;
    let mut found = Vec::new();
    for position in 0..usize::from(rest.try_get_u16().ok()?) {
        let Ok(length) = usize::try_from(rest.try_get_i32().ok()?) else { continue };
        let start = message.len() - rest.len();
        let value = rest.split_off(..length)?;
        let is_binary = formats.get(position).or(formats.first()) == Some(&1);
        let dim = value.first_chunk::<2>().map_or(0, |dim| usize::from(u16::from_be_bytes(*dim)));
        let binary = match is_binary {
            _ if length < 2 * PLACEHOLDER_DIM_MIN => continue,
            true if length == 4 + 4 * dim => Some(Dense::Vector),
            true if length == 4 + 2 * dim => Some(Dense::Halfvec),
            false if value[0] == b'[' => None,
            _ => continue,
        };
        found.push(Candidate { position, value: start..start + length, binary });
    }
    Some(found)
}

/// Appends a note and the Bind message without its vectors, if at least half of it has their form.
async fn withhold_parameters(keeper: &ParcelKeeper, message: &Bytes, out: &mut Outgoing) -> Option<()> {
    let is_enough =
        |found: &Vec<Candidate>| found.iter().map(|it| it.value.len()).sum::<usize>() >= message.len() / 2;
    let candidates = candidates(message).filter(is_enough)?;
    let mut vectors = keeper.begin().await?;
    let (mut values, mut body, mut copied) = (Vec::new(), Vec::new(), HEAD_BYTES);
    for Candidate { position, value, binary } in candidates {
        let (bytes, mut found) = (&message[value.clone()], None);
        let read = |floats: &mut Vec<f32>| {
            found = read_vector(bytes, binary, floats).filter(|(dim, _)| *dim >= PLACEHOLDER_DIM_MIN);
            found.is_some()
        };
        if vectors.push(Some(message.slice(value.clone())), read)
            && let Some((dim, valid_as)) = found
        {
            values.push(WithheldValue(position, dim, valid_as));
            body.extend_from_slice(&message[copied..value.start - size_of::<i32>()]);
            body.extend_from_slice(&(-1_i32).to_be_bytes());
            copied = value.end;
        }
    }
    if values.is_empty() {
        return None;
    }
    body.extend_from_slice(&message[copied..]);
    out.note(&Note::Parameters { parcel: keeper.keep(vectors), values });
    backend::message(&mut out.bytes, b'B', |out| out.extend_from_slice(&body));
    out.count += 1;
    Some(())
}

/// Appends the elements of a valid vector to `floats`, and returns their number.
fn read_vector(bytes: &[u8], binary: Option<Dense>, floats: &mut Vec<f32>) -> Option<(usize, ValidAs)> {
    let Some(kind) = binary else {
        let dim = Dense::Vector.parse(str::from_utf8(bytes).ok()?, None, floats).ok()?;
        let are_small = floats[floats.len() - dim..].iter().all(|element| element.abs() <= HALF_MAX);
        return Some((dim, if are_small { ValidAs::Both } else { ValidAs::Vector }));
    };
    let valid_as = if kind == Dense::Vector { ValidAs::Vector } else { ValidAs::Halfvec };
    Some((kind.read(bytes, None, floats).ok()?, valid_as))
}
