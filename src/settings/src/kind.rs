//! What a setting is: which values it takes, its default, what it does here.

/// What values a setting takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// on or off.
    Bool,
    /// A whole number, between limits, in a unit.
    Int {
        /// The least.
        min: i64,
        /// The most.
        max: i64,
        /// What one counts.
        unit: Unit,
    },
    /// A number, between limits.
    Real {
        /// The least.
        min: f64,
        /// The most.
        max: f64,
    },
    /// One of some words.
    Enum(&'static [&'static str]),
    /// Text, as it is.
    Text,
    /// Checked and rewritten by a rule of its own.
    Special(Special),
}

/// Settings with a rule of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // the settings' names
pub enum Special {
    TimeZone,
    DateStyle,
    ClientEncoding,
    SearchPath,
    SessionToken,
}

/// What a number counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // say it themselves
pub enum Unit {
    None,
    Milliseconds,
    Seconds,
    Kilobytes,
    /// Pages of 8 kB.
    Blocks,
}

/// What a setting does here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// What it does in PostgreSQL or pgvector.
    Works,
    /// Accepted, checked, shown and without effect: for clients that set it as a matter of course.
    Ignored,
    /// Tells something and cannot be set: 55P02.
    Fixed,
}

/// One setting.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// As SHOW ALL and pg_settings write it.
    pub name: &'static str,
    /// What values it takes.
    pub kind: Kind,
    /// The setting's default value, as text.
    pub default: &'static str,
    /// What it does here.
    pub effect: Effect,
    /// The client is told when it changes.
    pub reported: bool,
    /// One line about it.
    pub description: &'static str,
}

pub(super) const fn works(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    description: &'static str,
) -> Definition {
    Definition { name, kind, default, effect: Effect::Works, reported: false, description }
}

pub(super) const fn ignored(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    description: &'static str,
) -> Definition {
    Definition { name, kind, default, effect: Effect::Ignored, reported: false, description }
}

pub(super) const fn fixed(
    name: &'static str,
    default: &'static str,
    description: &'static str,
) -> Definition {
    Definition { name, kind: Kind::Text, default, effect: Effect::Fixed, reported: false, description }
}

pub(super) const fn told(definition: Definition) -> Definition {
    Definition { reported: true, ..definition }
}

pub(super) const fn int(min: i64, max: i64) -> Kind {
    Kind::Int { min, max, unit: Unit::None }
}

pub(super) const fn ms(min: i64) -> Kind {
    Kind::Int { min, max: INT_MAX, unit: Unit::Milliseconds }
}

pub(super) const fn seconds() -> Kind {
    Kind::Int { min: 0, max: INT_MAX, unit: Unit::Seconds }
}

pub(super) const fn kb(min: i64) -> Kind {
    Kind::Int { min, max: INT_MAX, unit: Unit::Kilobytes }
}

/// Pages of 8 kB.
pub(super) const fn blocks(min: i64, max: i64) -> Kind {
    Kind::Int { min, max, unit: Unit::Blocks }
}

pub(super) const INT_MAX: i64 = i32::MAX as i64;
