//! Joins and their conditions. USING and NATURAL become comparisons, and each merged pair of columns becomes one column of the
//! result: that of the side which always has a row, or else the first of the two that is not NULL.

use super::from::FromItem;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::join;
use crate::bind::clause::Clause;
use crate::bind::expressions::declared_domains::common_domain;
use crate::bind::names::scope::{Item, Match, Reference, Relation, Scope, Source, Visible};
use crate::bind::operators::binary::binary;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Ident, JoinConstraint, JoinOperator};
use quiver_base::{Error, Result, SqlState};
use quiver_parser::{at_span, folded, using_clause};

pub(super) fn kind_of(operator: &JoinOperator) -> Result<(JoinType, &JoinConstraint)> {
    Ok(match operator {
        JoinOperator::CrossJoin(constraint) => return Ok((JoinType::Inner, constraint)),
        JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinType::Inner, constraint),
        JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinType::Left, constraint),
        JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => {
            (JoinType::Right, constraint)
        }
        JoinOperator::FullOuter(constraint) => (JoinType::Full, constraint),
        _ => return Err(Error::unsupported("a join of another SQL dialect")),
    })
}

impl Analyzer<'_> {
    pub(super) fn join(
        &mut self,
        mut left: FromItem,
        kind: JoinType,
        mut right: FromItem,
        constraint: &JoinConstraint,
    ) -> Result<FromItem> {
        let mut padded = Vec::new();
        if matches!(kind, JoinType::Left | JoinType::Full) {
            padded.extend_from_slice(&right.visible.relations);
            right = self.with_presence(right)?;
        }
        if matches!(kind, JoinType::Right | JoinType::Full) {
            padded.extend_from_slice(&left.visible.relations);
            left = self.with_presence(left)?;
        }
        let (merged, alias) = match constraint {
            JoinConstraint::Using(names) => using_clause(names),
            JoinConstraint::Natural => (common_names(&self.scope, &left.visible, &right.visible), None),
            JoinConstraint::None if kind != JoinType::Inner => {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "an outer join needs ON, USING or NATURAL"));
            }
            JoinConstraint::On(_) | JoinConstraint::None => (Vec::new(), None),
        };
        let (visible, mut condition) = self.merge(left.visible, kind, right.visible, &merged)?;
        // The condition sees the two sides, and nothing else of the FROM clause.
        self.scope.visible = visible;
        if let Some(alias) = alias {
            self.name_merged_columns(folded(&alias), merged.len())?;
        }
        if let JoinConstraint::On(on) = constraint {
            condition = Some(self.in_clause(Clause::Join, |this| this.boolean(on, "JOIN/ON"))?);
        }
        for at in padded {
            self.scope.relations[at].is_nullable = true;
        }
        let condition = condition.or_else(|| (kind != JoinType::Inner).then(|| lit(true)));
        let plan = join(left.plan, kind, right.plan, condition)?;
        Ok(FromItem { plan, visible: std::mem::take(&mut self.scope.visible) })
    }

    /// `USING (…) AS name`: adds a relation that has only the merged columns, which are the first `count` visible ones.
    fn name_merged_columns(&mut self, name: String, count: usize) -> Result<()> {
        self.scope.locked.refuse_named(&name, "a join")?;
        let columns = self.named_values(0, &self.scope.visible.columns[..count])?;
        let fields = columns.iter().map(|(name, value)| Ok(self.typing().of(value)?.field(name, true)));
        let fields = fields.collect::<Result<Vec<_>>>()?;
        let (qualifier, at) = (self.qualifier(&name), self.scope.relations.len());
        self.scope.relations.push(Relation {
            untyped: columns.into_iter().map(|(_, value)| value).enumerate().collect(),
            ..Relation::new(Some(name), Some(qualifier), fields.into(), Source::Query)
        });
        self.check_names(&self.scope.visible, &Visible::of(at))?;
        self.scope.visible.relations.push(at);
        Ok(())
    }

    /// Merges the columns with these names. Returns the names that are visible after the join, and the condition that the columns
    /// are equal.
    fn merge(
        &self,
        mut left: Visible,
        kind: JoinType,
        mut right: Visible,
        names: &[Ident],
    ) -> Result<(Visible, Option<Expr>)> {
        let typing = self.typing();
        let (mut merged, mut conditions) = (Vec::new(), Vec::new());
        for (at, ident) in names.iter().enumerate() {
            let name = folded(ident);
            if names[..at].iter().any(|other| folded(other) == name) {
                let message = format!("column name \"{name}\" appears more than once in USING clause");
                return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
            }
            let sides = [
                take(&self.scope, &mut left.columns, ident, "left")?,
                take(&self.scope, &mut right.columns, ident, "right")?,
            ];
            let values = [self.value_of(0, &sides[0])?, self.value_of(0, &sides[1])?];
            conditions.push(binary(&BinaryOperator::Eq, values[0].clone(), values[1].clone(), &typing)?);
            let alike = typing.unify(values.to_vec(), "JOIN/USING")?;
            let chosen = match kind {
                JoinType::Right => Some(1),
                JoinType::Full => None,
                // The values are equal, so prefer the one without a cast, which a lookup can use.
                JoinType::Inner if alike[0] != values[0] && alike[1] == values[1] => Some(1),
                _ => Some(0),
            };
            let domains = sides.each_ref().map(|side| self.scope.domain_of(side));
            let domain = common_domain(domains);
            merged.push(Item::One(match chosen {
                Some(side) if alike[side] == values[side] && domains[side] == domain => sides[side].clone(),
                Some(side) => Reference::Merged(Box::new((name, alike[side].clone(), domain))),
                None => Reference::Merged(Box::new((name, typing.call("coalesce", alike)?, domain))),
            }));
        }
        left.append(right);
        left.columns.splice(..0, merged);
        Ok((left, conditions.into_iter().reduce(Expr::and)))
    }
}

/// The names that both sides have, in the order of the left one.
fn common_names(scope: &Scope, left: &Visible, right: &Visible) -> Vec<Ident> {
    let columns = scope.listed(&left.columns);
    let names = columns.iter().map(|column| scope.name_of(column));
    names
        .filter(|name| scope.matches(&right.columns, name).next().is_some())
        .map(|name| Ident::with_quote('"', name))
        .collect()
}

/// Removes and returns the only column with this name from the columns of one side.
fn take(scope: &Scope, columns: &mut Vec<Item>, ident: &Ident, side: &str) -> Result<Reference> {
    let name = folded(ident);
    let (state, message) = match scope.matches(columns, &name).collect() {
        Match::One((at, taken)) => {
            let others = match (&columns[at], &taken) {
                (Item::All(relation), Reference::Column(_, position)) => {
                    let others =
                        (0..scope.relations[*relation].fields.len()).filter(|other| other != position);
                    others.map(|other| Item::One(Reference::Column(*relation, other))).collect()
                }
                _ => Vec::new(),
            };
            columns.splice(at..=at, others);
            return Ok(taken);
        }
        Match::None => (
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
        ),
        Match::Many => (
            SqlState::AMBIGUOUS_COLUMN,
            format!("common column name \"{name}\" appears more than once in {side} table"),
        ),
    };
    Err(at_span(Error::new(state, message), ident.span))
}
