//! The stored edges of the graph of dependencies: for each definition of a catalog entry, the ids of the objects that it uses.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::OnceLock;

/// What the names of one definition stand for.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resolution {
    /// The kind and the oid of each object, and the id of its column or constraint, or 0.
    pub objects: Vec<(u8, u32, u32)>,
    /// The names of the functions and types that it uses. A new object with such a name could hide a built-in one.
    pub names: Vec<String>,
}

/// The resolutions of an entry's definitions, with `None` for a definition that does not resolve.
///
/// They are computed once: by the statement that stores the entry, or on first use if an earlier release stored it. An entry is
/// changed by copying it, so a copy starts without them, and they take no part in comparisons.
#[derive(Default)]
pub struct Resolutions(pub OnceLock<Vec<Option<Resolution>>>);

quiver_base::opaque_debug!(Resolutions);

impl Clone for Resolutions {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Resolutions {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Resolutions {}

/// The stored form has a field for each version. A node that finds none that it knows resolves the definitions again.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    v1: Option<T>,
}

// An entry must not skip this field when it is empty: serde would ask twice, and another thread may fill it in between.
impl Serialize for Resolutions {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Versioned { v1: self.0.get() }.serialize(to)
    }
}

impl<'a> Deserialize<'a> for Resolutions {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        let stored = Versioned::<Vec<Option<Resolution>>>::deserialize(from)?;
        Ok(Resolutions(stored.v1.map(OnceLock::from).unwrap_or_default()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn reloaded(value: &impl Serialize) -> Resolutions {
        rmp_serde::from_slice(&rmp_serde::to_vec_named(value).unwrap()).unwrap()
    }

    #[test]
    fn resolutions_are_stored_but_not_copied() {
        let one = Resolution { objects: vec![(2, 20_000, 3)], names: Vec::new() };
        let all = Resolutions(vec![None, Some(one)].into());
        assert_eq!(reloaded(&all).0.get().unwrap()[1].as_ref().unwrap().objects, [(2, 20_000, 3)]);
        assert!(reloaded(&all.clone()).0.get().is_none());
    }

    #[test]
    fn an_unknown_version_counts_as_unresolved() {
        assert!(reloaded(&BTreeMap::from([("v2", "later")])).0.get().is_none());
    }
}
