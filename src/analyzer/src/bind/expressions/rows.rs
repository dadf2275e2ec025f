//! Row constructors, their comparisons, and access to fields and subscripts. Two constructors are compared item by item, so that
//! an index can serve `(at, id) < ($1, $2)`.

use super::{bare, calls};
use crate::bind::analyzer::Analyzer;
use crate::bind::operators::binary::binary;
use crate::bind::operators::conditions::in_turns;
use crate::bind::operators::{records, subscripts};
use crate::bind::types::collations::Derivation;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, BinaryOperator, FunctionArg, FunctionArgExpr, Ident, Subscript,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::{expanded_row, folded, idents};

/// The maximum number of items in a row, as in PostgreSQL.
const ITEMS_MAX: usize = 1_664;

/// The maximum number of items in an ordering comparison of rows. Each item adds a level to the expression.
const ORDERED_ITEMS_MAX: usize = 100;

/// An item of a row constructor.
#[derive(Clone, Copy)]
pub(super) enum Item<'e> {
    Value(&'e ast::Expr),
    /// `relation.*`.
    Columns(&'e ast::ObjectName),
}

impl<'e> From<&'e ast::Expr> for Item<'e> {
    fn from(expr: &'e ast::Expr) -> Item<'e> {
        match expr {
            ast::Expr::QualifiedWildcard(name, _) => Item::Columns(name),
            value => Item::Value(value),
        }
    }
}

/// The items of `(a, b)` or `ROW(a, b)`; `None` for other expressions.
pub(super) fn items<'e>(expr: &'e ast::Expr) -> Option<Vec<Item<'e>>> {
    let item = |arg: &'e FunctionArg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => Some(Item::Columns(name)),
        arg => calls::plain_argument(arg).map(Item::from),
    };
    match bare(expr) {
        ast::Expr::Tuple(items) => Some(items.iter().map(Item::from).collect()),
        other => calls::arguments_of(other, "row")?.iter().map(item).collect(),
    }
}

/// The values of a row constructor that has no `relation.*`.
pub fn row_values(expr: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    let value = |item| match item {
        Item::Value(value) => expanded_row(value).is_none().then_some(value),
        Item::Columns(_) => None,
    };
    items(expr)?.into_iter().map(value).collect()
}

/// Pairs the items of two rows. Raises 42601 if the rows differ in length.
pub(super) fn paired(left: Vec<Expr>, right: Vec<Expr>) -> Result<Vec<(Expr, Expr)>> {
    if left.len() != right.len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions"));
    }
    Ok(left.into_iter().zip(right).collect())
}

fn is_comparison(op: &BinaryOperator) -> bool {
    use BinaryOperator::*;
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// Builds a row comparison such as `(a, b) < (c, d)`.
pub(super) fn compared(pairs: Vec<(Expr, Expr)>, op: &BinaryOperator, typing: &Typing<'_>) -> Result<Expr> {
    let pairs: Vec<_> = pairs.into_iter().enumerate().collect();
    let test = |op: &BinaryOperator, (at, (left, right)): &(usize, (Expr, Expr))| {
        binary(op, left.clone(), right.clone(), &typing.collating(typing.collation.field(*at)))
    };
    let none = || Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length");
    let strict = match op {
        BinaryOperator::Lt | BinaryOperator::LtEq => BinaryOperator::Lt,
        BinaryOperator::Gt | BinaryOperator::GtEq => BinaryOperator::Gt,
        _ => {
            let tests = pairs.iter().map(|pair| test(op, pair)).collect::<Result<Vec<_>>>()?;
            return in_turns(tests, if *op == BinaryOperator::Eq { conjunction } else { disjunction })
                .ok_or_else(none);
        }
    };
    if pairs.len() > ORDERED_ITEMS_MAX {
        let message = format!("rows of more than {ORDERED_ITEMS_MAX} entries cannot be compared with {op}");
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
    }
    let (last, others) = pairs.split_last().ok_or_else(none)?;
    let decisions = others.iter().map(|pair| Ok((test(&strict, pair)?, test(&BinaryOperator::Eq, pair)?)));
    let decisions = decisions.collect::<Result<Vec<_>>>()?;
    Ok(decisions.into_iter().rfold(test(op, last)?, |rest, (decides, equal)| decides.or(equal.and(rest))))
}

impl Analyzer<'_> {
    /// The values of a row constructor, with `t.*` spelled out.
    pub(super) fn row_items<'e>(
        &mut self,
        items: impl IntoIterator<Item = impl Into<Item<'e>>>,
    ) -> Result<Vec<Expr>> {
        let mut values = Vec::new();
        for item in items {
            match item.into() {
                Item::Columns(name) => values.extend(self.values_named(name)?.into_iter().map(|value| {
                    let collation = self.collation_of(&value);
                    (value, collation)
                })),
                Item::Value(item) if let Some(row) = expanded_row(item) => {
                    let fields = self.expanded_fields(row, self.scope.clause)?;
                    values.extend(fields.into_iter().map(|it| (it.value, it.collation)));
                }
                Item::Value(item) => values.push(self.collated(item)?),
            }
            if values.len() > ITEMS_MAX {
                let message = format!("ROW expressions can have at most {ITEMS_MAX} entries");
                return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
            }
        }
        let (values, collations): (Vec<Expr>, Vec<Derivation>) = values.into_iter().unzip();
        self.meet(Derivation::of_row(collations))?;
        Ok(values)
    }

    /// The values that `relation.*` stands for.
    pub(super) fn values_named(&self, relation: &ast::ObjectName) -> Result<Vec<Expr>> {
        Ok(self.fields_named(relation)?.into_iter().map(|(_, value)| value).collect())
    }

    /// `relation.*` as one value.
    pub(super) fn row_named(&self, relation: &ast::ObjectName) -> Result<Expr> {
        if let Some(row) = self.record_variable(relation)? {
            return Ok(row);
        }
        let (distance, relation) = self.relation(&idents(relation))?;
        self.whole_row(distance, relation)
    }

    pub(super) fn row<'e>(&mut self, items: impl IntoIterator<Item = impl Into<Item<'e>>>) -> Result<Expr> {
        let values = self.row_items(items)?;
        records::anonymous_row(values, &self.typing())
    }

    /// An operator whose left operand is a row constructor.
    pub(super) fn row_operator(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> Result<Expr> {
        let own = self.row_items(items(left).unwrap_or_default())?;
        match (bare(right), items(right)) {
            (_, Some(other)) if *op == BinaryOperator::Overlaps => {
                let other = self.row_items(other)?;
                if let Some((side, _)) =
                    [("left", &own), ("right", &other)].iter().find(|(_, row)| row.len() != 2)
                {
                    let message = format!("wrong number of parameters on {side} side of OVERLAPS expression");
                    return Err(Error::new(SqlState::SYNTAX_ERROR, message));
                }
                self.typing().call("overlaps", [own, other].concat())
            }
            (_, Some(other)) if is_comparison(op) => {
                let pairs = paired(own, self.row_items(other)?)?;
                compared(pairs, op, &self.typing())
            }
            (ast::Expr::Subquery(query), _) if is_comparison(op) => self.row_against_subquery(own, op, query),
            _ => {
                let right = self.expr(right)?;
                let typing = self.typing();
                binary(op, records::anonymous_row(own, &typing)?, right, &typing)
            }
        }
    }

    /// Analyses subscripts and field selections, as in `t.a[1]` or `(x).a.b`.
    pub(super) fn accessed(&mut self, root: &ast::Expr, mut steps: &[AccessExpr]) -> Result<Expr> {
        let mut value = match root {
            // The names before the first subscript are the path of a column.
            ast::Expr::Identifier(first) => {
                let mut path: Vec<Ident> = vec![first.clone()];
                while let [AccessExpr::Dot(ast::Expr::Identifier(name)), rest @ ..] = steps {
                    path.push(name.clone());
                    steps = rest;
                }
                self.collated_column(&path)?
            }
            ast::Expr::Array(_) => {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"[\""));
            }
            other => self.expr(other)?,
        };
        while let [step, rest @ ..] = steps {
            let count = steps.iter().take_while(|step| matches!(step, AccessExpr::Subscript(_))).count();
            if count > 0 && subscripts::are_dimensions(&self.typing().of(&value)?, count) {
                let bounds = steps[..count].iter().map(|step| self.bounds(step)).collect::<Result<_>>()?;
                (value, steps) = (subscripts::in_dimensions(value, bounds, &self.typing())?, &steps[count..]);
                continue;
            }
            steps = rest;
            value = match step {
                AccessExpr::Dot(ast::Expr::Identifier(it)) if it.quote_style.is_none() && it.value == "*" => {
                    let message = "row expansion via \"*\" is not supported here";
                    return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                AccessExpr::Dot(ast::Expr::Identifier(written)) => {
                    let name = folded(written);
                    if let SqlType::Record(record) = self.typing().of(&value)?
                        && let Some(at) = record.fields.iter().position(|(field, _)| *field == name)
                    {
                        self.scope.collation = self.scope.collation.field(at).clone();
                        self.binder.note_attribute(written, &record, at);
                    }
                    records::field(value, &name, &self.typing())?
                }
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let index = self.expr(index).and_then(|index| self.stored_subscript(root, index))?;
                    subscripts::item(value, index, &self.typing())?
                }
                slice => {
                    let (lower, mut upper) = self.bounds(slice)?;
                    let lower = lower.map(|lower| self.stored_subscript(root, lower)).transpose()?;
                    if upper != lit(i32::MAX) {
                        upper = self.stored_subscript(root, upper)?;
                    }
                    subscripts::slice(value, lower.unwrap_or_else(|| lit(1)), upper, &self.typing())?
                }
            };
        }
        Ok(value)
    }

    /// The lower bound of a subscript if it is a slice, and its upper bound or its only value.
    fn bounds(&mut self, step: &AccessExpr) -> Result<(Option<Expr>, Expr)> {
        match step {
            AccessExpr::Subscript(Subscript::Index { index }) => Ok((None, self.expr(index)?)),
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
                let lower = lower_bound.as_ref().map_or(Ok(lit(0)), |bound| self.expr(bound))?;
                Ok((Some(lower), upper_bound.as_ref().map_or(Ok(lit(i32::MAX)), |bound| self.expr(bound))?))
            }
            other => Err(Error::unsupported(format!("the access {other}"))),
        }
    }
}
