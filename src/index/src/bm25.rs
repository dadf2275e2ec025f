//! The BM25 index of one segment's texts: its file, how it is built and merged, its statistics and its search.
//!
//! A file holds term frequencies and text lengths, and no scores. It is therefore valid for any parameters and for any statistics
//! of the table, which a query supplies through a [`Scorer`].

mod builder;
mod dictionary;
mod encoding;
mod excerpt;
mod file;
mod impacts;
mod live;
mod merge;
mod postings;
mod score;
mod search;
mod writer;

pub use builder::Bm25Builder;
pub use excerpt::Excerpt;
pub use file::Bm25Index;
pub use merge::{MergeInput, NO_ROW, merge};
pub use score::{Bm25Parameters, QueryTerms, Scorer, Statistics, Tokenizer};
pub use search::{Match, Matches};

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
