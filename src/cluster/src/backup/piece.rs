//! Encodes, decodes and names the pieces of the archived log, and finds gaps between them.
//!
//! A piece is a part frame `QVL1` with one part for each group. The part has the group (u64) and the index after which its
//! entries begin (u64). For each entry, there follow the time at which it was applied (u64, in microseconds since 1970, or 0 if
//! unknown), its length (u32), and the entry as Raft encodes it.
//!
//! A second part for each group has the highest bit of the group set, and no entries. Its index is the group's object watermark:
//! when the piece was written, the archive had all objects that the state at that entry refers to.

use crate::state_bytes;
use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, Result};
use quiver_raft::LogRecord;
use std::collections::BTreeMap;

const MAGIC: &[u8; 4] = b"QVL1";
/// Set in the group id of a part that holds a watermark. Earlier releases treat such a part as a group that they do not have.
const WATERMARK: u64 = 1 << 63;

/// A log position for each group.
pub(crate) type Positions = BTreeMap<GroupId, LogIndex>;

/// For each group, the index after which its entries begin, and the entries.
pub(crate) type Records = Vec<(GroupId, LogIndex, Vec<LogRecord>)>;

/// Entries with the times at which they were applied.
type TimedEntries = Vec<(u64, Bytes)>;

/// A piece of the archived log, as its file name describes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogPiece {
    /// The meta group's term in which the piece was written. A later leader continues where the archive ends.
    pub(super) term: u64,
    pub(super) number: u64,
    /// With this piece, everything up to this time is archived. It is 0 if the next piece belongs to the same point in time.
    pub(super) until: u64,
    /// The length of the piece, which is not part of its name.
    pub(super) bytes: u64,
}

impl LogPiece {
    pub(super) fn name(&self) -> String {
        format!("{:016x}-{:016x}-{:016x}", self.term, self.number, self.until)
    }

    /// Returns `None` for the name of any other file.
    pub(super) fn parse(name: &str, bytes: u64) -> Option<LogPiece> {
        let mut numbers = name.split('-').map(|hex| u64::from_str_radix(hex, 16).ok());
        let piece =
            LogPiece { term: numbers.next()??, number: numbers.next()??, until: numbers.next()??, bytes };
        (piece.name() == name).then_some(piece)
    }
}

/// The part of an archived log that a backup needs.
#[derive(Debug)]
pub(super) struct LogTail {
    /// The backup with which this log began. Retention may have deleted that backup.
    pub(super) chain: String,
    /// Pieces up to this number hold nothing that is newer than the backup.
    pub(super) after: u64,
    /// The pieces, in the order in which they are read.
    pub(super) pieces: Vec<LogPiece>,
}

impl LogTail {
    /// Whether a piece is missing. A piece's number is at most one above that of the previous piece. Numbers can repeat, because
    /// a deposed leader may write pieces before it learns of its successor.
    pub(super) fn has_gap(&self) -> bool {
        self.gapless().len() < self.pieces.len()
    }

    fn gapless(&self) -> &[LogPiece] {
        let numbers = std::iter::once(self.after).chain(self.pieces.iter().map(|piece| piece.number));
        let end = numbers.zip(&self.pieces).position(|(last, piece)| piece.number > last + 1);
        &self.pieces[..end.unwrap_or(self.pieces.len())]
    }

    /// The pieces up to the last point in time that is completely archived.
    pub(super) fn complete(&self) -> &[LogPiece] {
        let pieces = self.gapless();
        let end = pieces.iter().rposition(|piece| piece.until > 0).map_or(0, |last| last + 1);
        &pieces[..end]
    }

    /// The time up to which everything is archived.
    pub(super) fn archived_until(&self) -> Option<u64> {
        self.complete().last().map(|piece| piece.until)
    }
}

/// The decoded contents of a piece.
pub(crate) struct PieceContent {
    /// For each group, the index after which its entries begin, and the entries.
    pub(crate) groups: Vec<(GroupId, LogIndex, TimedEntries)>,
    /// Empty in the pieces of earlier releases, which sent all objects before the piece that names them.
    pub(super) watermark: Positions,
}

impl PieceContent {
    /// The last entry of each group.
    pub(super) fn ends(&self) -> Positions {
        self.groups
            .iter()
            .map(|(group, after, entries)| (*group, LogIndex(after.0 + entries.len() as u64)))
            .collect()
    }
}

pub(crate) fn write_piece(records: &Records, watermark: &Positions) -> Bytes {
    let head = |group: u64, index: &LogIndex| [group.to_le_bytes(), index.0.to_le_bytes()].concat();
    let entries = records.iter().map(|(group, after, records)| {
        let mut part = head(group.0, after);
        for record in records {
            part.extend_from_slice(&record.applied_at.unwrap_or(0).to_le_bytes());
            part.extend_from_slice(&(record.bytes.len() as u32).to_le_bytes());
            part.extend_from_slice(&record.bytes);
        }
        part
    });
    let marks = watermark.iter().map(|(group, index)| head(group.0 | WATERMARK, index));
    state_bytes::encode(MAGIC, entries.chain(marks)).into()
}

/// Reads what [`write_piece`] wrote.
pub(crate) fn read_piece(bytes: &Bytes) -> Result<PieceContent> {
    let read = |part: &[u8]| {
        let (group, rest) = part.split_first_chunk::<8>()?;
        let (after, mut rest) = rest.split_first_chunk::<8>()?;
        let mut entries = Vec::new();
        while let Some((applied_at, entry)) = rest.split_first_chunk::<8>() {
            let (length, entry) = entry.split_first_chunk::<4>()?;
            let (entry, behind) = entry.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            entries.push((u64::from_le_bytes(*applied_at), bytes.slice_ref(entry)));
            rest = behind;
        }
        rest.is_empty().then_some((u64::from_le_bytes(*group), LogIndex(u64::from_le_bytes(*after)), entries))
    };
    let mut content = PieceContent { groups: Vec::new(), watermark: Positions::new() };
    for part in state_bytes::decode(MAGIC, bytes)? {
        let (group, index, entries) =
            read(part).ok_or_else(|| Error::corrupt("a file of the archived log"))?;
        if group & WATERMARK == 0 {
            content.groups.push((GroupId(group), index, entries));
        } else {
            content.watermark.insert(GroupId(group & !WATERMARK), index);
        }
    }
    Ok(content)
}
