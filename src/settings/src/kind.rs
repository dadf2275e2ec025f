//! The definition of a setting: its allowed values, its default and its effect in Quiver.

/// What values a setting takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// on or off.
    Bool,
    /// A whole number, between limits, in a unit.
    Int {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
        /// The base unit.
        unit: Unit,
    },
    /// A number, between limits.
    Real {
        /// The minimum.
        min: f64,
        /// The maximum.
        max: f64,
    },
    /// A time below one second, in milliseconds with a fraction.
    Delay {
        /// The maximum.
        max: f64,
    },
    /// One of a fixed list of words.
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
    RelationKinds,
}

/// The unit of a numeric setting.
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

/// The effect of a setting in Quiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The setting works as in PostgreSQL or pgvector.
    Works,
    /// The setting is accepted, checked and shown, but has no effect. It exists for clients that set it routinely.
    Ignored,
    /// The setting is read-only, and setting it fails with 55P02.
    Fixed,
}

/// One setting.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// The name as SHOW ALL and pg_settings spell it.
    pub name: &'static str,
    /// The allowed values.
    pub kind: Kind,
    /// The setting's default value, as text.
    pub default: &'static str,
    /// The setting's effect in Quiver.
    pub effect: Effect,
    /// The client is told when it changes.
    pub reported: bool,
    /// A one-line description.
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
