//! CREATE, ALTER and DROP DOMAIN, of which sqlparser knows little.

use super::Sorted;
use super::statement::Statement;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, ObjectName, Owner};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

/// A statement about domains.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the fields are named after the clauses
pub enum DomainCommand {
    /// CREATE DOMAIN.
    Create(CreateDomain),
    /// ALTER DOMAIN.
    Alter(ObjectName, DomainChange),
    /// DROP DOMAIN.
    Drop { names: Vec<ObjectName>, if_exists: bool, cascade: bool },
}

/// What a new domain is.
#[derive(Clone, Debug)]
pub struct CreateDomain {
    /// The domain's name.
    pub name: ObjectName,
    /// The underlying type.
    pub base: DataType,
    /// The DEFAULT clause.
    pub default: Option<Expr>,
    /// Whether NOT NULL was given.
    pub not_null: bool,
    /// With their names.
    pub checks: Vec<(Option<Ident>, Expr)>,
}

/// A change of a domain.
#[derive(Clone, Debug)]
pub enum DomainChange {
    /// SET DEFAULT; `None`: DROP DEFAULT.
    Default(Option<Expr>),
    /// SET NOT NULL; false: DROP NOT NULL.
    NotNull(bool),
    /// ADD CHECK; false: NOT VALID.
    AddCheck(Option<Ident>, Expr, bool),
    /// DROP CONSTRAINT, with IF EXISTS.
    DropConstraint(Ident, bool),
    /// RENAME CONSTRAINT.
    RenameConstraint(Ident, Ident),
    /// VALIDATE CONSTRAINT.
    Validate(Ident),
    /// RENAME TO.
    Rename(Ident),
    /// OWNER TO.
    Owner(Owner),
    /// SET SCHEMA.
    Schema(Ident),
}

/// Parses a statement of this file; `None`, and nothing consumed, if it is none.
pub(super) fn parse(parser: &mut Parser<'_>) -> Result<Option<Sorted>, ParserError> {
    if !matches!(&parser.peek_nth_token_ref(1).token, Token::Word(word) if word.keyword == Keyword::DOMAIN) {
        return Ok(None);
    }
    let verb = parser.next_token();
    parser.next_token();
    let command = match &verb.token {
        Token::Word(word) if word.keyword == Keyword::CREATE => DomainCommand::Create(create(parser)?),
        Token::Word(word) if word.keyword == Keyword::ALTER => {
            DomainCommand::Alter(parser.parse_object_name(false)?, change(parser)?)
        }
        _ => {
            let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
            let names = parser.parse_comma_separated(|parser| parser.parse_object_name(false))?;
            let cascade = parser.parse_keyword(Keyword::CASCADE);
            if !cascade {
                let _ = parser.parse_keyword(Keyword::RESTRICT);
            }
            DomainCommand::Drop { names, if_exists, cascade }
        }
    };
    Ok(Some(Sorted::Ready(Statement::Domain(Box::new(command)))))
}

fn create(parser: &mut Parser<'_>) -> Result<CreateDomain, ParserError> {
    let name = parser.parse_object_name(false)?;
    let _ = parser.parse_keyword(Keyword::AS);
    let base = parser.parse_data_type()?;
    let mut made = CreateDomain { name, base, default: None, not_null: false, checks: Vec::new() };
    loop {
        let named = parser.parse_keyword(Keyword::CONSTRAINT);
        let constraint = if named { Some(parser.parse_identifier()?) } else { None };
        if parser.parse_keywords(&[Keyword::NOT, Keyword::NULL]) {
            made.not_null = true;
        } else if parser.parse_keyword(Keyword::CHECK) {
            made.checks.push((constraint, condition(parser)?));
        } else if parser.parse_keyword(Keyword::DEFAULT) {
            // `7 NOT NULL` is no test here.
            let precedence = PostgreSqlDialect {}.prec_value(Precedence::Is);
            made.default = Some(parser.parse_subexpr(precedence)?);
        } else if parser.parse_keyword(Keyword::COLLATE) {
            parser.parse_object_name(false)?;
        } else if named {
            return parser.expected_ref("a constraint", parser.peek_token_ref());
        } else if !parser.parse_keyword(Keyword::NULL) {
            return Ok(made);
        }
    }
}

fn condition(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    parser.expect_token(&Token::LParen)?;
    let condition = parser.parse_expr()?;
    parser.expect_token(&Token::RParen)?;
    Ok(condition)
}

fn change(parser: &mut Parser<'_>) -> Result<DomainChange, ParserError> {
    let verb = parser.expect_one_of_keywords(&[
        Keyword::SET,
        Keyword::DROP,
        Keyword::ADD,
        Keyword::RENAME,
        Keyword::VALIDATE,
        Keyword::OWNER,
    ])?;
    Ok(match verb {
        Keyword::SET if parser.parse_keyword(Keyword::SCHEMA) => {
            DomainChange::Schema(parser.parse_identifier()?)
        }
        Keyword::SET if parser.parse_keyword(Keyword::DEFAULT) => {
            DomainChange::Default(Some(parser.parse_expr()?))
        }
        Keyword::DROP if parser.parse_keyword(Keyword::DEFAULT) => DomainChange::Default(None),
        Keyword::DROP if parser.parse_keyword(Keyword::CONSTRAINT) => {
            let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
            let name = parser.parse_identifier()?;
            let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
            DomainChange::DropConstraint(name, if_exists)
        }
        Keyword::SET | Keyword::DROP => {
            parser.expect_keywords(&[Keyword::NOT, Keyword::NULL])?;
            DomainChange::NotNull(verb == Keyword::SET)
        }
        Keyword::ADD => {
            let named = parser.parse_keyword(Keyword::CONSTRAINT);
            let name = if named { Some(parser.parse_identifier()?) } else { None };
            parser.expect_keyword(Keyword::CHECK)?;
            let condition = condition(parser)?;
            DomainChange::AddCheck(name, condition, !parser.parse_keywords(&[Keyword::NOT, Keyword::VALID]))
        }
        Keyword::RENAME if parser.parse_keyword(Keyword::CONSTRAINT) => {
            let old = parser.parse_identifier()?;
            parser.expect_keyword(Keyword::TO)?;
            DomainChange::RenameConstraint(old, parser.parse_identifier()?)
        }
        Keyword::VALIDATE => {
            parser.expect_keyword(Keyword::CONSTRAINT)?;
            DomainChange::Validate(parser.parse_identifier()?)
        }
        Keyword::OWNER => {
            parser.expect_keyword(Keyword::TO)?;
            DomainChange::Owner(parser.parse_owner()?)
        }
        _ => {
            parser.expect_keyword(Keyword::TO)?;
            DomainChange::Rename(parser.parse_identifier()?)
        }
    })
}
