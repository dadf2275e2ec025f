//! Evaluates the predicates of a path in three-valued logic. `None` is unknown.

use super::evaluator::{Evaluator, Flow, Scope, Stop};
use super::item::Scalar;
use crate::regexp::{self, compiled};
use quiver_base::{Result, check_interrupts};
use quiver_types::jsonpath::{Comparison, Expr, Predicate, Regex};
use std::cell::RefCell;
use std::sync::Arc;

/// The compiled patterns of a batch of rows. They spare each row the lock of the process's cache.
#[derive(Default)]
pub(super) struct Regexes(RefCell<Vec<(Regex, Arc<regexp::Regex>)>>);

impl Regexes {
    const COUNT_MAX: usize = 64;

    fn is_match(&self, regex: &Regex, text: &str) -> Result<bool> {
        let mut known = self.0.borrow_mut();
        if let Some((_, found)) = known.iter().find(|(known, _)| known == regex) {
            return found.is_match(text);
        }
        let found = compiled(&regex.pattern, &regex.options())?;
        known.truncate(Self::COUNT_MAX - 1);
        known.push((regex.clone(), found.clone()));
        found.is_match(text)
    }
}

impl<'a> Evaluator<'a> {
    /// A suppressible error in an operand makes its predicate unknown.
    pub(super) fn predicate(&self, predicate: &'a Predicate, scope: Scope<'_, 'a>) -> Flow<Option<bool>> {
        let mut scope = scope.deeper()?;
        scope.is_silent = true;
        let truth = match predicate {
            Predicate::And(operands) => self.chain(operands, false, scope),
            Predicate::Or(operands) => self.chain(operands, true, scope),
            Predicate::Not(operand) => self.predicate(operand, scope).map(|truth| truth.map(|truth| !truth)),
            Predicate::IsUnknown(operand) => {
                self.predicate(operand, scope).map(|truth| Some(truth.is_none()))
            }
            Predicate::Exists(expr) => self.exists(expr, scope).map(Some),
            Predicate::Compare(left, operator, right) => {
                self.any_pair([left, right], true, scope, &|left, right| self.compare(left, *operator, right))
            }
            Predicate::StartsWith(text, prefix) => self.any_pair([text, prefix], false, scope, &starts_with),
            Predicate::LikeRegex(text, regex) => self.like_regex(text, regex, scope),
        };
        match truth {
            Err(Stop::Suppressible(_)) => Ok(None),
            truth => truth,
        }
    }

    /// `&&` or `||`, which ends at the first operand that has the decisive value.
    fn chain(&self, operands: &'a [Predicate], decisive: bool, scope: Scope<'_, 'a>) -> Flow<Option<bool>> {
        let mut truth = Some(!decisive);
        for operand in operands {
            match self.predicate(operand, scope)? {
                Some(value) if value == decisive => return Ok(Some(decisive)),
                Some(_) => {}
                None => truth = None,
            }
        }
        Ok(truth)
    }

    /// Tests each item on the left with each item on the right.
    fn any_pair(
        &self,
        [left, right]: [&'a Expr; 2],
        unwraps_right: bool,
        scope: Scope<'_, 'a>,
        test: &PairTest<'_>,
    ) -> Flow<Option<bool>> {
        let (left, right) = (self.operand(left, scope, true)?, self.operand(right, scope, unwraps_right)?);
        let truth = self.any(left.items().map(|item| {
            let item = item.scalar()?;
            self.any(right.items().map(|other| test(&item, &other.scalar()?)))
        }));
        Ok(truth?)
    }

    fn like_regex(&self, text: &'a Expr, regex: &Regex, scope: Scope<'_, 'a>) -> Flow<Option<bool>> {
        let texts = self.operand(text, scope, true)?;
        let truth = self.any(texts.items().map(|item| match item.scalar()? {
            Scalar::String(text) => self.regexes.is_match(regex, &text).map(Some),
            _ => Ok(None),
        }));
        Ok(truth?)
    }

    /// Whether any test is true. If another one is unknown, the result is true in lax mode and unknown in strict mode.
    fn any(&self, tests: impl Iterator<Item = Result<Option<bool>>>) -> Result<Option<bool>> {
        let decisive = if self.path.strict { None } else { Some(true) };
        let mut result = Some(false);
        for truth in tests {
            check_interrupts()?;
            match truth? {
                truth if truth == decisive => return Ok(truth),
                Some(false) => {}
                truth => result = truth,
            }
        }
        Ok(result)
    }

    /// `null` differs from every other value. All other values of different types, and containers, cannot be compared.
    fn compare(&self, left: &Scalar<'_>, operator: Comparison, right: &Scalar<'_>) -> Result<Option<bool>> {
        let order = match (left, right) {
            (Scalar::Null, Scalar::Null) => Some(std::cmp::Ordering::Equal),
            (Scalar::Null, _) | (_, Scalar::Null) => return Ok(Some(operator == Comparison::NotEqual)),
            (Scalar::Bool(left), Scalar::Bool(right)) => Some(left.cmp(right)),
            (Scalar::Number(left), Scalar::Number(right)) => Some(left.cmp(right)),
            (Scalar::String(left), Scalar::String(right)) => Some(left.as_bytes().cmp(right.as_bytes())),
            (Scalar::Datetime(left), Scalar::Datetime(right)) => left.compare(*right, self.zone)?,
            _ => None,
        };
        Ok(order.map(|order| match operator {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }))
    }
}

type PairTest<'t> = dyn Fn(&Scalar<'_>, &Scalar<'_>) -> Result<Option<bool>> + 't;

fn starts_with(text: &Scalar<'_>, prefix: &Scalar<'_>) -> Result<Option<bool>> {
    Ok(match (text, prefix) {
        (Scalar::String(text), Scalar::String(prefix)) => Some(text.starts_with(&**prefix)),
        _ => None,
    })
}
