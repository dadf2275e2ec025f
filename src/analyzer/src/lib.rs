//! The analyser, which resolves the names and types of a statement and builds its logical plan, and the context in which a
//! statement is analysed and executed.

pub mod bind;
pub mod constraints;
pub mod context;
pub mod routine_words;
