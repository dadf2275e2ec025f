//! The graph of dependencies between the objects of a database. RESTRICT, CASCADE and renames follow it, and `pg_depend` and the
//! usage views of `information_schema` show it.
//!
//! | file | job |
//! |---|---|
//! | `objects.rs` | The objects that a definition can need, by id, and what a change of the catalog makes of them |
//! | `holders.rs` | The objects and parts of objects that can depend on another, and their definitions |

mod holders;
mod objects;

pub use holders::{Dependent, Holder, Site, domain_texts, routine_texts, table_texts, view_texts};
pub use objects::{Change, Object, columns, is_same_type, relation_within, row_type, type_of_routine};
