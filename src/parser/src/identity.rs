//! The options of an identity column: sqlparser reads them in one order only, PostgreSQL in any.

use super::{at_word, folded};
use datafusion::sql::sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ColumnDef, ColumnOption, Statement,
};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// The order in which sqlparser wants them.
const ORDER: [&str; 6] = ["increment", "minvalue", "maxvalue", "start", "cache", "cycle"];

/// Brings the options of every `AS IDENTITY (…)` into sqlparser's order. Tokens keep their places in the text, so errors still
/// point at what is wrong.
pub(super) fn order_options(tokens: &mut [TokenWithSpan]) {
    let solid: Vec<usize> = (0..tokens.len())
        .filter(|position| !matches!(tokens[*position].token, Token::Whitespace(_)))
        .collect();
    let starts: Vec<usize> = solid
        .windows(3)
        .filter(|three| at_word(&tokens[three[0]], "as") && at_word(&tokens[three[1]], "identity"))
        .filter(|three| tokens[three[2]].token == Token::LParen)
        .map(|three| three[2] + 1)
        .collect();
    for start in starts {
        let length = tokens[start..].iter().position(|token| token.token == Token::RParen);
        if let Some(length) = length {
            let ordered = in_order(&tokens[start..start + length]);
            tokens[start..start + length].clone_from_slice(&ordered);
        }
    }
}

/// Sorts the tokens option by option. What begins no option goes with the option before it.
fn in_order(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut options: Vec<(usize, Vec<TokenWithSpan>)> = Vec::new();
    let mut before: Vec<TokenWithSpan> = Vec::new();
    let mut negated = false;
    for token in tokens {
        let rank = ORDER.iter().position(|word| at_word(token, word));
        let begins = at_word(token, "no") || (rank.is_some() && !negated);
        if begins {
            options.push((rank.unwrap_or_default(), Vec::new()));
        }
        if let (true, Some(rank), Some(last)) = (negated, rank, options.last_mut()) {
            last.0 = rank;
        }
        negated = at_word(token, "no") || (negated && matches!(token.token, Token::Whitespace(_)));
        options.last_mut().map_or(&mut before, |(_, tokens)| tokens).push(token.clone());
    }
    options.sort_by_key(|(rank, _)| *rank);
    before.into_iter().chain(options.into_iter().flat_map(|(_, tokens)| tokens)).collect()
}

/// Takes `SEQUENCE NAME s` out of the options of identity columns: sqlparser does not know it. One for each identity column.
pub(super) fn take_names(tokens: &mut Vec<TokenWithSpan>) -> Vec<Option<String>> {
    let mut names = Vec::new();
    let mut at = 0;
    while let Some(word) = (at..tokens.len()).find(|at| at_word(&tokens[*at], "as")) {
        let solid = |from: usize, count: usize, tokens: &[TokenWithSpan]| -> Vec<usize> {
            let solid = (from..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)));
            solid.take(count).collect()
        };
        let next = solid(word, 3, tokens);
        at = next[0] + 1;
        if !next.get(1).is_some_and(|at| at_word(&tokens[*at], "identity")) {
            continue;
        }
        if next.get(2).is_none_or(|at| tokens[*at].token != Token::LParen) {
            names.push(None);
            continue;
        }
        let end = (next[2]..tokens.len()).find(|at| tokens[*at].token == Token::RParen);
        let found = (next[2]..end.unwrap_or(tokens.len())).find(|at| {
            let words = solid(*at, 2, tokens);
            words.len() == 2 && at_word(&tokens[words[0]], "sequence") && at_word(&tokens[words[1]], "name")
        });
        let Some(found) = found else {
            names.push(None);
            continue;
        };
        let words = solid(found, 5, tokens);
        // With its schema, which is the table's.
        let is_qualified = words.get(3).is_some_and(|at| tokens[*at].token == Token::Period);
        let last = if is_qualified { words.get(4) } else { words.get(2) };
        let Some(last) = last.copied() else { return names };
        names.push(match &tokens[last].token {
            Token::Word(word) => Some(match word.quote_style {
                Some(_) => word.value.clone(),
                None => word.value.to_lowercase(),
            }),
            _ => None,
        });
        tokens.drain(found..=last);
    }
    names
}

/// The names of a statement's identity columns, in the order of the text.
pub(super) fn columns(statement: &Statement) -> Vec<String> {
    match statement {
        Statement::CreateTable(create) => create.columns.iter().filter_map(of_column).collect(),
        Statement::AlterTable(alter) => added_columns(&alter.operations),
        _ => Vec::new(),
    }
}

/// The names of the identity columns that actions of ALTER TABLE add, in the order of the text.
pub(super) fn added_columns<'a>(
    operations: impl IntoIterator<Item = &'a AlterTableOperation>,
) -> Vec<String> {
    let of_operation = |operation: &AlterTableOperation| match operation {
        AlterTableOperation::AddColumn { column_def, .. } => of_column(column_def),
        AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::AddGenerated { .. } } => {
            Some(folded(column_name))
        }
        _ => None,
    };
    operations.into_iter().filter_map(of_operation).collect()
}

fn of_column(column: &ColumnDef) -> Option<String> {
    let is_identity = column
        .options
        .iter()
        .any(|option| matches!(&option.option, ColumnOption::Generated { generation_expr: None, .. }));
    is_identity.then(|| folded(&column.name))
}
