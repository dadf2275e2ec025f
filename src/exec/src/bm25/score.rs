//! The function behind `text <@> query`. It scores any text, and gives an indexed row the score that a search gives it.

use super::query::split;
use super::{Corpus, IndexScope, PreparedQuery, Scorers};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array};
use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quiver_base::{Error, IndexId, Result, SqlState, check_interrupts};
use quiver_types::{only_value, to_datafusion};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The negated score of a text or an array of texts. The query is a `bm25query` if there is a `scope`, and plain words otherwise.
pub fn bm25_score(document: Expr, query: Expr, scope: Option<IndexScope>) -> Expr {
    let score = Score {
        scope,
        corpus: None,
        indexes: Vec::new(),
        scorers: None,
        signature: Signature::any(2, Volatility::Stable),
    };
    ScalarUDF::new_from_impl(score).call(vec![document, query])
}

/// Whether an expression is a call that [`bm25_score`] has made.
pub fn is_bm25_score(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if Score::of(&call.func).is_some())
}

/// The scalar function of one `<@>` call.
#[derive(Clone, Debug)]
pub(crate) struct Score {
    scope: Option<IndexScope>,
    /// The index over the call's first argument, for queries that name none.
    corpus: Option<Corpus>,
    /// All indexes over that argument, including partial ones.
    indexes: Vec<IndexId>,
    /// Set once the call belongs to a plan.
    scorers: Option<Arc<Scorers>>,
    signature: Signature,
}

impl Score {
    pub(crate) fn of(function: &ScalarUDF) -> Option<&Score> {
        function.inner().downcast_ref()
    }

    /// Binds the function to a plan. This fails if there is no `corpus` and its queries cannot name one.
    pub(crate) fn bound(
        &self,
        corpus: Option<Corpus>,
        indexes: Vec<IndexId>,
        scorers: &Arc<Scorers>,
    ) -> Result<ScalarUDF> {
        if corpus.is_none() && self.scope.is_none() {
            return Err(no_index());
        }
        Ok(ScalarUDF::new_from_impl(Score {
            corpus,
            indexes,
            scorers: Some(scorers.clone()),
            ..self.clone()
        }))
    }

    /// The index that a query refers to, and the query's words.
    pub(crate) fn resolved<'a>(&self, query: &'a str) -> Result<(Corpus, &'a str)> {
        let own = || self.corpus.clone().ok_or_else(no_index);
        let Some(scope) = &self.scope else { return Ok((own()?, query)) };
        match split(query) {
            (Some(name), words) => Ok((self.scorers()?.named(name, scope, &self.indexes)?, words)),
            (None, words) => Ok((own()?, words)),
        }
    }

    /// Whether an index holds the texts that this call scores.
    pub(crate) fn is_indexed_by(&self, index: IndexId) -> bool {
        self.indexes.contains(&index)
    }

    /// The words with their statistics at the statement's snapshot. It blocks.
    pub(crate) fn prepared(&self, corpus: &Corpus, words: &str) -> Result<Arc<PreparedQuery>> {
        self.scorers()?.prepared(corpus, words)
    }

    fn scorers(&self) -> Result<&Scorers> {
        self.scorers.as_deref().ok_or_else(|| Error::internal("a score was computed outside of a plan"))
    }

    /// `queries` has one query for each document, or one for all.
    fn scores(&self, documents: &ArrayRef, queries: &ArrayRef) -> Result<Float64Array> {
        let Some(queries) = queries.as_string_opt::<i32>() else {
            return Err(Error::internal("the BM25 query is not a text value"));
        };
        let mut last: Option<(usize, Arc<PreparedQuery>)> = None;
        let score = |row: usize| {
            let at = if queries.len() == 1 { 0 } else { row };
            if queries.is_null(at) {
                return Ok(None);
            }
            let is_same = |known: usize| known == at || queries.value(known) == queries.value(at);
            let (_, query) = match &mut last {
                Some(last) if is_same(last.0) => last,
                last => {
                    let (corpus, words) = self.resolved(queries.value(at))?;
                    last.insert((at, self.prepared(&corpus, words)?))
                }
            };
            query.negated_score(documents, row)
        };
        (0..documents.len()).map(score).collect()
    }
}

impl PreparedQuery {
    /// The value of `<@>` for one row of texts, or of arrays of texts.
    pub(crate) fn negated_score(&self, documents: &ArrayRef, row: usize) -> Result<Option<f64>> {
        if documents.is_null(row) {
            return Ok(None);
        }
        check_interrupts()?;
        let texts = match documents.as_list_opt::<i32>() {
            Some(lists) => lists.value(row),
            None => documents.slice(row, 1),
        };
        let texts = texts
            .as_string_opt::<i32>()
            .ok_or_else(|| Error::unsupported("the operator <@> over a multidimensional array"))?;
        Ok(Some(0.0 - self.scorer.score_texts(self.definition.as_ref(), texts.iter().flatten())?))
    }
}

fn no_index() -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, "there is no bm25 index on the left operand of <@>")
        .with_detail("A score needs the statistics of an index. A partial index is used only if it is named.")
        .with_hint("Create an index with USING bm25, or name one with to_bm25query(words, index).")
}

impl PartialEq for Score {
    fn eq(&self, other: &Self) -> bool {
        let index = |score: &Score| score.corpus.as_ref().map(|corpus| corpus.index);
        self.scope == other.scope && index(self) == index(other)
    }
}

impl Eq for Score {}

impl Hash for Score {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.scope.hash(state);
    }
}

impl ScalarUDFImpl for Score {
    fn name(&self) -> &str {
        "bm25_score"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Float64)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let is_constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let documents = args.args[0].to_array(if is_constant { 1 } else { args.number_rows })?;
        let scores: ArrayRef =
            Arc::new(self.scores(&documents, &args.args[1].to_array(1)?).map_err(to_datafusion)?);
        Ok(if is_constant {
            ColumnarValue::Scalar(only_value(&scores)?)
        } else {
            ColumnarValue::Array(scores)
        })
    }
}
