//! The syntax trees of the statements about models and subscriptions, and the form of a generated column that a model fills.

use super::RoleSpec;
use crate::{folded, idents, parse_expression};
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use quiver_base::Secret;

/// Options in parentheses. One without a value is `true`. A value may be a key.
pub type Options = Secret<Vec<(String, String)>>;

/// A statement about the model with some name.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum ModelCommand {
    /// CREATE MODEL.
    Create { options: Options, if_not_exists: bool },
    /// ALTER MODEL … SET.
    Set(Options),
    /// ALTER MODEL … RESET.
    Reset(Vec<String>),
    /// ALTER MODEL … OWNER TO.
    Owner(RoleSpec),
    /// DROP MODEL.
    Drop { if_exists: bool, cascade: bool },
    /// GRANT or REVOKE USAGE ON MODEL. `None` stands for PUBLIC.
    Usage { is_granted: bool, roles: Vec<Option<RoleSpec>> },
}

/// A statement about the subscription with some name.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum SubscriptionCommand {
    /// CREATE SUBSCRIPTION.
    Create { connection: Secret<String>, publications: Vec<String>, options: Options },
    /// ALTER SUBSCRIPTION … CONNECTION.
    Connection(Secret<String>),
    /// ALTER SUBSCRIPTION … SET, ADD, DROP or REFRESH PUBLICATION. `verb` is that word in lower case.
    Publications { verb: &'static str, names: Vec<String>, options: Options },
    /// ALTER SUBSCRIPTION … ENABLE or DISABLE.
    Enable(bool),
    /// ALTER SUBSCRIPTION … SET (…).
    Set(Options),
    /// ALTER SUBSCRIPTION … SKIP (…).
    Skip(Options),
    /// ALTER SUBSCRIPTION … OWNER TO.
    Owner(RoleSpec),
    /// ALTER SUBSCRIPTION … RENAME TO.
    Rename(String),
    /// DROP SUBSCRIPTION.
    Drop { if_exists: bool },
}

/// The generation expression `embed('model', input)` or `embed_async('model', input)`.
#[derive(Clone, Debug)]
pub struct Embedding {
    /// The model's name.
    pub model: String,
    /// The expression of the text.
    pub input: Expr,
    /// Whether a background job fills the column.
    pub is_async: bool,
}

impl Embedding {
    /// Recognises a stored generation expression. A user-defined function of the same name is stored with its schema.
    pub fn of(sql: &str) -> Option<Embedding> {
        let expr = sql.to_ascii_lowercase().contains("embed").then(|| parse_expression(sql).ok())??;
        let mut expr = &expr;
        while let Expr::Nested(inner) = expr {
            expr = inner;
        }
        let Expr::Function(call) = expr else { return None };
        let ([name], FunctionArguments::List(list)) = (&idents(&call.name)[..], &call.args) else {
            return None;
        };
        let is_async = ["embed", "embed_async"].iter().position(|it| *it == folded(name))? == 1;
        let [
            FunctionArg::Unnamed(FunctionArgExpr::Expr(model)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(input)),
        ] = &list.args[..]
        else {
            return None;
        };
        // pg_dump writes the constant with a cast.
        let model = if let Expr::Cast { expr, .. } = model { expr } else { model };
        let Expr::Value(model) = model else { return None };
        Some(Embedding { model: model.value.clone().into_string()?, input: input.clone(), is_async })
    }
}
