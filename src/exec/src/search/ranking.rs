//! The orders in which a search can find the rows of a table.

use super::fusion::Fusion;
use super::index_choice::folded;
use super::pattern::{Measurement, NearestOrder};
use super::vectors::VectorRanking;
use super::words::{WeightedWords, WordRanking};
use crate::SearchSettings;
use crate::expressions::columns::same;
use crate::plan_nodes::Expression;
use crate::scan::CollectionScanExec;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::lit;
use quiver_index::Metric;
use std::fmt;

/// The value by which a search orders rows.
#[derive(Clone, Debug)]
pub(super) enum Ranking {
    /// A distance between vectors.
    Vectors(VectorRanking),
    /// A negated BM25 score.
    Words(WordRanking),
    /// A weighted sum of such scores.
    WeightedWords(WeightedWords),
    /// The fused ranks of several other searches.
    Fusion(Fusion),
}

impl Ranking {
    /// The ranking of the rows of `scan` that pass `filters`, or `None` if only a sort can find them. `matches_only` says that
    /// texts without a query word are not wanted.
    pub(super) fn of(
        order: &NearestOrder,
        scan: &CollectionScanExec,
        filters: &[Expression],
        matches_only: bool,
    ) -> Result<Option<Ranking>> {
        let filters: Vec<Expression> = filters.iter().map(folded).collect();
        Ok(match &order.by {
            Measurement::Distance(metric) => {
                VectorRanking::new(order, *metric, scan, &filters)?.map(Ranking::Vectors)
            }
            Measurement::MaxSim => {
                VectorRanking::new(order, Metric::InnerProduct, scan, &filters)?.map(Ranking::Vectors)
            }
            Measurement::Score(score) => {
                let parts = [order.measured.clone(), order.query.clone(), lit(!matches_only)];
                WordRanking::new(score.clone(), parts, scan, &filters).map(Ranking::Words)
            }
        })
    }

    /// The name of the operator in EXPLAIN.
    pub(super) fn operator(&self) -> &'static str {
        match self {
            Ranking::Vectors(_) => "VectorTopKExec",
            Ranking::Words(_) | Ranking::WeightedWords(_) => "Bm25TopKExec",
            Ranking::Fusion(_) => "RankFusionExec",
        }
    }

    pub(super) fn has_index(&self) -> bool {
        !matches!(self, Ranking::Vectors(vectors) if vectors.index.is_none() && vectors.late_choice.is_none())
    }

    /// The expressions that are evaluated once for each execution.
    pub(super) fn arguments(&self) -> Vec<&Expression> {
        match self {
            Ranking::Vectors(vectors) => vec![&vectors.query],
            Ranking::Words(words) => vec![&words.query],
            Ranking::WeightedWords(sum) => sum
                .terms
                .iter()
                .flat_map(|(weight, words)| weight.factors.iter().chain([&words.query]))
                .collect(),
            Ranking::Fusion(fusion) => fusion
                .rankings
                .iter()
                .flatten()
                .flat_map(Ranking::arguments)
                .chain(&fusion.parameters)
                .chain([&fusion.wants_all])
                .collect(),
        }
    }

    /// An expression over the table with `score` in the place of the value that the search has computed. A vector or a
    /// text is then not fetched for its distance.
    pub(super) fn with_score(&self, expr: Expression, score: &Expression) -> Result<Expression> {
        let is_own = |order: NearestOrder| match self {
            Ranking::Vectors(vectors) => vectors.computes(&order),
            Ranking::Words(words) => {
                matches!(&order.by, Measurement::Score(own) if *own == words.score)
                    && same(&order.measured, &words.document)
                    && same(&order.query, &words.query)
            }
            Ranking::WeightedWords(_) | Ranking::Fusion(_) => false,
        };
        let replace = |part: Expression| match NearestOrder::of_call(&part, false).is_some_and(is_own) {
            true => Ok(Transformed::new(score.clone(), true, TreeNodeRecursion::Jump)),
            false => Ok(Transformed::no(part)),
        };
        expr.transform_down(replace).data()
    }

    /// Writes how the rows are found. `has_own_indexes` tells whether partitions have indexes that their parent lacks.
    pub(super) fn describe(
        &self,
        f: &mut fmt::Formatter<'_>,
        settings: Option<SearchSettings>,
        has_own_indexes: &dyn Fn(&VectorRanking) -> bool,
    ) -> fmt::Result {
        match self {
            Ranking::Vectors(vectors) => vectors.describe(f, settings, has_own_indexes(vectors)),
            Ranking::Words(words) => words.describe(f, settings.is_none_or(|it| it.use_index)),
            Ranking::WeightedWords(sum) => sum.terms.iter().enumerate().try_for_each(|(at, (_, words))| {
                write!(f, "{}", if at > 0 { ", " } else { "" })?;
                words.describe(f, settings.is_none_or(|it| it.use_index))
            }),
            Ranking::Fusion(fusion) => {
                for (at, ranking) in fusion.rankings.iter().flatten().enumerate() {
                    write!(f, "{}", if at > 0 { ", " } else { "" })?;
                    ranking.describe(f, settings, has_own_indexes)?;
                }
                fusion.known_depth().map_or(Ok(()), |depth| write!(f, ", depth={depth}"))
            }
        }
    }
}
