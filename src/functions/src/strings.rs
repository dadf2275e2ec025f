//! Functions and operators of text, `bytea` and bit strings.

pub(crate) mod bits;
pub(crate) mod bytes;
pub(crate) mod chunks;
pub(crate) mod encodings;
pub(crate) mod hash_text;
pub(crate) mod identifiers;
pub(crate) mod normal_forms;
pub(crate) mod pattern;
pub(crate) mod regex;
pub(crate) mod text;
