//! Evaluates the expressions, accessors and arithmetic of a path.
//!
//! Each item passes through all remaining steps before the next one is produced. This is PostgreSQL's order, which decides what a silent
//! call returns before an error, and which error comes first.

use super::datetime::SessionZone;
use super::document::Node;
use super::item::{Item, Sequence};
use super::predicates::Regexes;
use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use quiver_types::jsonpath::{Arithmetic, Expr, Head, JsonPath, Method, Step, Subscript};
use std::borrow::Cow;
use std::cell::Cell;

/// The most steps and operators that may be in progress at a time. Each takes a few frames of the stack.
const DEPTH_MAX: u32 = 400;

/// Why an evaluation ends early.
pub(super) enum Stop {
    /// An error about the data. It makes a predicate unknown, and a silent call suppresses it.
    Suppressible(Error),
    /// An error that always reaches the client.
    Fatal(Error),
    /// An item was found, which answers an existence test.
    Found,
}

impl Stop {
    pub(super) fn new(state: SqlState, message: impl Into<String>) -> Stop {
        Stop::Suppressible(Error::new(state, message))
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Fatal(error)
    }
}

pub(super) type Flow<T = ()> = std::result::Result<T, Stop>;

/// Receives the items of an expression.
pub(super) type Sink<'s, 'a> = dyn FnMut(Item<'a>) -> Flow + 's;

/// The state that an expression inherits from the expressions around it.
#[derive(Clone, Copy)]
pub(super) struct Scope<'s, 'a> {
    /// The value of `@`.
    pub(super) current: Option<&'s Item<'a>>,
    /// The value of `last`.
    last: i64,
    /// Whether a missing key or element yields nothing instead of an error. This holds in lax mode, and after `.**`.
    pub(super) ignores_structure: bool,
    /// Whether a suppressible error will be suppressed.
    pub(super) is_silent: bool,
    /// Whether the first item ends the evaluation.
    stops_at_first: bool,
    depth: u32,
}

impl Scope<'_, '_> {
    pub(super) fn deeper(self) -> Flow<Self> {
        check_interrupts()?;
        if self.depth >= DEPTH_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "jsonpath is nested too deeply")
                .with_detail(format!("An item can pass through at most {DEPTH_MAX} steps and operators."))
                .into());
        }
        Ok(Scope { depth: self.depth + 1, ..self })
    }

    /// Handles an item that lacks the structure that a step expects.
    pub(super) fn mismatch(&self, state: SqlState, message: std::fmt::Arguments<'_>) -> Flow {
        if self.ignores_structure { Ok(()) } else { Err(Stop::new(state, message.to_string())) }
    }
}

/// Reads the argument `vars`, which must be an object.
pub(super) fn variables(text: &str) -> Result<Node<'_>> {
    let variables = Node::root(Cow::Borrowed(text), 1);
    if variables.is_object() {
        return Ok(variables);
    }
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "\"vars\" argument is not an object")
        .with_detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object."))
}

/// Evaluates one path over one document.
pub(super) struct Evaluator<'a> {
    pub(super) path: &'a JsonPath,
    root: Node<'a>,
    /// Without an object of variables, every variable is `null`.
    variables: Option<Node<'a>>,
    pub(super) zone: Option<SessionZone>,
    pub(super) regexes: &'a Regexes,
    /// How many documents there are: the root, the variables, and the objects that `keyvalue()` has made.
    pub(super) documents: Cell<i64>,
    held_bytes: Cell<usize>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        path: &'a JsonPath,
        document: &'a str,
        variables: Option<Node<'a>>,
        zone: Option<SessionZone>,
        regexes: &'a Regexes,
    ) -> Self {
        let (root, documents) = (Node::root(Cow::Borrowed(document), 0), 1 + i64::from(variables.is_some()));
        Evaluator {
            path,
            root,
            variables,
            zone,
            regexes,
            documents: Cell::new(documents),
            held_bytes: Cell::new(0),
        }
    }

    /// Passes all items of the path to `sink`.
    pub(super) fn run(&self, is_silent: bool, sink: &mut Sink<'_, 'a>) -> Flow {
        self.expr(&self.path.expr, self.outermost(is_silent), sink)
    }

    /// Whether the path yields an item.
    pub(super) fn has_items(&self, is_silent: bool) -> Flow<bool> {
        self.exists(&self.path.expr, self.outermost(is_silent))
    }

    fn outermost<'s>(&self, is_silent: bool) -> Scope<'s, 'a> {
        let ignores_structure = !self.path.strict;
        Scope { current: None, last: 0, ignores_structure, is_silent, stops_at_first: false, depth: 0 }
    }

    /// Strict mode goes on after the first item, because a later one can raise an error.
    pub(super) fn exists(&self, expr: &'a Expr, scope: Scope<'_, 'a>) -> Flow<bool> {
        let (stops_at_first, mut found) = (!self.path.strict, false);
        let outcome = self.expr(expr, Scope { stops_at_first, ..scope }, &mut |_| {
            found = true;
            if stops_at_first { Err(Stop::Found) } else { Ok(()) }
        });
        match outcome {
            Ok(()) | Err(Stop::Found) => Ok(found),
            Err(stop) => Err(stop),
        }
    }

    /// All items of an operand. With `unwraps`, lax mode replaces each array by its elements.
    pub(super) fn operand(
        &self,
        expr: &'a Expr,
        scope: Scope<'_, 'a>,
        unwraps: bool,
    ) -> Flow<Sequence<'_, 'a>> {
        let mut items = Sequence::new(&self.held_bytes);
        self.expr(expr, Scope { stops_at_first: false, ..scope }, &mut |item| {
            match item.array().filter(|_| unwraps && !self.path.strict) {
                Some(array) => array.children().try_for_each(|element| items.push(Item::Json(element)))?,
                None => items.push(item)?,
            }
            Ok(())
        })?;
        Ok(items)
    }

    fn expr(&self, expr: &'a Expr, scope: Scope<'_, 'a>, sink: &mut Sink<'_, 'a>) -> Flow {
        let scope = scope.deeper()?;
        let item = match &expr.head {
            Head::Root => Item::Json(self.root.clone()),
            Head::Current => scope.current.cloned().unwrap_or(Item::Null),
            Head::Last => Item::Number(scope.last.into()),
            Head::Variable(name) => self.variable(name)?,
            Head::Null => Item::Null,
            Head::Bool(value) => Item::Bool(*value),
            Head::Number(number) => Item::Number(number.clone()),
            Head::String(text) => Item::String(text),
            Head::Plus(operand) => return self.signed('+', operand, &expr.steps, scope, sink),
            Head::Minus(operand) => return self.signed('-', operand, &expr.steps, scope, sink),
            Head::Arithmetic(left, operator, right) => {
                Item::Number(self.arithmetic(left, *operator, right, scope)?)
            }
            Head::Predicate(predicate) => self.predicate(predicate, scope)?.map_or(Item::Null, Item::Bool),
        };
        self.steps(item, &expr.steps, scope, sink)
    }

    fn variable(&self, name: &str) -> Result<Item<'a>> {
        let Some(variables) = &self.variables else { return Ok(Item::Null) };
        variables.member(name)?.map(Item::Json).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""))
        })
    }

    fn signed(
        &self,
        sign: char,
        operand: &'a Expr,
        steps: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let items = self.operand(operand, scope, true)?;
        for item in items.items() {
            match item.number()? {
                Some(number) => {
                    let number = if sign == '-' { number.negated() } else { number };
                    self.steps(Item::Number(number), steps, scope, sink)?;
                }
                // PostgreSQL skips other items when it only looks for one result.
                None if scope.stops_at_first && steps.is_empty() => {}
                None => {
                    let message = format!("operand of unary jsonpath operator {sign} is not a numeric value");
                    return Err(Stop::new(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message));
                }
            }
        }
        Ok(())
    }

    fn arithmetic(
        &self,
        left: &'a Expr,
        operator: Arithmetic,
        right: &'a Expr,
        scope: Scope<'_, 'a>,
    ) -> Flow<Numeric> {
        let left = self.operand(left, scope, true)?.only_number()?;
        let right = self.operand(right, scope, true)?.only_number()?;
        let not_single = |side: &str| {
            let symbol = operator.symbol();
            let message =
                format!("{side} operand of jsonpath operator {symbol} is not a single numeric value");
            Stop::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
        };
        let (left, right) =
            (left.ok_or_else(|| not_single("left"))?, right.ok_or_else(|| not_single("right"))?);
        let result = match operator {
            Arithmetic::Add => Ok(left.plus(&right)),
            Arithmetic::Subtract => Ok(left.minus(&right)),
            Arithmetic::Multiply => Ok(left.multiplied(&right)),
            Arithmetic::Divide => left.divided(&right),
            Arithmetic::Remainder => left.remainder(&right),
        };
        result.and_then(|number| number.check_limits().map(|()| number)).map_err(Stop::Suppressible)
    }

    /// Passes an item through steps. In lax mode, a step that does not expect an array applies to the array's elements.
    pub(super) fn steps(
        &self,
        item: Item<'a>,
        steps: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let scope = scope.deeper()?;
        let Some((step, rest)) = steps.split_first() else { return sink(item) };
        let takes_arrays = matches!(
            step,
            Step::AnyElement
                | Step::Elements(_)
                | Step::Descendants { .. }
                | Step::Method(Method::Type | Method::Size)
        );
        let Some(array) = item.array().filter(|_| !takes_arrays && !self.path.strict) else {
            return self.step(item, step, rest, scope, sink);
        };
        for element in array.children() {
            check_interrupts()?;
            self.step(Item::Json(element), step, rest, scope, sink)?;
        }
        Ok(())
    }

    fn step(
        &self,
        item: Item<'a>,
        step: &'a Step,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let next = match step {
            Step::Key(key) => member(&item, key, &scope)?,
            Step::Filter(predicate) => {
                let truth = self.predicate(predicate, Scope { current: Some(&item), ..scope })?;
                (truth == Some(true)).then_some(item)
            }
            Step::AnyElement if item.array().is_none() && !self.path.strict => Some(item),
            Step::AnyElement | Step::AnyKey => return self.wildcard(&item, step, rest, scope, sink),
            Step::Elements(subscripts) => return self.elements(&item, subscripts, rest, scope, sink),
            Step::Descendants { first, last } => {
                return self.descendants(&item, (*first, *last), rest, scope, sink);
            }
            Step::Method(method) => return self.method(&item, method, rest, scope, sink),
        };
        next.map_or(Ok(()), |next| self.steps(next, rest, scope, sink))
    }

    fn wildcard(
        &self,
        item: &Item<'a>,
        step: &Step,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let (container, state, accessor, kind) = match step {
            Step::AnyKey => (item.object(), SqlState::SQL_JSON_OBJECT_NOT_FOUND, "member", "object"),
            _ => (item.array(), SqlState::SQL_JSON_ARRAY_NOT_FOUND, "array", "array"),
        };
        let Some(container) = container else {
            return scope.mismatch(
                state,
                format_args!("jsonpath wildcard {accessor} accessor can only be applied to an {kind}"),
            );
        };
        for child in container.children() {
            self.steps(Item::Json(child), rest, scope, sink)?;
        }
        Ok(())
    }

    /// In lax mode, any other item is an array of one element.
    fn elements(
        &self,
        item: &Item<'a>,
        subscripts: &'a [Subscript],
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let array = item.array();
        if array.is_none() && self.path.strict {
            let state = SqlState::SQL_JSON_ARRAY_NOT_FOUND;
            return scope
                .mismatch(state, format_args!("jsonpath array accessor can only be applied to an array"));
        }
        let last = array.map_or(1, |array| array.children().len() as i64) - 1;
        let scope = Scope { last, ..scope };
        for subscript in subscripts {
            let from = self.index(&subscript.from, scope)?;
            let to = subscript.to.as_ref().map_or(Ok(from), |to| self.index(to, scope))?;
            if from < 0 || from > to || to > last {
                let state = SqlState::INVALID_SQL_JSON_SUBSCRIPT;
                scope.mismatch(state, format_args!("jsonpath array subscript is out of bounds"))?;
            }
            for index in from.max(0)..=to.min(last) {
                let element = array.and_then(|array| array.children().nth(index as usize));
                self.steps(element.map_or_else(|| item.clone(), Item::Json), rest, scope, sink)?;
            }
        }
        Ok(())
    }

    fn index(&self, expr: &'a Expr, scope: Scope<'_, 'a>) -> Flow<i64> {
        let invalid = |fault: &str| {
            Stop::new(SqlState::INVALID_SQL_JSON_SUBSCRIPT, format!("jsonpath array subscript is {fault}"))
        };
        let number = self.operand(expr, scope, false)?.only_number()?;
        let index =
            number.ok_or_else(|| invalid("not a single numeric value"))?.rounded(0, Rounding::Truncate);
        index
            .to_i64()
            .filter(|index| i32::try_from(*index).is_ok())
            .ok_or_else(|| invalid("out of integer range"))
    }

    fn descendants(
        &self,
        item: &Item<'a>,
        (first, last): (u32, u32),
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let scope = Scope { ignores_structure: true, ..scope };
        if first == 0 {
            match self.steps(item.clone(), rest, scope, sink) {
                // PostgreSQL forgets a silent error of the container itself, and goes on to its descendants.
                Err(Stop::Suppressible(_)) if scope.is_silent && item.container().is_some() => {}
                outcome => outcome?,
            }
        }
        let wants_leaves = first == Step::LAST_LEVEL && last == Step::LAST_LEVEL;
        let mut levels = Vec::from_iter(item.container().filter(|_| last > 0).map(Node::children));
        while let Some(siblings) = levels.last_mut() {
            check_interrupts()?;
            let Some(child) = siblings.next().map(Item::Json) else {
                levels.pop();
                continue;
            };
            let level = levels.len() as u32;
            let is_wanted = level >= first || wants_leaves && child.container().is_none();
            levels.extend(child.container().filter(|_| level < last).map(Node::children));
            if is_wanted {
                self.steps(child, rest, scope, sink)?;
            }
        }
        Ok(())
    }
}

fn member<'a>(item: &Item<'a>, key: &str, scope: &Scope<'_, 'a>) -> Flow<Option<Item<'a>>> {
    let state = SqlState::SQL_JSON_MEMBER_NOT_FOUND;
    match item.object().map(|object| object.member(key)).transpose()? {
        Some(Some(value)) => return Ok(Some(Item::Json(value))),
        Some(None) => scope.mismatch(state, format_args!("JSON object does not contain key \"{key}\""))?,
        None => scope
            .mismatch(state, format_args!("jsonpath member accessor can only be applied to an object"))?,
    }
    Ok(None)
}
