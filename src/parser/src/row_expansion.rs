//! `(row).*` in a select list. sqlparser has a node for it, but does not read it in PostgreSQL's dialect. The star is therefore
//! parsed as the name of a field, and the tree is corrected afterwards.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Select, SelectItem, SelectItemQualifiedWildcardKind, VisitMut, VisitorMut,
    WildcardAdditionalOptions,
};
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use std::ops::ControlFlow;

/// Turns the star of each `).*` into a word, and returns whether there was one.
pub(super) fn disguise_stars(tokens: &mut [TokenWithSpan]) -> bool {
    let (mut found, mut follows_parenthesis, mut follows_both) = (false, false, false);
    for token in tokens.iter_mut().filter(|token| !matches!(token.token, Token::Whitespace(_))) {
        if follows_both && token.token == Token::Mul {
            token.token = Token::make_word("*", None);
            found = true;
        }
        follows_both = follows_parenthesis && token.token == Token::Period;
        follows_parenthesis = token.token == Token::RParen;
    }
    found
}

fn is_star(step: &AccessExpr) -> bool {
    matches!(step, AccessExpr::Dot(Expr::Identifier(name)) if name.quote_style.is_none() && name.value == "*")
}

/// The row, if an expression is `(row).*`.
pub fn expanded_row(expr: &Expr) -> Option<&Expr> {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return None };
    matches!(access_chain.as_slice(), [step] if is_star(step)).then_some(root)
}

/// Turns the disguised stars of select lists into items. Any other star stays the name of a field.
pub(super) fn restore_stars(tree: &mut impl VisitMut) {
    struct Restorer;
    impl VisitorMut for Restorer {
        type Break = ();

        fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) = item
                    && let Some(root) = expanded_row(expr)
                {
                    let row = SelectItemQualifiedWildcardKind::Expr(Expr::clone(root));
                    *item = SelectItem::QualifiedWildcard(row, WildcardAdditionalOptions::default());
                }
            }
            ControlFlow::Continue(())
        }
    }
    let _ = tree.visit(&mut Restorer);
}

/// Writes `$1.*` as `($1).*`, which is the form that sqlparser knows.
pub(super) fn with_parameters_in_parentheses(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in (0..tokens.len().saturating_sub(2)).rev() {
        if let [Token::Placeholder(_), Token::Period, Token::Mul] =
            [0, 1, 2].map(|next| &tokens[at + next].token)
        {
            let span = tokens[at].span;
            tokens.insert(at + 1, TokenWithSpan::new(Token::RParen, Span::new(span.end, span.end)));
            tokens.insert(at, TokenWithSpan::new(Token::LParen, Span::new(span.start, span.start)));
        }
    }
    tokens
}
