//! The SQL functions and operators of full-text search, over the algorithms of the crate `text`.
//!
//! A function that needs a configuration takes its oid as the first argument, which the analyser adds if the call has none. The
//! functions in [`crate::fixed`] know the built-in configurations, and [`with_objects`] makes one that knows those of a database.

mod analysis;
mod inspection;
mod json;
mod matching;
mod objects;
mod queries;
mod rows;
mod statements;
mod vectors;

pub use objects::Objects;
pub(crate) use queries::sort_keys as query_keys;
pub use statements::{Queries, over_query};

use crate::Function;
use crate::recipe::Recipe;
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

/// The functions that need nothing of the session or the catalog.
pub(crate) fn functions() -> Vec<Function> {
    let builtin: Arc<dyn Objects> = Arc::new(objects::Builtin);
    let lists = [
        configured(&builtin),
        inspection::of_parser(),
        matching::functions(),
        queries::functions(),
        vectors::functions(),
    ];
    lists.into_iter().flatten().collect()
}

fn configured(objects: &Arc<dyn Objects>) -> Vec<Function> {
    analysis::functions(objects).into_iter().chain(inspection::of_objects(objects)).collect()
}

/// The function of this name that looks its configuration or dictionary up in `objects`. The fingerprint identifies their definitions.
pub fn with_objects(name: &str, objects: &Arc<dyn Objects>, fingerprint: u64) -> Option<Arc<ScalarUDF>> {
    let function = configured(objects).into_iter().find(|function| function.name == name)?;
    Some(function.made_by(Recipe::TextSearch(fingerprint)).udf())
}

/// The fingerprint of the user-defined objects on which the results of a function depend, if there are any.
pub fn fingerprint(function: &ScalarUDF) -> Option<u64> {
    match function.inner().downcast_ref::<Function>()?.recipe {
        Some(Recipe::TextSearch(fingerprint)) => Some(fingerprint),
        _ => None,
    }
}
