//! Derives from a JSON path the leaves that a document needs to satisfy it, such as `{"a": {"b": 1}}` from `$.a[*] ? (@.b == 1)`. A gin
//! index leaves arrays out of the path of a leaf, so the result holds in lax and in strict mode.

use quiver_storage::Formula;
use quiver_types::jsonpath::{Comparison, Expr, Head, JsonPath, Predicate, Step};

/// Longer chains of keys are not looked up.
const KEYS_MAX: usize = 100;

/// The keys that lead from the root to an item, or `None` if they are not known.
type Place<'a> = Option<Vec<&'a str>>;

/// The documents whose leaves a document must have for the path to find an item in it or, with `is_predicate`, to be true.
pub(super) fn required_documents(path: &str, is_predicate: bool) -> Option<Formula<String>> {
    let expr = JsonPath::parse(path).ok()?.expr;
    let mut required = Vec::new();
    match &expr.head {
        Head::Predicate(predicate) if is_predicate && expr.steps.is_empty() => {
            require(predicate, &None, &mut required);
        }
        _ => drop(follow(&expr, &None, &mut required)),
    }
    all(required)
}

fn all(required: Vec<Formula<String>>) -> Option<Formula<String>> {
    (!required.is_empty()).then_some(Formula::All(required))
}

/// Appends the leaves that a document must have for the expression to find an item, and returns that item's place.
fn follow<'a>(expr: &'a Expr, current: &Place<'a>, required: &mut Vec<Formula<String>>) -> Place<'a> {
    let mut place = match expr.head {
        Head::Root => Some(Vec::new()),
        Head::Current => current.clone(),
        _ => None,
    };
    for step in &expr.steps {
        match (step, &mut place) {
            (Step::Key(key), Some(keys)) if keys.len() < KEYS_MAX => keys.push(key),
            (Step::AnyElement | Step::Elements(_), _) => {}
            (Step::Filter(predicate), place) => require(predicate, place, required),
            _ => place = None,
        }
    }
    place
}

/// Appends the leaves that a document must have for the predicate to be true for an item at the current place.
fn require<'a>(predicate: &'a Predicate, current: &Place<'a>, required: &mut Vec<Formula<String>>) {
    match predicate {
        Predicate::And(operands) => operands.iter().for_each(|operand| require(operand, current, required)),
        Predicate::Or(operands) => {
            let alternative = |operand| {
                let mut own = Vec::new();
                require(operand, current, &mut own);
                all(own)
            };
            required.extend(operands.iter().map(alternative).collect::<Option<_>>().map(Formula::Any));
        }
        Predicate::Exists(expr) => drop(follow(expr, current, required)),
        Predicate::Compare(left, Comparison::Equal, right) => {
            for (path, other) in [(left, right), (right, left)] {
                let Some((keys, value)) = follow(path, current, required).zip(scalar(other)) else {
                    continue;
                };
                let opened: String = keys.iter().map(|key| format!("{{{}:", quoted(key))).collect();
                required.push(Formula::One(format!("{opened}{value}{}", "}".repeat(keys.len()))));
            }
        }
        _ => {}
    }
}

/// A literal as JSON.
fn scalar(expr: &Expr) -> Option<String> {
    match &expr.head {
        _ if !expr.steps.is_empty() => None,
        Head::Null => Some("null".to_owned()),
        Head::Bool(value) => Some(value.to_string()),
        Head::Number(value) => Some(value.to_string()),
        Head::String(value) => Some(quoted(value)),
        _ => None,
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
