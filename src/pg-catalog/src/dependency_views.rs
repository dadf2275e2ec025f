//! Shows the graph of dependencies in `pg_depend` and in the usage views of `information_schema`.

pub(crate) mod pg_depend;
pub(crate) mod usage;

use crate::context::CatalogContext;
use crate::dependencies::{Dependent, Holder, Object};
use std::collections::BTreeSet;

/// The objects that each definition of a catalog entry needs.
fn needs_of(context: &CatalogContext, holder: Holder<'_>) -> Vec<(Dependent, BTreeSet<Object>)> {
    let needs = |(at, (dependent, sql)): (usize, (Dependent, &String))| {
        // A default can name an object only in a call or with a schema.
        let is_constant = matches!(dependent, Dependent::Default(..)) && !sql.contains(['(', '.']);
        let resolved =
            || context.resolver.needs(context, &holder.site(&context.database, dependent, at), sql);
        let mut needs = (!is_constant).then(resolved).flatten().unwrap_or_default();
        // These records also cover a definition that does not resolve.
        match (holder, dependent) {
            (Holder::View(view), Dependent::View(_)) => {
                needs.extend(view.reads.iter().copied().map(Object::Relation))
            }
            (Holder::Routine(routine), _) => {
                needs.extend(routine.reads.iter().copied().map(Object::Relation));
                needs.extend(routine.calls.iter().copied().map(Object::Routine));
            }
            _ => {}
        }
        (dependent, needs)
    };
    holder.texts().into_iter().enumerate().map(needs).collect()
}
