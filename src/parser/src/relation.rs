//! ALTER VIEW, and what ALTER TABLE says of a relation of any kind where sqlparser does not know it.

use super::Sorted;
use super::storage::{self, StorageChange};
use crate::Statement;
use datafusion::sql::sqlparser::ast::{AlterTableOperation, Ident, ObjectName};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

/// ALTER of a relation.
#[derive(Clone, Debug)]
pub struct AlterRelation {
    /// What the statement calls it.
    pub word: AlterWord,
    /// Which.
    pub name: ObjectName,
    /// IF EXISTS.
    pub if_exists: bool,
    /// What to change, in turn.
    pub changes: Vec<RelationChange>,
}

impl AlterRelation {
    /// The changes that sqlparser knows.
    pub fn operations(&self) -> impl Iterator<Item = &AlterTableOperation> {
        self.changes.iter().filter_map(|change| match change {
            RelationChange::Operation(operation) => Some(&**operation),
            _ => None,
        })
    }

    /// The changes of parameters and storage settings.
    pub fn storage_changes(&self) -> impl Iterator<Item = &StorageChange> {
        self.changes.iter().filter_map(|change| match change {
            RelationChange::Storage(change) => Some(change),
            _ => None,
        })
    }
}

/// The word after ALTER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // say it themselves
pub enum AlterWord {
    Table,
    View,
    /// `SET (…)` and `RESET (…)` of an index.
    Index,
    /// What sqlparser does not know of types.
    Type,
}

/// A change of a relation.
#[derive(Clone, Debug)]
pub enum RelationChange {
    /// SET SCHEMA.
    Schema(Ident),
    /// Parameters of the relation, or a storage setting of a column.
    Storage(StorageChange),
    /// What sqlparser knows.
    Operation(Box<AlterTableOperation>),
}

/// Parses a statement of this file; `None`, and nothing consumed, if it is none.
pub(super) fn parse(parser: &mut Parser<'_>) -> Result<Option<Sorted>, ParserError> {
    let word = match &parser.peek_nth_token_ref(1).token {
        Token::Word(word) if word.keyword == Keyword::VIEW => AlterWord::View,
        Token::Word(word) if word.keyword == Keyword::TABLE => AlterWord::Table,
        Token::Word(word) if word.keyword == Keyword::TYPE => AlterWord::Type,
        Token::Word(word) if word.keyword == Keyword::INDEX => AlterWord::Index,
        _ => return Ok(None),
    };
    let alter = match word {
        AlterWord::View => Some(alter(parser, word)?),
        // All else that tables have is sqlparser's.
        AlterWord::Table => parser.maybe_parse(|parser| {
            let alter = alter(parser, word)?;
            let moves = alter.changes.iter().any(|change| matches!(change, RelationChange::Schema(_)));
            match alter.changes.as_slice() {
                [RelationChange::Schema(_)] => Ok(alter),
                _ if !moves && alter.storage_changes().next().is_some() => Ok(alter),
                _ => Err(ParserError::ParserError("for sqlparser to read".to_owned())),
            }
        })?,
        AlterWord::Index => parser.maybe_parse(|parser| {
            let alter = alter(parser, word)?;
            match alter.storage_changes().count() == alter.changes.len() {
                true => Ok(alter),
                false => Err(ParserError::ParserError("for sqlparser to read".to_owned())),
            }
        })?,
        AlterWord::Type => parser.maybe_parse(|parser| {
            let alter = alter(parser, word)?;
            let is_known = |change: &RelationChange| match change {
                RelationChange::Schema(_) => true,
                RelationChange::Operation(it) => matches!(**it, AlterTableOperation::OwnerTo { .. }),
                RelationChange::Storage(_) => false,
            };
            match alter.changes.iter().all(is_known) {
                true => Ok(alter),
                false => Err(ParserError::ParserError("for sqlparser to read".to_owned())),
            }
        })?,
    };
    Ok(alter.map(|alter| Sorted::Ready(Statement::AlterRelation(Box::new(alter)))))
}

fn alter(parser: &mut Parser<'_>, word: AlterWord) -> Result<AlterRelation, ParserError> {
    parser.next_token();
    parser.next_token();
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = parser.parse_object_name(false)?;
    let changes = parser.parse_comma_separated(change)?;
    Ok(AlterRelation { word, name, if_exists, changes })
}

fn change(parser: &mut Parser<'_>) -> Result<RelationChange, ParserError> {
    if parser.parse_keywords(&[Keyword::SET, Keyword::SCHEMA]) {
        return Ok(RelationChange::Schema(parser.parse_identifier()?));
    }
    if let Some(change) = storage::action(parser)? {
        return Ok(RelationChange::Storage(change));
    }
    parser.parse_alter_table_operation().map(|it| RelationChange::Operation(Box::new(it)))
}
