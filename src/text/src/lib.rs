//! Text search as PostgreSQL defines it, independent of SQL plans and of storage.
//!
//! An [`Analyzer`] [`parse`]s a text and passes its tokens through the dictionaries of a [`Configuration`], which gives a [`Vector`]
//! or a [`Query`]. A [`Matcher`] matches and ranks vectors. Functions with a parameter `out` append to it.

mod analyzer;
mod bytes;
mod characters;
mod configuration;
mod dictionary;
mod hash;
mod headline;
mod language;
mod matcher;
mod parser;
mod program;
mod query;
mod quoting;
mod technical_parser;
mod token;
pub mod trigram;
pub mod unaccent;
mod vector;

pub use analyzer::{Analyzer, DebugRow, Syntax};
pub use configuration::{
    BuiltinConfiguration, Configuration, PARSER_OID, PARSERS, TECHNICAL_PARSER_OID, parse_with,
};
pub use dictionary::{BuiltinDictionary, Dictionary, SIMPLE_TEMPLATE_OID, SNOWBALL_TEMPLATE_OID, Template};
pub use headline::HeadlineOptions;
pub use language::Language;
pub use matcher::{Matcher, RankWeights};
pub use parser::parse;
pub use query::{Node, Query, Term};
pub use token::{Token, TokenType};
pub use vector::{Entry, Position, Vector, Weight};

#[cfg(test)]
mod tests;
