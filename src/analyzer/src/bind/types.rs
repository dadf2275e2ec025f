//! Type rules: the type of an expression, the typing of untyped values, casts, and the description of result columns.

pub(super) mod casts;
pub(super) mod collations;
pub(super) mod dimensions;
pub(super) mod domains;
pub(super) mod intervals;
pub(super) mod keys;
pub(super) mod modifiers;
pub(super) mod params;
pub(super) mod typing;
