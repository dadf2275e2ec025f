//! Functions and operators that are written for single values and found by their signature, such as `lower(int4range)`.

mod geometry;
mod hstore;
mod log_positions;
mod mac_addresses;
mod money;
mod multiranges;
mod networks;
mod ranges;
mod values;
mod zoned_times;

use crate::Function;
use crate::exact;
use datafusion::logical_expr::ScalarUDF;
use quiver_base::SqlType;
use quiver_base::ranges::RangeKind;
pub use ranges::range_constructors;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock};

/// The implementation of a function or an operator for exactly these types.
pub fn overload(name: &str, types: &[SqlType]) -> Option<Arc<ScalarUDF>> {
    let signature = values::signature(name, types);
    let Some(kind @ RangeKind::Defined(_)) = types.iter().find_map(|ty| ty.leaf().range_kind()) else {
        return exact(&signature);
    };
    let mut all = [ranges::of_kind, multiranges::of_kind].into_iter().flat_map(|functions| functions(kind));
    all.find(|it| it.name == signature).map(Function::udf)
}

/// Whether [`overload`] finds anything under this name.
pub fn has_overloads(name: &str) -> bool {
    static NAMES: LazyLock<HashSet<String>> = LazyLock::new(|| {
        functions().iter().filter_map(|it| Some(it.name.split_once('(')?.0.to_owned())).collect()
    });
    NAMES.contains(name)
}

/// The parameter types of each function or operator of the extension `hstore` that has this name.
pub fn hstore_signatures(name: &str) -> &'static [Vec<SqlType>] {
    static ALL: LazyLock<HashMap<String, Vec<Vec<SqlType>>>> = LazyLock::new(|| {
        let mut all: HashMap<String, Vec<Vec<SqlType>>> = HashMap::new();
        for (name, types) in hstore::functions().iter().filter_map(|it| values::parameters(&it.name)) {
            all.entry(name.to_owned()).or_default().push(types);
        }
        all
    });
    ALL.get(name).map_or(&[], Vec::as_slice)
}

pub(crate) fn functions() -> Vec<Function> {
    let lists = [
        hstore::functions(),
        networks::functions(),
        zoned_times::functions(),
        money::functions(),
        log_positions::functions(),
        mac_addresses::functions(),
        geometry::functions(),
    ];
    lists.into_iter().flatten().chain(ranges::functions()).chain(multiranges::functions()).collect()
}
