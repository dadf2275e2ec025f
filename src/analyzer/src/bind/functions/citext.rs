//! The functions of `citext` that ignore case. Each is rewritten to functions of `text`.

use crate::bind::build::{native, untyped};
use crate::bind::operators::subscripts;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::{Expr, Operator};
use quiver_base::{Result, SqlType};

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let required = match name {
        "regexp_match" | "regexp_matches_list" | "regexp_split_to_array" | "strpos" => 2,
        "regexp_replace" | "replace" | "split_part" | "translate" => 3,
        _ => return Ok(None),
    };
    let allowed = required..=required + usize::from(name.starts_with("regexp"));
    if !allowed.contains(&args.len()) || !typing.binder.database.extensions.contains_key("citext") {
        return Ok(None);
    }
    let types = typing.all_of(args)?;
    let typed = &types[..if name == "replace" { 3 } else { 2 }];
    if !typed.contains(&SqlType::Citext)
        || !typed.iter().all(|ty| matches!(ty, SqlType::Citext | SqlType::Unknown))
        || types.get(required).is_some_and(quiver_types::is_integer)
    {
        return Ok(None);
    }
    let text = |at: usize| typing.cast(typing.settle(args[at].clone()), &SqlType::Text);
    let mapped = |case: &str, at: usize| typing.call(case, vec![text(at)?]);
    let escaped = || {
        typing.call(
            "regexp_replace",
            vec![text(1)?, untyped(r"([ -/:-@\[-`{-~])"), untyped(r"\\\1"), untyped("g")],
        )
    };
    let call = match name {
        "strpos" => typing.call(name, vec![mapped("lower", 0)?, mapped("lower", 1)?]),
        "replace" => typing.call("regexp_replace", vec![text(0)?, escaped()?, text(2)?, untyped("gi")]),
        "split_part" => {
            let parts = typing.call("regexp_split_to_array", vec![text(0)?, escaped()?, untyped("i")])?;
            subscripts::item(parts, args[2].clone(), typing)
        }
        "translate" => ["lower", "upper"]
            .into_iter()
            .try_fold(text(0)?, |value, case| typing.call(name, vec![value, mapped(case, 1)?, text(2)?])),
        _ => {
            // A later flag `c` overrides the `i`.
            let flags = match args.len() > required {
                true => native(untyped("i"), Operator::StringConcat, text(required)?),
                false => untyped("i"),
            };
            typing.call(name, (0..required).map(text).chain([Ok(flags)]).collect::<Result<_>>()?)
        }
    };
    call.map(Some)
}
