//! DataFusion over the cluster: collections as tables, predicates and vector searches pushed into storage, distance functions.
//! Knows nothing of PostgreSQL's protocol, of Raft or of files.

mod aggregates;
mod append;
mod apply;
mod at_once;
mod cancel;
mod columns;
mod compile_index;
mod constraints;
mod context;
mod empties;
mod engine;
mod extremes;
mod filter;
mod first_rows;
#[cfg(test)]
mod function_tests;
mod groups;
mod guards;
mod implication;
mod indexed;
mod inner_query;
mod join_keys;
mod joins_by_index;
mod keys;
mod lateral;
mod listed;
mod memory;
mod merge_join;
mod one_row;
mod optimistic;
mod params;
mod planning;
mod pushdown;
mod query_planner;
mod read_ahead;
mod ready;
mod recursion;
mod resolve;
mod scan;
mod search;
mod sort_bound;
mod sorts_by_index;
mod stable;
mod subqueries;
mod table;
#[cfg(test)]
mod testing;
mod topk;
mod volatile;
mod work_table;

pub use apply::plan_for_each_row;
pub use compile_index::{compile_index, compile_key};
pub use context::{QueryContext, SearchSettings, Surroundings};
pub use engine::{Engine, evaluate};
pub use filter::indexed_values::one_key;
pub use indexed::{IndexChecks, IndexedType};
pub use lateral::is_correlated;
pub use listed::one_of;
pub use merge_join::MergeJoins;
pub use quiver_storage::{ComputedValues, Indexed, KeyEncoder};
pub use read_ahead::may_read_ahead;
pub use ready::{ReadyPlan, Rows, Slot};
pub use table::{CollectionTable, ROW_COLUMN, SHARD_COLUMN};
pub use topk::bounds_rank;
pub use work_table::WorkTable;
