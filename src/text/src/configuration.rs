//! Configurations, which assign a list of dictionaries to each token type.

use crate::characters::{is_cjk, is_southeast_asian};
use crate::dictionary::{Dictionary, Verdict};
use crate::language::Language;
use crate::quoting::LEXEME_BYTES_MAX;
use crate::token::{Token, TokenType};
use crate::{parser, technical_parser};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::LazyLock;

/// The oid of the parser `default`.
pub const PARSER_OID: u32 = 3722;
const SIMPLE_CONFIGURATION_OID: u32 = 3748;
/// The oid of the parser `technical`, which PostgreSQL does not use. Its two configurations follow it.
pub const TECHNICAL_PARSER_OID: u32 = 15_900;
/// The oids and names of the parsers.
pub const PARSERS: [(u32, &str); 2] = [(PARSER_OID, "default"), (TECHNICAL_PARSER_OID, "technical")];

/// Splits a text into tokens with one of the [`PARSERS`].
pub fn parse_with(parser: u32, text: &str) -> impl Iterator<Item = Token<'_>> {
    let (mut default, mut technical) = (parser::parse(text), technical_parser::parse(text));
    std::iter::from_fn(move || if parser == TECHNICAL_PARSER_OID { technical.next() } else { default.next() })
}

/// A configuration that refers to nothing outside itself, so that it can be stored and sent to other nodes.
/// Configurations with the same mappings are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Configuration {
    /// The distinct lists of dictionaries, in the order of their first use.
    lists: Vec<Vec<Dictionary>>,
    /// For each token type, the index of its list.
    list_of_type: [Option<u8>; TokenType::ALL.len()],
    /// Whether the parser for technical text splits the texts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_technical: bool,
}

/// A configuration that every database has.
#[derive(Debug)]
pub struct BuiltinConfiguration {
    /// The oid in `pg_ts_config`.
    pub oid: u32,
    /// The name in `pg_catalog`.
    pub name: &'static str,
    /// The configuration.
    pub configuration: Configuration,
}

/// The result of looking a token up in its dictionaries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// No dictionary knows the token, so it takes no position.
    Ignored,
    /// The token takes a position and has no lexeme.
    StopWord,
    /// The buffer holds the lexeme.
    Lexeme,
}

impl Configuration {
    /// Replaces the dictionaries of a token type. An empty list drops the mapping.
    pub fn set_mapping(&mut self, token: TokenType, dictionaries: &[Dictionary]) {
        *self = Self::from_fn(|kind| if kind == token { dictionaries } else { self.list(kind) });
    }

    /// The dictionaries of a token type, in the order in which they are consulted.
    pub fn mapping(&self, token: TokenType) -> impl Iterator<Item = &Dictionary> {
        self.list(token).iter()
    }

    /// The oid of its parser.
    pub fn parser(&self) -> u32 {
        if self.is_technical { TECHNICAL_PARSER_OID } else { PARSER_OID }
    }

    /// Splits a text into tokens.
    pub(crate) fn parse<'t>(&self, text: &'t str) -> impl Iterator<Item = Token<'t>> + use<'t> {
        parse_with(self.parser(), text)
    }

    /// Whether BM25 splits words with this letter into characters and their pairs, because its script has no spaces.
    pub(crate) fn is_unspaced(&self, letter: char) -> bool {
        is_cjk(letter) || self.is_technical && is_southeast_asian(letter)
    }

    /// The built-in configurations: `simple`, one for each of [`Language::ALL`], and the two for technical text.
    pub fn builtins() -> &'static [BuiltinConfiguration] {
        static ALL: LazyLock<Vec<BuiltinConfiguration>> = LazyLock::new(|| {
            let (simple, stemmers) = Dictionary::builtins().split_first().expect("`simple` comes first");
            let simple = &simple.dictionary;
            let configuration = Configuration::standard(simple, simple, simple);
            let mut all =
                vec![BuiltinConfiguration { oid: SIMPLE_CONFIGURATION_OID, name: "simple", configuration }];
            for (language, stemmer) in Language::ALL.into_iter().zip(stemmers) {
                let ascii = match language {
                    Language::Hindi | Language::Russian => &stemmers[Language::English as usize],
                    _ => stemmer,
                };
                let configuration = Configuration::standard(&ascii.dictionary, &stemmer.dictionary, simple);
                all.push(BuiltinConfiguration { oid: stemmer.oid + 1, name: language.name(), configuration });
            }
            let technical = [("simple_technical", 0), ("english_technical", 1 + Language::English as usize)];
            for ((name, like), oid) in technical.into_iter().zip(TECHNICAL_PARSER_OID + 1..) {
                let configuration = Configuration { is_technical: true, ..all[like].configuration.clone() };
                all.push(BuiltinConfiguration { oid, name, configuration });
            }
            all
        });
        &ALL
    }

    /// The built-in configuration with this name.
    pub fn builtin(name: &str) -> Option<&'static BuiltinConfiguration> {
        Self::builtins().iter().find(|it| it.name == name)
    }

    /// The built-in configuration with this oid.
    pub fn builtin_by_oid(oid: u32) -> Option<&'static BuiltinConfiguration> {
        Self::builtins().iter().find(|it| it.oid == oid)
    }

    fn standard(ascii_words: &Dictionary, words: &Dictionary, others: &Dictionary) -> Configuration {
        use TokenType::*;
        Self::from_fn(|kind| match kind {
            Blank | Tag | Protocol | Entity => &[],
            AsciiWord | AsciiHword | HwordAsciiPart => std::slice::from_ref(ascii_words),
            Word | Hword | HwordPart => std::slice::from_ref(words),
            _ => std::slice::from_ref(others),
        })
    }

    fn from_fn<'d>(list_of: impl Fn(TokenType) -> &'d [Dictionary]) -> Configuration {
        let mut lists: Vec<Vec<Dictionary>> = Vec::new();
        let list_of_type = TokenType::ALL.map(|kind| {
            let list = Some(list_of(kind)).filter(|list| !list.is_empty())?;
            let index = lists.iter().position(|known| known == list).unwrap_or_else(|| {
                lists.push(list.to_vec());
                lists.len() - 1
            });
            Some(index as u8)
        });
        Configuration { lists, list_of_type, is_technical: false }
    }

    pub(crate) fn list(&self, token: TokenType) -> &[Dictionary] {
        let index = self.list_of_type[token as usize - 1];
        index.and_then(|index| self.lists.get(usize::from(index))).map_or(&[], Vec::as_slice)
    }

    /// Consults the dictionaries of a token until one of them decides.
    pub(crate) fn look_up(&self, token: Token<'_>, lexeme: &mut String) -> Outcome {
        let mut word = Cow::Borrowed(token.text);
        for dictionary in self.list(token.kind) {
            match dictionary.look_up(&word, lexeme) {
                Verdict::Unknown => {}
                Verdict::StopWord => return Outcome::StopWord,
                // A few letters grow in lower case, and a vector with too long a lexeme could not be read back.
                Verdict::Lexeme if lexeme.len() > LEXEME_BYTES_MAX => return Outcome::StopWord,
                Verdict::Lexeme => return Outcome::Lexeme,
                Verdict::Filtered(text) => word = Cow::Owned(text),
            }
        }
        Outcome::Ignored
    }
}
