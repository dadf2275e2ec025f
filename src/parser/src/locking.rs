//! The forms of row locks that sqlparser does not know, and WHERE CURRENT OF. They are respelled in forms that it does know.

use super::{at_word, idents, solid};
use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, LockClause, LockType, NonBlock,
};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::{LockWait, RowLock};

/// The first name after OF in a clause that was written with KEY or NO KEY.
const WEAKER: &str = "\u{1}key";
/// The function that stands for WHERE CURRENT OF. Its argument is the cursor.
const CURRENT_OF: &str = "\u{1}current of";

/// A locking clause for one relation, or for all.
#[derive(Clone, Debug)]
pub struct LockingClause {
    /// The strength.
    pub lock: RowLock,
    /// NOWAIT or SKIP LOCKED.
    pub wait: LockWait,
    /// The name of the relation.
    pub of: Option<Ident>,
}

impl LockingClause {
    /// The meaning of a clause in sqlparser's tree.
    pub fn of(clause: &LockClause) -> LockingClause {
        let mut names = clause.of.as_ref().map(idents).unwrap_or_default();
        let is_weaker = names.first().is_some_and(|it| it.value == WEAKER);
        let lock = match (clause.lock_type, is_weaker) {
            (LockType::Share, true) => RowLock::KeyShare,
            (LockType::Share, false) => RowLock::Share,
            (LockType::Update, true) => RowLock::NoKeyUpdate,
            (LockType::Update, false) => RowLock::Update,
        };
        let wait = match clause.nonblock {
            None => LockWait::Block,
            Some(NonBlock::SkipLocked) => LockWait::Skip,
            Some(NonBlock::Nowait) => LockWait::Fail,
        };
        LockingClause { lock, wait, of: names.pop().filter(|it| it.value != WEAKER) }
    }
}

/// The text of a tree, with its locking clauses as PostgreSQL spells them.
pub(super) fn as_written(text: String) -> String {
    [("FOR SHARE", "FOR KEY SHARE"), ("FOR UPDATE", "FOR NO KEY UPDATE")].iter().fold(
        text,
        |text, (plain, weaker)| {
            let marked = format!("{plain} OF \"{WEAKER}\"");
            text.replace(&format!("{marked}."), &format!("{weaker} OF ")).replace(&marked, weaker)
        },
    )
}

/// The cursor, if the condition of an UPDATE or a DELETE is CURRENT OF.
pub fn current_of(condition: &Expr) -> Option<&Ident> {
    let Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) = condition else {
        return None;
    };
    match (name.0.first()?.as_ident()?.value.as_str(), list.args.as_slice()) {
        (CURRENT_OF, [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(cursor)))]) => Some(cursor),
        _ => None,
    }
}

/// The positions of the tokens from `start` on, if they are these words.
fn words_at(tokens: &[TokenWithSpan], start: usize, words: &[&str]) -> Option<Vec<usize>> {
    let mut next = solid(tokens, start);
    words.iter().map(|word| next.next().filter(|at| at_word(&tokens[*at], word))).collect()
}

/// Replaces `WHERE CURRENT OF cursor` with a call.
pub(super) fn respell_current_of(tokens: &mut Vec<TokenWithSpan>) {
    for start in (0..tokens.len()).rev() {
        if at_word(&tokens[start], "where")
            && let Some(words) = words_at(tokens, start, &["where", "current", "of"])
            && let Some(cursor) = { solid(tokens, words[2] + 1).next() }
        {
            let made = |token| TokenWithSpan::new(token, tokens[words[1]].span);
            let call = [
                made(Token::make_word(CURRENT_OF, Some('"'))),
                made(Token::LParen),
                tokens[cursor].clone(),
                made(Token::RParen),
            ];
            tokens.splice(words[1]..=cursor, call);
        }
    }
}

/// Replaces a locking clause that has KEY or several tables with one plain clause for each table.
pub(super) fn respell_clauses(tokens: &mut Vec<TokenWithSpan>) {
    const STRENGTHS: [&[&str]; 4] =
        [&["for", "update"], &["for", "share"], &["for", "no", "key", "update"], &["for", "key", "share"]];
    for start in (0..tokens.len()).rev() {
        let strength = at_word(&tokens[start], "for")
            .then(|| STRENGTHS.iter().find_map(|words| words_at(tokens, start, words)));
        let Some(words) = strength.flatten() else { continue };
        let (last, is_weaker) = (words[words.len() - 1], words.len() > 2);
        let (tables, mut end) = tables_after(tokens, last + 1);
        if !is_weaker && tables.len() < 2 {
            continue;
        }
        let wait = words_at(tokens, end, &["nowait"])
            .or_else(|| words_at(tokens, end, &["skip", "locked"]))
            .unwrap_or_default();
        end = wait.last().map_or(end, |at| at + 1);
        let made = |token| TokenWithSpan::new(token, tokens[start].span);
        let mut clauses = Vec::new();
        for table in if tables.is_empty() { vec![Vec::new()] } else { tables } {
            clauses.extend([tokens[start].clone(), tokens[last].clone(), made(Token::make_keyword("OF"))]);
            clauses.extend(is_weaker.then(|| made(Token::make_word(WEAKER, Some('"')))));
            clauses.extend((is_weaker && !table.is_empty()).then(|| made(Token::Period)));
            clauses.extend(table.iter().chain(&wait).map(|at| tokens[*at].clone()));
        }
        tokens.splice(start..end, clauses);
    }
}

/// The tokens of each name in `OF a, b`, if that stands at a position, and the position after it.
fn tables_after(tokens: &[TokenWithSpan], start: usize) -> (Vec<Vec<usize>>, usize) {
    let (mut tables, mut end) = (Vec::<Vec<usize>>::new(), start);
    let mut rest = solid(tokens, start);
    while let Some((before, name)) =
        rest.next().zip(rest.next()).filter(|(_, name)| matches!(tokens[*name].token, Token::Word(_)))
    {
        match (&tokens[before].token, tables.last_mut()) {
            (_, None) if at_word(&tokens[before], "of") => tables.push(vec![name]),
            (Token::Comma, Some(_)) => tables.push(vec![name]),
            (Token::Period, Some(table)) => table.extend([before, name]),
            _ => break,
        }
        end = name + 1;
    }
    (tables, end)
}

/// FOR UPDATE and FOR SHARE may stand before LIMIT, OFFSET and FETCH, where sqlparser does not read them. Moves them behind
/// these.
pub(super) fn move_behind_limits(tokens: &mut [TokenWithSpan]) {
    let is_any = |token: &TokenWithSpan, words: &[&str]| words.iter().any(|word| at_word(token, word));
    let mut moved = 0;
    for start in 0..tokens.len() {
        let mut rest = tokens[start..].iter().filter(|token| !matches!(token.token, Token::Whitespace(_)));
        if start < moved
            || !at_word(&tokens[start], "for")
            || !rest.nth(1).is_some_and(|token| is_any(token, &["update", "share"]))
        {
            continue;
        }
        // The query ends with its parentheses, or where an INSERT goes on.
        let (mut depth, mut limit, mut end) = (0, None, tokens.len());
        for (at, token) in tokens.iter().enumerate().skip(start) {
            depth += i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen);
            if depth < 0 || depth == 0 && is_any(token, &["on", "returning"]) {
                end = at;
                break;
            }
            limit = limit.or((depth == 0 && is_any(token, &["limit", "offset", "fetch"])).then_some(at));
        }
        moved = end;
        if let Some(limit) = limit {
            tokens[start..end].rotate_left(limit - start);
        }
    }
}
