//! The built-in types, functions and operators of PostgreSQL's system catalogs, and the rules for coercion between types.

mod coercions;
mod collations;
mod fixed;
mod keywords;
mod operator_functions;
mod signatures;

pub use coercions::{ANY, Reach, can_coerce, common, is_determined, witness};
pub use collations::Collation;
pub use fixed::{FixedColumn, FixedTable, PG_CATALOG, fixed};
pub use keywords::{WORDS, is_reserved};
pub use operator_functions::{function_behind, operator_function};
pub use signatures::{
    Choice, Signature, best_candidates, choose as choose_function, choose_operator,
    function as chosen_function, instantiated, is_declared, is_function, is_open, is_strict,
    operator as chosen_operator,
};
