//! Finds the only top-level key through which a path reads its document, and reduces documents to that key. `jsonb_path_exists` and
//! `jsonb_path_match` give the same result or error for the reduced document, which many rows have in common.

use crate::json::contains::is_text;
use crate::json::raw::members;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, StringBuilder};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quiver_base::{Result, SqlType};
use quiver_types::jsonpath::{Expr, Head, JsonPath, Method, Predicate, Step};
use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

/// The name of [`only_member`].
pub const ONLY_MEMBER: &str = "jsonb_only_member";

/// The function of a document and a key that removes all other members from an object. It keeps arrays and scalars whole, because
/// lax mode looks for the key in the elements of an array, and strict mode has another error for them than for a missing key.
pub fn only_member() -> Arc<ScalarUDF> {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
        Function::new(ONLY_MEMBER, Volatility::Immutable, SqlType::Jsonb, reduce_all)
            .keeping_constants()
            .udf()
    });
    Arc::clone(&FUNCTION)
}

fn reduce_all(args: &Args<'_>) -> Result<ArrayRef> {
    let (documents, keys) = (args.cast(0, &SqlType::Jsonb)?, args.text(1)?);
    let documents = documents.as_string::<i32>();
    let place = |index: usize, row: usize| if args.is_constant(index) { 0 } else { row };
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        let (of_document, of_key) = (place(0, row), place(1, row));
        if documents.is_null(of_document) || keys.is_null(of_key) {
            out.append_null();
        } else {
            out.append_value(reduced(documents.value(of_document), keys.value(of_key))?);
        }
    }
    Ok(Arc::new(out.finish()))
}

fn reduced<'a>(document: &'a str, key: &str) -> Result<Cow<'a, str>> {
    if !document.starts_with('{') {
        return Ok(Cow::Borrowed(document));
    }
    Ok(match members(document)?.find(|(name, _)| is_text(name, key)) {
        Some((name, value)) => Cow::Owned(["{", name, ": ", value, "}"].concat()),
        None => Cow::Borrowed("{}"),
    })
}

/// The only member of an object that a path can read, if there is one. The path may still yield the object itself, so only a caller
/// that does not look into the items may rely on the answer.
pub fn only_key_of_path(path: &str) -> Option<String> {
    let path = JsonPath::parse(path).ok()?;
    let mut key = None;
    visit(&path.expr, false, &mut key)?;
    key.map(str::to_owned)
}

/// Notes the top-level key that an expression reads. Returns `None` if it reads a second one, or may depend on the other members.
fn visit<'a>(expr: &'a Expr, current_is_root: bool, key: &mut Option<&'a str>) -> Option<()> {
    match &expr.head {
        Head::Plus(operand) | Head::Minus(operand) => visit(operand, current_is_root, key)?,
        Head::Arithmetic(left, _, right) => {
            visit(left, current_is_root, key)?;
            visit(right, current_is_root, key)?;
        }
        Head::Predicate(predicate) => visit_predicate(predicate, current_is_root, key)?,
        Head::Root | Head::Current | Head::Last | Head::Variable(_) => {}
        Head::Null | Head::Bool(_) | Head::Number(_) | Head::String(_) => {}
    }
    let mut is_root = matches!((&expr.head, current_is_root), (Head::Root, _) | (Head::Current, true));
    for step in &expr.steps {
        match step {
            Step::Filter(predicate) => visit_predicate(predicate, is_root, key)?,
            Step::Key(name) if is_root && key.is_none_or(|known| known == name.as_str()) => {
                *key = Some(name.as_str());
                is_root = false;
            }
            _ if is_root => return None,
            // The ids that it yields depend on the position of the object in the whole document.
            Step::Method(Method::KeyValue) => return None,
            Step::Elements(subscripts) => {
                for subscript in subscripts {
                    visit(&subscript.from, current_is_root, key)?;
                    if let Some(to) = &subscript.to {
                        visit(to, current_is_root, key)?;
                    }
                }
            }
            Step::Key(_) | Step::AnyKey | Step::AnyElement | Step::Descendants { .. } | Step::Method(_) => {}
        }
    }
    Some(())
}

fn visit_predicate<'a>(
    predicate: &'a Predicate,
    current_is_root: bool,
    key: &mut Option<&'a str>,
) -> Option<()> {
    match predicate {
        Predicate::And(operands) | Predicate::Or(operands) => {
            operands.iter().try_for_each(|operand| visit_predicate(operand, current_is_root, key))
        }
        Predicate::Not(operand) | Predicate::IsUnknown(operand) => {
            visit_predicate(operand, current_is_root, key)
        }
        Predicate::Exists(expr) | Predicate::LikeRegex(expr, _) => visit(expr, current_is_root, key),
        Predicate::Compare(left, _, right) | Predicate::StartsWith(left, right) => {
            visit(left, current_is_root, key)?;
            visit(right, current_is_root, key)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_key_only_if_it_reads_no_other_member() {
        for path in [
            "$.a == $value",
            "strict $.a.b[*] ? (@.c > 1)",
            "$.a == 1 || !(-$.a.size() < 2)",
            "$ ? (@.a == 1).a",
            "$.a[$.a[0] to last].**",
        ] {
            assert_eq!(only_key_of_path(path).as_deref(), Some("a"), "{path}");
        }
        for path in [
            "$",
            "$.a == $.b",
            "$.a == $.*",
            "$.** ? (@.a == 1)",
            "$[*].a",
            "$ ? (@.a == 1).b",
            "$ ? (@.a[@.b] == 1)",
            "$.a ? (@ == $.b)",
            "$.a[0 to $.b]",
            "$.a.keyvalue().id",
            "$.a ==",
        ] {
            assert_eq!(only_key_of_path(path), None, "{path}");
        }
    }

    #[test]
    fn only_objects_are_reduced() {
        for (document, expected) in [
            (r#"{"b": {"a": 1}, "a\"": [null], "long": 2}"#, r#"{"a\"": [null]}"#),
            (r#"{"a": 1}"#, "{}"),
            (r#"[{"a": 1, "b": 2}]"#, r#"[{"a": 1, "b": 2}]"#),
            ("null", "null"),
        ] {
            assert_eq!(reduced(document, "a\"").expect("a document"), expected);
        }
    }
}
