//! Operators that are resolved by a module of their own, before the general rules apply.

use crate::bind::functions;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::{Result, SqlType};
use quiver_types::without_modifier;

/// Returns the call that an operator stands for, or `None` if the operator is not one of the module's. It gets the symbol, the
/// operands, and their types without modifiers.
type Resolver = fn(&str, &[Expr; 2], &[SqlType; 2], &Typing<'_>) -> Result<Option<Expr>>;

#[rustfmt::skip]
const RESOLVERS: &[Resolver] = &[
    functions::hstore::operator,
    functions::arrays::operator,
    functions::current_time::operator,
    functions::trigram::operator,
    functions::text_search::operator,
    functions::bm25::operator,
    functions::maxsim::operator,
    functions::overloads::operator,
    super::images::operator,
];

/// The call that the first resolver finds.
pub(super) fn resolved(symbol: &str, operands: &[Expr; 2], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let types = [without_modifier(&typing.of(&operands[0])?), without_modifier(&typing.of(&operands[1])?)];
    RESOLVERS.iter().find_map(|resolver| resolver(symbol, operands, &types, typing).transpose()).transpose()
}
