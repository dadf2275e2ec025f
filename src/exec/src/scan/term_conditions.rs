//! Recognises the conditions on tsvectors, texts and JSON paths that a gin index can answer, and turns them into constraints.

use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::scan::json_paths::required_documents;
use arrow::array::AsArray;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, LikeExpr, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_storage::{Allowed, Formula, LexemeQuery, LookupKind};
use quiver_text::Query;
use std::sync::Arc;

/// A condition that tests one operand, which may be indexed, against the value of the other.
#[derive(Clone, Debug)]
pub(crate) struct TermCondition {
    pub(crate) indexed: Expression,
    pub(crate) value: Expression,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    /// `tsvector @@ tsquery`.
    Match,
    /// `LIKE` or `ILIKE`.
    Like,
    /// `~` or `~*`.
    Regex { ignores_case: bool },
    /// A trigram similarity that reaches this threshold.
    Similar(Expression),
    /// `jsonb @@ jsonpath` or `jsonb @? jsonpath`.
    Path { is_predicate: bool },
    /// `jsonb @> ANY (array)`.
    ContainsAny,
}

impl TermCondition {
    /// The ways in which an index could answer a condition.
    pub(crate) fn of(condition: &Expression) -> Vec<TermCondition> {
        let new = |indexed: &Expression, value: &Expression, test| TermCondition {
            indexed: indexed.clone(),
            value: value.clone(),
            test,
        };
        if let Some(like) = condition.downcast_ref::<LikeExpr>().filter(|like| !like.negated()) {
            return vec![new(like.expr(), like.pattern(), Test::Like)];
        }
        let (call, threshold) = match condition.downcast_ref::<BinaryExpr>() {
            Some(it) if matches!(it.op(), Operator::Gt | Operator::GtEq) => (it.left(), Some(it.right())),
            Some(it) if matches!(it.op(), Operator::Lt | Operator::LtEq) => (it.right(), Some(it.left())),
            _ => (condition, None),
        };
        let widened = call.downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_floating());
        let call = widened.map_or(call, CastExpr::expr).downcast_ref::<ScalarFunctionExpr>();
        let Some((name, [left, right])) = call.map(|call| (call.name(), call.args())) else {
            return Vec::new();
        };
        if let Some(each) = right.downcast_ref::<ScalarFunctionExpr>()
            && let ("= any", None, "each jsonb_contains($value, $item)", [document, parts]) =
                (name, threshold, each.name(), each.args())
            && left.downcast_ref::<Literal>().is_some_and(|it| *it.value() == true.into())
        {
            return vec![new(document, parts, Test::ContainsAny)];
        }
        let test = match (name, threshold) {
            ("ts_match_vq", None) => Test::Match,
            ("textregexeq", None) => Test::Regex { ignores_case: false },
            ("texticregexeq", None) => Test::Regex { ignores_case: true },
            ("jsonb_path_match_opr", None) => Test::Path { is_predicate: true },
            ("jsonb_path_exists_opr", None) => Test::Path { is_predicate: false },
            ("similarity" | "word_similarity" | "strict_word_similarity", Some(threshold))
                if collect_columns(threshold).is_empty() && !is_volatile(threshold) =>
            {
                let test = Test::Similar(threshold.clone());
                let swapped = (name == "similarity").then(|| new(left, right, test.clone()));
                return swapped.into_iter().chain([new(right, left, test)]).collect();
            }
            _ => return Vec::new(),
        };
        vec![new(left, right, test)]
    }

    /// The kind of index that answers it.
    pub(crate) fn kind(&self) -> LookupKind {
        match self.test {
            Test::Match => LookupKind::Lexemes,
            Test::Like | Test::Regex { .. } | Test::Similar(_) => LookupKind::Trigrams,
            Test::Path { .. } | Test::ContainsAny => LookupKind::Items,
        }
    }

    /// The constraint on the indexed operand if the other operand has this value.
    pub(crate) fn allowed(&self, value: &ScalarValue) -> Option<Allowed> {
        let text = || value.try_as_str().flatten();
        Some(match &self.test {
            Test::Match => Allowed::Lexemes(Arc::new(LexemeQuery::new(tsquery(value)?)?)),
            Test::Like => Allowed::Patterns(Formula::One(text()?.to_owned())),
            Test::Regex { ignores_case } => {
                let one_of =
                    |texts: Vec<String>| Formula::Any(texts.iter().map(|it| containing(it)).collect());
                let required = quiver_functions::required_texts(text()?, *ignores_case)?;
                Allowed::Patterns(Formula::All(required.into_iter().map(one_of).collect()))
            }
            Test::Similar(threshold) => {
                let threshold = match without_rows(threshold).ok()? {
                    ScalarValue::Float64(threshold) => threshold?,
                    ScalarValue::Float32(threshold) => threshold?.into(),
                    _ => return None,
                };
                Allowed::Similar(text()?.to_owned(), threshold)
            }
            Test::ContainsAny => {
                let ScalarValue::List(list) = value else { return None };
                let parts = list.iter().next()??;
                let one_each =
                    parts.as_string_opt::<i32>()?.iter().flatten().map(|it| Formula::One(it.to_owned()));
                Allowed::Documents(Formula::Any(one_each.collect()))
            }
            Test::Path { is_predicate } => Allowed::Documents(required_documents(text()?, *is_predicate)?),
        })
    }
}

/// The query in a value of type tsquery.
pub(crate) fn tsquery(value: &ScalarValue) -> Option<Query> {
    let ScalarValue::Binary(Some(carrier)) = value else { return None };
    Query::decode(carrier).ok()
}

/// The LIKE pattern that matches all texts containing `text`.
fn containing(text: &str) -> Formula<String> {
    Formula::One(format!("%{}%", text.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_")))
}
