//! The operator `<@>` and the function `to_bm25query`, as the extension pg_textsearch has them.

use super::resolve;
use crate::bind::build::call;
use crate::bind::types::typing::{Typing, no_operator};
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};
use quiver_exec::{IndexScope, bm25_score, to_bm25query};
use quiver_types::{is_text, without_modifier};

fn takes_text(ty: &SqlType) -> bool {
    is_text(ty) || *ty == SqlType::Unknown
}

/// `text <@> words` and `text <@> bm25query`. An untyped query is plain words, whatever characters it has.
pub(in crate::bind) fn operator(
    symbol: &str,
    [document, query]: &[Expr; 2],
    [left, right]: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    if symbol != "<@>" {
        return Ok(None);
    }
    let document = match left {
        SqlType::Array(item) if is_text(item) => document.clone(),
        // Trailing blanks contain no words, so the padding can stay.
        SqlType::Bpchar(_) => document.clone(),
        ty if takes_text(ty) => resolve::argument(document.clone(), ty, &SqlType::Text, typing)?,
        _ => return Err(no_operator(symbol, left, right)),
    };
    Ok(Some(match right {
        SqlType::Bm25query => {
            let (search_path, role) = (typing.binder.search_path.clone(), typing.binder.view_owner());
            bm25_score(document, query.clone(), Some(IndexScope { search_path, role }))
        }
        ty if takes_text(ty) => {
            bm25_score(document, resolve::argument(query.clone(), ty, &SqlType::Text, typing)?, None)
        }
        _ => return Err(no_operator(symbol, left, right)),
    }))
}

/// `to_bm25query(words [, index])`.
pub(in crate::bind) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if name != "to_bm25query" {
        return Ok(None);
    }
    let types: Vec<SqlType> = typing.all_of(args)?.iter().map(without_modifier).collect();
    if !matches!(args.len(), 1 | 2) || !types.iter().all(takes_text) {
        return Err(resolve::undefined_function(name, &types));
    }
    let text = |(arg, ty): (&Expr, &SqlType)| {
        resolve::argument(typing.adapt(arg.clone(), &SqlType::Text)?, ty, &SqlType::Text, typing)
    };
    Ok(Some(call(to_bm25query(), args.iter().zip(&types).map(text).collect::<Result<_>>()?)))
}
