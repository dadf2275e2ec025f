//! The analyser: from sqlparser's tree to a typed logical plan, in one walk.
//!
//! [`Analyzer`] does what PostgreSQL's `transformStmt` does. It goes through a statement once, clause by clause in
//! PostgreSQL's order, so that the first error is the same. It keeps a scope for each query level. An expression comes back
//! as a DataFusion expression whose names are resolved, whose operators and functions are chosen, and whose casts are written
//! out. Only string literals, NULL and parameters may still lack a type: the construct that uses them gives them one. A query
//! comes back as a logical plan with the names of its columns. DataFusion's own SQL planner is not involved.
//!
//! - `names`: scopes, and what a name means in them: relations, columns, types, views.
//! - `expressions`: the walk over expressions: literals, casts, conditions, rows, calls, subqueries.
//! - `queries`: the walk over queries: FROM, select lists, grouping, windows, ordering, set operations, WITH.
//! - `types`, `operators`, `functions`: PostgreSQL's rules for analysed operands, independent of the syntax tree.
//! - `routines`: calls of user-defined functions, and the variables inside them.
//! - `access`: the privileges that a statement needs, and the policies of row-level security.
//! - `definitions`: the texts that the catalog stores, resolved to objects and printed from them.
//! - `context`, `statement`: the catalog and session of a statement, and the entry points that plan and start it.
//! - `legacy`: forms that only released versions accept, not PostgreSQL.
//!
//! Two facts about DataFusion shape the plans. It finds columns by name, so every relation of a statement and every column of a
//! plan node gets a unique name (`t`, `t_1`), and the names that clients see are kept beside the plan. It also has only Arrow
//! types, so a value whose Arrow type does not identify its SQL type is wrapped in a call that labels it.
//!
//! Aggregates, window functions and set-returning functions stay inside their expressions until a SELECT has been read whole.
//! `queries::grouping`, `queries::windows` and `queries::set_returning` then move them into plan nodes, in that order.

mod access;
mod analyzer;
mod build;
mod clause;
mod context;
mod definitions;
mod expressions;
mod functions;
mod late;
mod legacy;
mod names;
mod operators;
mod queries;
mod reads;
mod routines;
mod statement;
mod types;

pub use access::requirements::Requirements;
pub use access::target::WriteTarget;
pub use access::writes::{Insertion, PolicyCheck, PolicyChecks};
pub use analyzer::Analyzer;
pub use build::{has_subquery, subquery_of, with_unique_names};
pub use clause::Clause;
pub use context::INTERMEDIATE_SCHEMA;
pub use context::{Binder, cast_style, catalog_context};
pub use definitions::{Resolved, resolver};
pub use expressions::literals::COMPUTED_PARAMETER;
pub use expressions::rows::row_values;
pub use late::LateBinder;
pub use names::relations::{RelationName, find_composite, find_table, find_view, relation_name};
pub use names::scope::XMAX_COLUMN;
pub use names::types::{TypeNames, find_domain, find_type};
pub use operators::quantified::{equals_one_of, is_one_of, list_of_keys};
pub use reads::Reads;
pub use routines::{BoundCall, callee_of, declared_callee, has_call, result_columns};
pub use statement::BoundQuery;
pub use types::casts::literal;
pub use types::casts::{about_literal, can_assign, cast_scalar, has_time_literal, names_time};
pub use types::collations::{collation_of_field, orders_by_language};
pub use types::domains::{DomainChecks, checked_type};
pub use types::modifiers::of_expression;
pub use types::params::index as param_index;
pub use types::typing::fixed_size;
