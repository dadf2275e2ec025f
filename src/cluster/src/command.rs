//! Defines the commands in the Raft logs and their encoding. A command consists of a checksummed header and a list of blobs. A
//! blob that holds rows or a publish has its own version and checksum. The timestamp and the term are written into the header
//! when the entry is appended.
//!
//! The layout is little-endian: magic `QVC1`, kind u8, flags u8, reserved u16, request u64, txn u64, term u64, commit_ts u64,
//! blob count u32, (tag u64, length u32) for each blob, a crc32c u32 of all preceding bytes, and then the blobs.

use bytes::Bytes;
use quiver_base::{Error, Result, Term, Timestamp, TxnId};

const MAGIC: &[u8; 4] = b"QVC1";
const FIXED_LEN: usize = 4 + 4 + 8 * 4 + 4;
const TERM_AT: usize = 24;
const COMMIT_TS_AT: usize = 32;
const BLOB_LEN: usize = 12;
const STAGED: u8 = 1;

/// The kind of a command. The numbers are stored in the log, so they must never be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// Data: makes writes (blobs: shard, `LoggedWrite`) visible at commit_ts. With the staged flag, this includes the rows that
    /// the transaction staged earlier.
    Commit = 1,
    /// Data: stages rows (blobs: shard, `LoggedWrite`) of a transaction, which stay invisible until its commit.
    Stage = 2,
    /// Data: discards the rows that a transaction staged or prepared.
    Abort = 3,
    /// Data: promises that a later commit of the staged rows cannot fail.
    Prepare = 4,
    /// Data: puts the result of background work (blob: shard, `Publish`) into effect.
    Publish = 5,
    /// Data: removes shards (blobs: shard, nothing).
    DropShards = 6,
    /// Data: creates shards (blobs: shard, `CloneSource`) for a transaction, which puts their tables into the catalog when it
    /// commits.
    Clone = 8,
    /// Data: applies writes (blobs: shard, `LoggedWrite`) to such shards, as if they had been committed at commit_ts.
    AmendClone = 9,
    /// Meta: changes the catalog unconditionally (blob: 0, edits). It creates a cluster's first catalog, and the first release
    /// used it for all DDL.
    Edit = 16,
    /// Meta: timestamps up to commit_ts may be handed out.
    Bound = 17,
    /// Meta: moves sequences' durable positions (blob: 0, moves).
    MoveSequence = 18,
    /// Meta: the data group has committed; the decision is no longer needed.
    ForgetDecision = 19,
    /// Meta: refuses any later decision to commit this transaction.
    RefuseDecision = 20,
    /// Meta: changes the catalog if its objects still have the versions on which the change is based (blob: group of the data
    /// part or 0, `CatalogChange`). With the staged flag, it is also the decision to commit.
    Change = 21,
    /// Meta: adds a node to the cluster, or updates its entry (blob: node, `Member`).
    PutMember = 22,
    /// Meta: marks a node as removed from the cluster (blob: node, nothing).
    RemoveMember = 23,
    /// Meta: records a destination that holds backups of the cluster (blob: 0, its URL).
    NoteBackupPlace = 24,
    /// Meta: forgets the changes of the catalog that are older than their retention at commit_ts.
    TrimPast = 25,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Kind> {
        Some(match byte {
            1 => Kind::Commit,
            2 => Kind::Stage,
            3 => Kind::Abort,
            4 => Kind::Prepare,
            5 => Kind::Publish,
            6 => Kind::DropShards,
            8 => Kind::Clone,
            9 => Kind::AmendClone,
            16 => Kind::Edit,
            17 => Kind::Bound,
            18 => Kind::MoveSequence,
            19 => Kind::ForgetDecision,
            20 => Kind::RefuseDecision,
            21 => Kind::Change,
            22 => Kind::PutMember,
            23 => Kind::RemoveMember,
            24 => Kind::NoteBackupPlace,
            25 => Kind::TrimPast,
            _ => return None,
        })
    }
}

/// A decoded command. Its blobs share the memory of the log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    pub(crate) kind: Kind,
    /// The request id, which is looked up before any other check to detect a repeated request; 0 if there is none. The ids of one
    /// leader increase over time.
    pub(crate) request: u64,
    pub(crate) txn: TxnId,
    /// The term in which the leader checked the command.
    pub(crate) term: Term,
    pub(crate) commit_ts: Timestamp,
    /// For Commit: the transaction has staged writes. For Change and Edit: a prepared data part waits for this decision. For
    /// Publish: the rows were never in the log.
    pub(crate) staged: bool,
    /// Pairs of a tag, which is usually a shard id, and bytes.
    pub(crate) blobs: Vec<(u64, Bytes)>,
}

impl Command {
    pub(crate) fn new(kind: Kind, txn: TxnId) -> Command {
        Command {
            kind,
            request: 0,
            txn,
            term: Term(0),
            commit_ts: Timestamp::ZERO,
            staged: false,
            blobs: Vec::new(),
        }
    }

    /// Encodes the command. [`Encoded::stamp`] sets the final term, timestamp and checksum later.
    pub(crate) fn encode(&self) -> Encoded {
        let header_len = FIXED_LEN + self.blobs.len() * BLOB_LEN;
        let blob_bytes: usize = self.blobs.iter().map(|(_, bytes)| bytes.len()).sum();
        let mut out = Vec::with_capacity(header_len + 4 + blob_bytes);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&[self.kind as u8, if self.staged { STAGED } else { 0 }, 0, 0]);
        for number in [self.request, self.txn.0, self.term.0, self.commit_ts.0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&(self.blobs.len() as u32).to_le_bytes());
        for (tag, bytes) in &self.blobs {
            out.extend_from_slice(&tag.to_le_bytes());
            out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        }
        out.extend_from_slice(&[0; 4]);
        for (_, bytes) in &self.blobs {
            out.extend_from_slice(bytes);
        }
        Encoded { bytes: out, header_len }
    }

    /// Decodes a log entry. Fails with XX001 if it is damaged, or has a kind that only a newer version knows.
    pub(crate) fn decode(data: &Bytes) -> Result<Command> {
        Self::parse(data).ok_or_else(|| {
            Error::corrupt("a log entry contains a command that this version does not support")
        })
    }

    fn parse(data: &Bytes) -> Option<Command> {
        let number = |at: usize| Some(u64::from_le_bytes(data.get(at..at + 8)?.try_into().ok()?));
        let short = |at: usize| Some(u32::from_le_bytes(data.get(at..at + 4)?.try_into().ok()?));
        if data.get(..4)? != MAGIC {
            return None;
        }
        let blob_count = short(FIXED_LEN - 4)? as usize;
        let header_len = blob_count.checked_mul(BLOB_LEN)?.checked_add(FIXED_LEN)?;
        if crc32c::crc32c(data.get(..header_len)?) != short(header_len)? {
            return None;
        }
        let mut blobs = Vec::with_capacity(blob_count);
        let mut start = header_len + 4;
        for at in (FIXED_LEN..header_len).step_by(BLOB_LEN) {
            let end = start.checked_add(short(at + 8)? as usize)?;
            if end > data.len() {
                return None;
            }
            blobs.push((number(at)?, data.slice(start..end)));
            start = end;
        }
        Some(Command {
            kind: Kind::from_byte(data[4])?,
            staged: data[5] & STAGED != 0,
            request: number(8)?,
            txn: TxnId(number(16)?),
            term: Term(number(TERM_AT)?),
            commit_ts: Timestamp(number(COMMIT_TS_AT)?),
            blobs,
        })
    }
}

/// An encoded command whose header still lacks its final term, timestamp and checksum.
#[derive(Debug)]
pub(crate) struct Encoded {
    bytes: Vec<u8>,
    header_len: usize,
}

impl Encoded {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Writes the term, the timestamp and the header's checksum. It copies nothing, because it runs on the Raft thread.
    pub(crate) fn stamp(mut self, term: Term, commit_ts: Timestamp) -> Bytes {
        self.bytes[TERM_AT..TERM_AT + 8].copy_from_slice(&term.0.to_le_bytes());
        self.bytes[COMMIT_TS_AT..COMMIT_TS_AT + 8].copy_from_slice(&commit_ts.0.to_le_bytes());
        let crc = crc32c::crc32c(&self.bytes[..self.header_len]);
        self.bytes[self.header_len..self.header_len + 4].copy_from_slice(&crc.to_le_bytes());
        self.bytes.into()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;

    fn command() -> Command {
        Command {
            request: 7,
            term: Term(3),
            commit_ts: Timestamp(99),
            staged: true,
            blobs: vec![(1, Bytes::from_static(b"rows")), (2, Bytes::new())],
            ..Command::new(Kind::Commit, TxnId(5))
        }
    }

    #[test]
    fn a_command_comes_back_from_its_bytes() {
        let bytes = command().encode().stamp(Term(3), Timestamp(99));
        assert_eq!(Command::decode(&bytes).unwrap(), command());
    }

    #[test]
    fn a_damaged_header_is_refused_whatever_bit_it_is() {
        let bytes = command().encode().stamp(Term(3), Timestamp(99));
        for at in 0..bytes.len() - 4 {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 0x10;
            assert!(Command::decode(&damaged.into()).is_err(), "byte {at}");
        }
        for length in 0..bytes.len() {
            assert!(Command::decode(&bytes.slice(..length)).is_err(), "length {length}");
        }
    }
}
