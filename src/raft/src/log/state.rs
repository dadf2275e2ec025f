//! The metadata that the log stores for a group in addition to its entries.

const VERSION: u8 = 2;
/// The number of u64 fields in each version.
const NUMBERS: [usize; 2] = [6, 7];

/// A group's stored metadata: version u8, seven u64, crc32c; little endian. Version 1 has no `last`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupState {
    /// This replica's id in the group.
    pub(crate) replica: u64,
    /// The last entry that is no longer in the log, and its term.
    pub(crate) truncated: (u64, u64),
    pub(crate) term: u64,
    pub(crate) vote: u64,
    pub(crate) commit: u64,
    /// The index of the last entry, or that of `truncated` if the log is empty. Any later entries in raft-engine have been
    /// truncated or replaced.
    pub(crate) last: u64,
}

impl GroupState {
    /// The state of a group whose log begins after the given entry, which a checkpoint covers.
    pub(crate) fn after(replica: u64, index: u64, term: u64) -> GroupState {
        GroupState { replica, truncated: (index, term), term, vote: 0, commit: index, last: index }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (index, term) = self.truncated;
        let mut bytes = vec![VERSION];
        for n in [self.replica, index, term, self.term, self.vote, self.commit, self.last] {
            bytes.extend_from_slice(&n.to_le_bytes());
        }
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Returns the state, and whether its version records `last`.
    pub(super) fn decode(bytes: &[u8]) -> Option<(GroupState, bool)> {
        let (body, crc) = bytes.split_at_checked(bytes.len().checked_sub(4)?)?;
        let (version, numbers) = body.split_first()?;
        let count = NUMBERS.get(usize::from(*version).checked_sub(1)?)?;
        if numbers.len() != count * 8 || crc32c::crc32c(body).to_le_bytes() != crc {
            return None;
        }
        let at = |i: usize| u64::from_le_bytes(numbers[i * 8..][..8].try_into().expect("8 bytes"));
        let knows_last = *version > 1;
        let state = GroupState {
            replica: at(0),
            truncated: (at(1), at(2)),
            term: at(3),
            vote: at(4),
            commit: at(5),
            last: if knows_last { at(6) } else { 0 },
        };
        Some((state, knows_last))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;

    #[test]
    fn both_versions_are_read_and_damage_is_not() {
        let state = GroupState { vote: 3, commit: 12, last: 15, ..GroupState::after(1, 10, 2) };
        let bytes = state.encode();
        assert_eq!(GroupState::decode(&bytes), Some((state.clone(), true)));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(GroupState::decode(&changed), None, "byte {at}");
            assert_eq!(GroupState::decode(&bytes[..at]), None, "cut at {at}");
        }
        // Version 1 does not record the last entry.
        let mut first = bytes[..1 + 6 * 8].to_vec();
        first[0] = 1;
        first.extend_from_slice(&crc32c::crc32c(&first).to_le_bytes());
        assert_eq!(GroupState::decode(&first), Some((GroupState { last: 0, ..state }, false)));
    }
}
