//! Finds the gin index of an expression, and the conditions of a filter that such indexes answer exactly.

use super::indexed_values::IndexedValues;
use super::{ExprFilter, Narrow};
use crate::expressions::columns::same;
use crate::plan_nodes::Expression;
use crate::scan::index_conditions::literal;
use crate::scan::term_conditions::TermCondition;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::{conjunction_opt, split_conjunction};
use quiver_base::ColumnId;
use quiver_storage::{Allowed, LexemeFilter, LookupDef, LookupKind, RowFilter, TableLayout};
use std::any::Any;
use std::sync::Arc;

/// The gin index of a kind that has the values of an expression, whose own column `i` is `ids[i]`.
pub(crate) fn gin_index(
    expr: &Expression,
    kind: LookupKind,
    layout: &TableLayout,
    ids: &[Option<ColumnId>],
) -> Option<LookupDef> {
    let has_values = |def: &&LookupDef| match expr.downcast_ref::<Column>() {
        Some(column) => ids.get(column.index()) == Some(&Some(def.column)),
        None => key_of(def, layout, ids).is_some_and(|key| same(&key, expr)),
    };
    layout.lookups.iter().filter(|def| def.kind == kind).find(has_values).copied()
}

/// The expression of an index over rows whose column `i` is `ids[i]`.
fn key_of(def: &LookupDef, layout: &TableLayout, ids: &[Option<ColumnId>]) -> Option<Expression> {
    let values = (layout.computed(def.column)?.of.as_ref() as &dyn Any).downcast_ref::<IndexedValues>()?;
    values.over(|id| ids.iter().position(|other| *other == Some(id)))
}

impl ExprFilter {
    fn ids(&self) -> Vec<Option<ColumnId>> {
        self.of.columns.iter().copied().map(Some).collect()
    }

    /// Implements [`RowFilter::lexemes`].
    pub(super) fn split_at_lexemes(&self, layout: &TableLayout) -> Option<LexemeFilter> {
        if self.volatile || layout.lookups.iter().all(|def| def.kind != LookupKind::Lexemes) {
            return None;
        }
        let (ids, mut matches, mut rest) = (self.ids(), Vec::new(), Vec::new());
        let answered = |condition: TermCondition| {
            let index = gin_index(&condition.indexed, LookupKind::Lexemes, layout, &ids)?;
            let Allowed::Lexemes(query) = condition.allowed(&literal(&condition.value)?)? else {
                return None;
            };
            Some((index, query))
        };
        for conjunct in split_conjunction(&self.of.predicate) {
            match TermCondition::of(conjunct).into_iter().find_map(answered) {
                Some(found) => matches.push(found),
                None => rest.push(conjunct.clone()),
            }
        }
        if matches.is_empty() {
            return None;
        }
        let rest =
            conjunction_opt(rest).map(|rest| Narrow::new(&rest, &self.of.schema, &ids)).transpose().ok()?;
        let rest = rest.map(|rest| Arc::new(ExprFilter::of(rest, self.seen.clone())) as Arc<dyn RowFilter>);
        Some(LexemeFilter { matches, rest })
    }
}
