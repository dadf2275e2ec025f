//! The graph of dependencies between the objects of a database. RESTRICT, CASCADE and renames follow it, and `pg_depend` and the usage
//! views of `information_schema` show it.
//!
//! | file | job |
//! |---|---|
//! | `objects.rs` | The objects that a definition can need, by id, and what a change of the catalog makes of them |
//! | `holders.rs` | The objects and parts of objects that can depend on another, and their definitions |
//! | `pg_depend.rs` | The rows of `pg_depend` |
//! | `usage.rs` | The rows of the usage views |

mod holders;
mod objects;
pub(crate) mod pg_depend;
pub(crate) mod usage;

pub use holders::{Dependent, Holder, Site, domain_texts, routine_texts, table_texts, view_texts};
pub use objects::{Change, Object, columns, is_same_type, row_type, type_of_routine};

use crate::CatalogContext;
use std::collections::BTreeSet;

/// The analyser, which alone knows what the names of a definition stand for.
pub trait Resolver: std::fmt::Debug + Send + Sync {
    /// The objects that a stored definition needs, or `None` if an earlier release has left it without some of them.
    fn needs(&self, context: &CatalogContext, site: &Site, sql: &str) -> Option<BTreeSet<Object>>;
}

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
