//! Query planning and execution with DataFusion. This crate is independent of PostgreSQL's protocol, of Raft and of file formats.
//!
//! Each directory imports only from the directories below it in this table.
//!
//! | directory | job |
//! |---|---|
//! | `optimizer` | The ordered tables of all rules, and the physical planner |
//! | `plan_cache` | Generic plans, which run repeatedly with new parameters |
//! | `distributed` | The parts of plans that run on query nodes |
//! | `inline` | The executor for plans that are too short to be worth a task |
//! | `index_plans` | Rules that let sorts, limits and aggregates use indexes |
//! | `joins` | The order, the sides and the methods of joins |
//! | `spill` | Temporary files, and the operators that use them when memory is short |
//! | `windows` | Window functions over sorted rows |
//! | `search` | Vector searches, BM25 searches and rank fusion |
//! | `effects` | Row locks, and the queries and functions that must run once and only on demand |
//! | `operators` | General physical operators that DataFusion lacks |
//! | `system` | Scans of system relations, with lookups by oid and name |
//! | `correlated` | Lateral joins and correlated subqueries |
//! | `scan` | Table scans, key look-ups and index scans |
//! | `simplify` | The expression simplifier |
//! | `short_circuit` | Short-circuit evaluation of conditions that can fail |
//! | `workarounds` | Protection against defects of DataFusion |
//! | `scalar` | The evaluator for single values |
//! | `expressions` | Parameters, lists and the inspection of expressions |
//! | `bm25` | The operator `<@>` and the statistics behind it |

mod bm25;
mod compile_index;
mod context;
mod correlated;
mod cursor_rows;
mod distributed;
mod effects;
mod engine;
mod expressions;
mod generated_rows;
mod index_loop;
mod index_plans;
mod inline;
mod joins;
mod known_rows;
mod logical_passes;
mod memory;
mod operators;
mod optimizer;
mod plan_cache;
mod plan_nodes;
mod recursion;
mod relation_names;
pub mod scalar;
mod scan;
mod search;
mod settings;
mod shared_rows;
mod short_circuit;
mod simplify;
mod spill;
mod system;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod windows;
mod workarounds;

pub use bm25::{IndexScope, bm25_score, is_bm25_score, to_bm25query};
pub use compile_index::{compile_index, compile_key};
pub use context::{FilterEncoder, QueryContext, SessionInputs, off_the_runtime};
pub use correlated::{is_correlated, is_repeatable, is_volatile, outer_columns};
pub use cursor_rows::{CursorFetch, CursorRows, LockedRows};
pub use effects::after_settings::waits_for_setting;
pub use effects::lock_order::LockOrder;
pub use effects::lock_rows::{LockReader, LockedScan, lock_rows};
pub use effects::shared_query::{shared_in_one_plan, shared_input, shared_query};
pub use effects::waiting::{in_task_of_its_own, may_wait};
pub use engine::{Engine, evaluate};
pub use expressions::effects::varies_in_statement;
pub use expressions::float_order::with_equal_zeros;
pub use expressions::implication::implies;
pub use expressions::large_constant::hide_if_large;
pub use expressions::lists::one_of;
pub use generated_rows::GeneratedRows;
pub use index_plans::indexed_keys::parameters_of_indexed_keys;
pub use joins::RowEstimates;
pub use operators::apply::plan_for_each_row;
pub use operators::work_table::WorkTable;
pub use optimizer::top_k_pushdown::bounds_rank;
pub use plan_cache::pages::may_read_ahead;
pub use plan_cache::recent_plans::{RecentPlans, is_favoured_entry};
pub use plan_cache::shared::{SharedPlan, SharedPlans};
pub use plan_cache::{GenericPlan, Rows, Slot};
pub use plan_nodes::{SMALL_BATCHES, is_lock_rows, locks_rows};
pub use quiver_storage::{ComputedValues, Indexed, KeyEncoder};
pub use relation_names::relation_read;
pub use scan::filter::indexed_values::one_key;
pub use scan::indexed_expressions::{IndexChecks, IndexedType};
pub use scan::table::{CollectionTable, ROW_COLUMN, SHARD_COLUMN, TABLE_COLUMN};
pub use search::{FusionOptions, is_rank_fusion, rank_fusion, unused_indexes, with_fusion_limit};
pub use settings::{MergeJoins, Methods, RecheckSettings, RuleSet, SearchSettings};
pub use shared_rows::SharedRows;
pub use short_circuit::{behind_barrier, can_fail, makes_long_value, with_policy};
pub use system::{KeySet, Lookup, SystemRelation};
pub use workarounds::volatile_coalesce::coalesce_once;
