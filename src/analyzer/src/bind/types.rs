//! Types: what an expression's type is, how untyped ones get one, casts, and what a result says of its columns.

pub(super) mod casts;
pub(super) mod collations;
pub(super) mod dimensions;
pub(super) mod domains;
pub(super) mod intervals;
pub(super) mod keys;
pub(super) mod modifiers;
pub(super) mod params;
pub(super) mod typing;
