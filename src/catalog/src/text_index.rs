//! The definition of a BM25 index.

use super::{Index, IndexMethod};
use quiver_base::Result;
use quiver_index::bm25::{Bm25Parameters, Tokenizer};
use quiver_text::{Analyzer, Configuration};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How a BM25 index splits its texts and scores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextIndex {
    /// A copy of the configuration that the option `text_config` names, so that a node without the catalog can build the index.
    pub configuration: Configuration,
    /// The scoring parameters. The index's files do not depend on them.
    pub parameters: Bm25Parameters,
}

impl Tokenizer for TextIndex {
    fn terms(&self, text: &str, each: &mut dyn FnMut(&str)) -> Result<()> {
        Analyzer::new(&self.configuration).terms(text, each)
    }

    fn query_terms(&self, text: &str, each: &mut dyn FnMut(&str)) -> Result<()> {
        Analyzer::new(&self.configuration).query_terms(text, each)
    }
}

impl Index {
    /// The definition of a BM25 index; `None` for other kinds.
    pub fn text_index(&self) -> Option<&Arc<TextIndex>> {
        match &self.method {
            IndexMethod::Bm25(definition) => Some(definition),
            _ => None,
        }
    }
}
