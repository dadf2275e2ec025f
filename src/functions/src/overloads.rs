//! Functions and operators that are written for single values and found by their signature, such as `lower(int4range)`.

mod networks;
mod ranges;
mod values;

use crate::Function;
use crate::exact;
use datafusion::logical_expr::ScalarUDF;
use quiver_base::SqlType;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The implementation of a function or an operator for exactly these types.
pub fn overload(name: &str, types: &[SqlType]) -> Option<Arc<ScalarUDF>> {
    exact(&values::signature(name, types))
}

/// Whether [`overload`] finds anything under this name.
pub fn has_overloads(name: &str) -> bool {
    static NAMES: LazyLock<HashSet<String>> = LazyLock::new(|| {
        functions().iter().filter_map(|it| Some(it.name.split_once('(')?.0.to_owned())).collect()
    });
    NAMES.contains(name)
}

pub(crate) fn functions() -> Vec<Function> {
    networks::functions().into_iter().chain(ranges::functions()).collect()
}
