//! The modes of table locks and row locks, and which of them conflict. The tables are those of PostgreSQL's manual.

use quiver_base::{RowLock, TableLock};

/// The names that `pg_locks` shows for the modes of tables.
const NAMES: [&str; 8] = [
    "AccessShareLock",
    "RowShareLock",
    "RowExclusiveLock",
    "ShareUpdateExclusiveLock",
    "ShareLock",
    "ShareRowExclusiveLock",
    "ExclusiveLock",
    "AccessExclusiveLock",
];

/// A mode of either kind, as its position in [`CONFLICTS`]. Resources other than rows are locked in the modes of tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mode(u8);

const FIRST_ROW_MODE: u8 = 8;

/// For each mode, a bit for each mode that it conflicts with. The weakest mode is the lowest bit.
const CONFLICTS: [u16; 15] = [
    0b1000_0000,
    0b1100_0000,
    0b1111_0000,
    0b1111_1000,
    0b1110_1100,
    0b1111_1100,
    0b1111_1110,
    0b1111_1111,
    0b010_1000 << FIRST_ROW_MODE,
    0b011_1100 << FIRST_ROW_MODE,
    0b011_1110 << FIRST_ROW_MODE,
    0b011_1111 << FIRST_ROW_MODE,
    0b111_1110 << FIRST_ROW_MODE,
    0b111_1111 << FIRST_ROW_MODE,
    0b011_0000 << FIRST_ROW_MODE,
];

impl Mode {
    /// Conflicts only with [`Mode::EXCLUSIVE`].
    pub(crate) const SHARED: Mode = Mode(TableLock::AccessShare as u8);
    /// Conflicts with every mode.
    pub(crate) const EXCLUSIVE: Mode = Mode(TableLock::AccessExclusive as u8);

    /// The name that `pg_locks` shows. The modes of rows have the names that PostgreSQL gives its tuple locks.
    pub(crate) fn name(self) -> &'static str {
        use TableLock::{AccessExclusive, AccessShare, Exclusive, RowShare};
        let of_rows =
            [AccessShare, RowShare, Exclusive, AccessExclusive, Exclusive, AccessExclusive, RowShare];
        let at = self.0.checked_sub(FIRST_ROW_MODE).map_or(self.0, |at| of_rows[usize::from(at)] as u8);
        NAMES[usize::from(at)]
    }
}

impl From<TableLock> for Mode {
    fn from(lock: TableLock) -> Mode {
        Mode(lock as u8)
    }
}

impl From<RowLock> for Mode {
    fn from(lock: RowLock) -> Mode {
        Mode(FIRST_ROW_MODE + lock as u8)
    }
}

/// A set of modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Modes(u16);

impl Modes {
    pub(super) fn with(self, mode: Mode) -> Modes {
        Modes(self.0 | 1 << mode.0)
    }

    pub(super) fn without(self, mode: Mode) -> Modes {
        Modes(self.0 & !(1 << mode.0))
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn conflict_with(self, mode: Mode) -> bool {
        self.0 & CONFLICTS[usize::from(mode.0)] != 0
    }

    /// Whether these modes keep out every request that `mode` keeps out.
    pub(super) fn cover(self, mode: Mode) -> bool {
        let kept_out = self.iter().fold(0, |all, held| all | CONFLICTS[usize::from(held.0)]);
        CONFLICTS[usize::from(mode.0)] & !kept_out == 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Mode> {
        let mut left = self.0;
        std::iter::from_fn(move || {
            let next = (left != 0).then(|| Mode(left.trailing_zeros() as u8))?;
            left &= left - 1;
            Some(next)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicts_are_mutual() {
        let conflict = |one: u8, other: u8| Modes::default().with(Mode(one)).conflict_with(Mode(other));
        for one in 0..15 {
            assert!((0..15).all(|other| conflict(one, other) == conflict(other, one)), "mode {one}");
        }
    }
}
