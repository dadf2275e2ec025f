//! Tokens and their types.

use serde::{Deserialize, Serialize};

/// A piece of a text. The parts of a hyphenated word or a URL follow the token of the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    /// The type of the token.
    pub kind: TokenType,
    /// The characters as they stand in the text.
    pub text: &'a str,
}

macro_rules! token_types {
    ($($name:ident = $id:literal, $alias:literal, $description:literal;)*) => {
        /// The token types of the default parser.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum TokenType {
            $(#[doc = $description] $name = $id,)*
        }

        impl TokenType {
            /// All types, in the order of their ids.
            pub const ALL: [TokenType; 23] = [$(TokenType::$name),*];

            /// The name that SQL statements use.
            pub fn alias(self) -> &'static str {
                match self { $(TokenType::$name => $alias),* }
            }

            /// The description that `ts_token_type` shows.
            pub fn description(self) -> &'static str {
                match self { $(TokenType::$name => $description),* }
            }
        }
    };
}

token_types! {
    AsciiWord = 1, "asciiword", "Word, all ASCII";
    Word = 2, "word", "Word, all letters";
    NumWord = 3, "numword", "Word, letters and digits";
    Email = 4, "email", "Email address";
    Url = 5, "url", "URL";
    Host = 6, "host", "Host";
    Scientific = 7, "sfloat", "Scientific notation";
    Version = 8, "version", "Version number";
    HwordNumPart = 9, "hword_numpart", "Hyphenated word part, letters and digits";
    HwordPart = 10, "hword_part", "Hyphenated word part, all letters";
    HwordAsciiPart = 11, "hword_asciipart", "Hyphenated word part, all ASCII";
    Blank = 12, "blank", "Space symbols";
    Tag = 13, "tag", "XML tag";
    Protocol = 14, "protocol", "Protocol head";
    NumHword = 15, "numhword", "Hyphenated word, letters and digits";
    AsciiHword = 16, "asciihword", "Hyphenated word, all ASCII";
    Hword = 17, "hword", "Hyphenated word, all letters";
    UrlPath = 18, "url_path", "URL path";
    File = 19, "file", "File or path name";
    Float = 20, "float", "Decimal notation";
    Int = 21, "int", "Signed integer";
    Uint = 22, "uint", "Unsigned integer";
    Entity = 23, "entity", "XML entity";
}

impl TokenType {
    /// The number that the catalogs use, from 1 to 23.
    pub fn id(self) -> i32 {
        self as i32
    }

    /// The type with this name.
    pub fn from_alias(alias: &str) -> Option<TokenType> {
        Self::ALL.into_iter().find(|it| it.alias() == alias)
    }

    /// Whether tokens of this type are followed by their parts.
    pub(crate) fn is_compound(self) -> bool {
        matches!(self, Self::Url | Self::NumHword | Self::AsciiHword | Self::Hword)
    }
}
