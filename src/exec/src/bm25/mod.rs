//! The operator `<@>`, which gives the negated BM25 score of a text, and the type `bm25query`.
//!
//! A score depends on the statistics of a whole table. The analyser emits unbound calls, `search/words/binding.rs` binds each
//! call to its index before planning, and each execution supplies the plan with its snapshot.
//!
//! | file | job |
//! |---|---|
//! | `query.rs` | `to_bm25query` and the text form of its result |
//! | `score.rs` | the function behind the operator |
//! | `scorers.rs` | finds named indexes, and sums the statistics of a query's words |

mod query;
mod score;
mod scorers;

pub use query::to_bm25query;
pub(crate) use score::Score;
pub use score::{bm25_score, is_bm25_score};
pub use scorers::IndexScope;
pub(crate) use scorers::{Corpus, PreparedQuery, Scorers};
