//! From sqlparser's tree to a typed logical plan: names by search_path, types by PostgreSQL's rules, parameters inferred.
//! DataFusion's SqlToRel does the relational part; this folder is what it asks, what it is given, and what is done after it.

mod coerce;
mod context;
mod errors;
mod functions;
mod late;
mod names;
mod operators;
mod prepare;
mod queries;
mod reads;
mod types;

pub(crate) use coerce::coerce_expr;
pub(crate) use context::{Binder, cast_style};
pub(crate) use late::LateBinder;
pub(crate) use names::relations::{RelationName, find_table, find_view, relation_name};
pub(crate) use names::types::{TypeNames, find_domain, find_type};
pub(crate) use operators::quantified::equals_one_of;
pub(crate) use prepare::{bare_select, query_of};
pub(crate) use queries::exactness::check_query;
pub(crate) use queries::query::{BoundQuery, conform, conform_stream};
pub(crate) use queries::subquery::{as_value, has_subquery};
pub(crate) use reads::Reads;
pub(crate) use types::casts::{about_literal, can_assign, cast_expr, cast_scalar, literal, names_time};
pub(crate) use types::domains::DomainChecks;
pub(crate) use types::modifiers::of_expression;
pub(crate) use types::params::index as param_index;
pub(crate) use types::typing::fixed_size;
