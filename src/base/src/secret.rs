//! Values that must never appear in a message or a log: a wrapper for secrets, and a `Debug` implementation that shows no fields.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A password, verifier, key or token. It has no `Display`, and its `Debug` output is a placeholder, so the only way to its
/// value is [`Secret::expose`]. It is serialized exactly as the value inside it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Secret<T> {
        Secret(value)
    }

    /// Returns the value. The caller must keep it out of messages and logs.
    pub fn expose(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

/// Lets a command-line option be a secret.
impl From<String> for Secret<String> {
    fn from(value: String) -> Secret<String> {
        Secret(value)
    }
}

/// Implements `Debug` for a type by printing only its name.
///
/// DataFusion formats plans and expressions with `{:?}` in its errors. Every type that a function, table provider or plan
/// node can hold, and that leads to the catalog, to sessions or to stored rows, uses this macro instead of deriving
/// `Debug`.
#[macro_export]
macro_rules! opaque_debug {
    ($name:ident) => {
        impl ::std::fmt::Debug for $name {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_stored_as_its_value_and_never_printed() {
        let secret = Some(Secret::new("pencil".to_owned()));
        assert_eq!(format!("{secret:?}"), "Some(<secret>)");
        let stored = rmp_serde::to_vec_named(&secret).unwrap();
        assert_eq!(stored, rmp_serde::to_vec_named(&Some("pencil")).unwrap());
        assert_eq!(rmp_serde::from_slice::<Option<Secret<String>>>(&stored).unwrap(), secret);
    }
}
