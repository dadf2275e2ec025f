//! The state that calls read and change. Expressions are evaluated column by column, which is wrong if one call reads what another
//! one changes. Such calls need their rows one at a time.

use crate::Properties;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ScalarUDF};

const ROWS: u8 = 1;
const SEQUENCES: u8 = 2;
const SETTINGS: u8 = 4;
const LOCKS: u8 = 8;
const NOTIFICATIONS: u8 = 16;

const ALIAS_PREFIX: &str = "footprint ";

/// The kinds of state that some calls use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    reads: u8,
    writes: u8,
    has_conflict: bool,
}

impl Footprint {
    /// A statement that reads a table.
    pub const READS_ROWS: Footprint = Footprint::new(ROWS, 0);
    /// A statement that writes, whose defaults may take values from sequences.
    pub const WRITES_ROWS: Footprint = Footprint::new(ROWS, ROWS | SEQUENCES);
    /// Any user-defined function, since even a cast depends on settings.
    pub const READS_SETTINGS: Footprint = Footprint::new(SETTINGS, 0);

    const fn new(reads: u8, writes: u8) -> Footprint {
        Footprint { reads, writes, has_conflict: false }
    }

    /// The footprint of the built-in function with this name.
    pub fn named(name: &str) -> Footprint {
        match name {
            // Its values are unique in any order, so two calls of it do not conflict.
            "nextval" => Footprint::new(0, SEQUENCES),
            "setval" => Footprint::new(SEQUENCES, SEQUENCES),
            "currval" | "lastval" | "pg_sequence_last_value" => Footprint::new(SEQUENCES, 0),
            "set_config" => Footprint::new(SETTINGS, SETTINGS),
            "current_setting" => Footprint::READS_SETTINGS,
            "pg_notify" => Footprint::new(NOTIFICATIONS, NOTIFICATIONS),
            _ if name.starts_with("pg_advisory_") || name.starts_with("pg_try_advisory_") => {
                Footprint::new(LOCKS, LOCKS)
            }
            _ => Footprint::default(),
        }
    }

    /// The footprint of one call in a plan.
    pub fn of_call(function: &ScalarUDF) -> Footprint {
        if !Properties::is_user_defined(function) {
            return Footprint::named(function.name());
        }
        let bits = function.aliases().iter().find_map(|alias| alias.strip_prefix(ALIAS_PREFIX)?.parse().ok());
        let [reads, writes] = u16::to_be_bytes(bits.unwrap_or(u16::MAX));
        Footprint::new(reads, writes)
    }

    /// The footprint of all calls in an expression.
    pub fn of(expr: &Expr) -> Footprint {
        let mut all = Footprint::default();
        // The closure does not fail.
        let _ = expr.apply(|part| {
            if let Expr::ScalarFunction(call) = part {
                all = all.beside(Footprint::of_call(&call.func));
            }
            Ok(TreeNodeRecursion::Continue)
        });
        all
    }

    /// The alias by which a user-defined function declares the footprints of the parts of its body.
    pub fn alias(parts: impl IntoIterator<Item = Footprint>) -> String {
        let all = parts.into_iter().fold(Footprint::default(), Footprint::beside);
        format!("{ALIAS_PREFIX}{}", u16::from_be_bytes([all.reads, all.writes]))
    }

    /// The footprint of these calls and of others for the same row.
    pub fn beside(self, other: Footprint) -> Footprint {
        let has_conflict = self.has_conflict || other.has_conflict || self.conflicts_with(other);
        Footprint { reads: self.reads | other.reads, writes: self.writes | other.writes, has_conflict }
    }

    /// Whether a call of either reads what a call of the other changes.
    pub fn conflicts_with(self, other: Footprint) -> bool {
        self.writes & other.reads != 0 || other.writes & self.reads != 0
    }

    /// Whether one of these calls reads what another of them changes.
    pub fn has_conflict(self) -> bool {
        self.has_conflict
    }
}
