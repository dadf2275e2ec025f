//! A set of privileges, with the keywords and letters that PostgreSQL gives them.

use serde::{Deserialize, Serialize};
use std::ops::{BitAnd, BitOr, BitOrAssign, Sub};

/// A set of privileges. The bits are PostgreSQL's, and are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Privileges(u16);

/// The keyword of each privilege and its letter in an `aclitem`, in the order of the bits.
const NAMES: [(&str, char); 14] = [
    ("INSERT", 'a'),
    ("SELECT", 'r'),
    ("UPDATE", 'w'),
    ("DELETE", 'd'),
    ("TRUNCATE", 'D'),
    ("REFERENCES", 'x'),
    ("TRIGGER", 't'),
    ("EXECUTE", 'X'),
    ("USAGE", 'U'),
    ("CREATE", 'C'),
    ("TEMPORARY", 'T'),
    ("CONNECT", 'c'),
    ("SET", 's'),
    ("ALTER SYSTEM", 'A'),
];

#[allow(missing_docs)] // each constant has the name of its SQL keyword
impl Privileges {
    pub const NONE: Privileges = Privileges(0);
    pub const INSERT: Privileges = Privileges(1);
    pub const SELECT: Privileges = Privileges(1 << 1);
    pub const UPDATE: Privileges = Privileges(1 << 2);
    pub const DELETE: Privileges = Privileges(1 << 3);
    pub const TRUNCATE: Privileges = Privileges(1 << 4);
    pub const REFERENCES: Privileges = Privileges(1 << 5);
    pub const TRIGGER: Privileges = Privileges(1 << 6);
    pub const EXECUTE: Privileges = Privileges(1 << 7);
    pub const USAGE: Privileges = Privileges(1 << 8);
    pub const CREATE: Privileges = Privileges(1 << 9);
    pub const TEMPORARY: Privileges = Privileges(1 << 10);
    pub const CONNECT: Privileges = Privileges(1 << 11);
    pub const SET: Privileges = Privileges(1 << 12);
    pub const ALTER_SYSTEM: Privileges = Privileges(1 << 13);
}

impl Privileges {
    /// The privilege with this keyword, in any case.
    pub fn named(keyword: &str) -> Option<Privileges> {
        let keyword = if keyword.eq_ignore_ascii_case("temp") { "temporary" } else { keyword };
        NAMES.iter().position(|(name, _)| name.eq_ignore_ascii_case(keyword)).map(|at| Privileges(1 << at))
    }

    /// The privilege with this letter.
    pub fn of_letter(letter: char) -> Option<Privileges> {
        NAMES.iter().position(|(_, known)| *known == letter).map(|at| Privileges(1 << at))
    }

    /// Each privilege of the set, with its keyword and its letter.
    pub fn each(self) -> impl Iterator<Item = (Privileges, &'static str, char)> {
        let all = NAMES.iter().enumerate().map(|(at, (name, letter))| (Privileges(1 << at), *name, *letter));
        all.filter(move |(one, ..)| self.contains(*one))
    }

    /// Whether the set has no privilege.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set has every privilege of `other`.
    pub fn contains(self, other: Privileges) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether the set has any privilege of `other`.
    pub fn intersects(self, other: Privileges) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Privileges {
    type Output = Privileges;

    fn bitor(self, other: Privileges) -> Privileges {
        Privileges(self.0 | other.0)
    }
}

impl BitOrAssign for Privileges {
    fn bitor_assign(&mut self, other: Privileges) {
        self.0 |= other.0;
    }
}

impl BitAnd for Privileges {
    type Output = Privileges;

    fn bitand(self, other: Privileges) -> Privileges {
        Privileges(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Privileges;

    fn sub(self, other: Privileges) -> Privileges {
        Privileges(self.0 & !other.0)
    }
}
