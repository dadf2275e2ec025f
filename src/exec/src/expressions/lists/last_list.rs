//! Keeps the set of a subquery's or a parameter's list from one batch of rows to the next.

use super::Members;
use arrow::array::{Array, ArrayData, ListArray};
use arrow::datatypes::DataType;
use datafusion::error::Result;
use parking_lot::Mutex;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The items of the last list, the type that they were compared with, and their set. It is no part of an expression's identity.
#[derive(Debug, Default)]
pub(super) struct LastList(Mutex<Option<(ArrayData, DataType, Arc<Members>)>>);

impl LastList {
    /// Returns [`Members::of`] a list. Lists are recognised by their buffers, which the entry keeps from being reused.
    pub(super) fn members(&self, list: &ListArray, ty: DataType) -> Result<Option<Arc<Members>>> {
        let (items, mut last) = (list.value(0).to_data(), self.0.lock());
        if !last.as_ref().is_some_and(|(known, known_type, _)| known.ptr_eq(&items) && *known_type == ty) {
            *last = Members::of(list, &ty)?.map(|members| (items, ty, Arc::new(members)));
        }
        Ok(last.as_ref().map(|(_, _, members)| members.clone()))
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }
}

impl PartialEq for LastList {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LastList {}

impl Hash for LastList {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::Int32Type;

    #[test]
    fn the_set_is_built_again_only_for_another_list() {
        let lists =
            ListArray::from_iter_primitive::<Int32Type, _, _>([Some([Some(1), None]), Some([Some(2), None])]);
        let last = LastList::default();
        let [first, same, other] =
            [0, 0, 1].map(|row| last.members(&lists.slice(row, 1), DataType::Int32).unwrap().unwrap());
        assert!(Arc::ptr_eq(&first, &same));
        assert_ne!(first, other);
    }
}
