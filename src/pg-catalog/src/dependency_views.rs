//! Shows the graph of dependencies in `pg_depend` and in the usage views of `information_schema`.

pub(crate) mod pg_depend;
pub(crate) mod usage;

use crate::context::CatalogContext;
use crate::dependencies::{Dependent, Holder, Object, Site};
use quiver_catalog::Resolution;
use std::collections::BTreeSet;

/// The objects that each definition of a catalog entry needs.
fn needs_of(context: &CatalogContext, holder: Holder<'_>) -> Vec<(Dependent, BTreeSet<Object>)> {
    let resolve = |site: &Site, sql: &str| context.resolver.resolution(context, site, sql);
    let resolutions = holder.resolutions(&context.database, resolve);
    let needs = |(at, (dependent, sql)): (usize, (Dependent, &String))| {
        let objects = |it: &Resolution| Object::of_resolution(it).collect::<BTreeSet<_>>();
        // An interrupted statement may have left a definition unresolved.
        let again = || Some(objects(&resolve(&holder.site(&context.database, dependent, at), sql)?));
        let mut needs =
            resolutions.get(at).and_then(Option::as_ref).map(objects).or_else(again).unwrap_or_default();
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
