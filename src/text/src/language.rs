//! The languages that have a Snowball stemmer, and their stop words.

use crate::characters::push_lowercase;
use pagefind_stem::{Algorithm, Stemmer};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::OnceLock;

macro_rules! languages {
    ($($variant:ident $name:literal,)*) => {
        /// A language with a Snowball stemmer.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Language {
            $(#[doc = concat!("The stemmer `", $name, "`.")] $variant,)*
            /// Porter's original stemmer for English, which no built-in dictionary uses.
            Porter,
        }

        impl Language {
            /// The languages that have a built-in configuration, in the order of their oids.
            pub const ALL: [Language; 28] = [$(Language::$variant),*];

            /// The name in lower case.
            pub fn name(self) -> &'static str {
                match self {
                    $(Language::$variant => $name,)*
                    Language::Porter => "porter",
                }
            }

            fn algorithm(self) -> Algorithm {
                match self {
                    $(Language::$variant => Algorithm::$variant,)*
                    Language::Porter => Algorithm::Porter,
                }
            }
        }
    };
}

languages! {
    Arabic "arabic",
    Armenian "armenian",
    Basque "basque",
    Catalan "catalan",
    Danish "danish",
    Dutch "dutch",
    English "english",
    Finnish "finnish",
    French "french",
    German "german",
    Greek "greek",
    Hindi "hindi",
    Hungarian "hungarian",
    Indonesian "indonesian",
    Irish "irish",
    Italian "italian",
    Lithuanian "lithuanian",
    Nepali "nepali",
    Norwegian "norwegian",
    Portuguese "portuguese",
    Romanian "romanian",
    Russian "russian",
    Serbian "serbian",
    Spanish "spanish",
    Swedish "swedish",
    Tamil "tamil",
    Turkish "turkish",
    Yiddish "yiddish",
}

impl Language {
    /// The language with this name, in any case.
    pub fn from_name(name: &str) -> Option<Language> {
        Self::ALL.into_iter().chain([Language::Porter]).find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// The stem of a word in lower case.
    pub(crate) fn stem(self, word: &str) -> Cow<'_, str> {
        Stemmer::create(self.algorithm()).stem(word)
    }

    /// The stop words, one on each line, if PostgreSQL has a list for the language.
    pub(crate) fn stop_list(self) -> Option<&'static str> {
        Some(match self {
            Language::Danish => include_str!("../data/stop_words/danish.stop"),
            Language::Dutch => include_str!("../data/stop_words/dutch.stop"),
            Language::English => include_str!("../data/stop_words/english.stop"),
            Language::Finnish => include_str!("../data/stop_words/finnish.stop"),
            Language::French => include_str!("../data/stop_words/french.stop"),
            Language::German => include_str!("../data/stop_words/german.stop"),
            Language::Hungarian => include_str!("../data/stop_words/hungarian.stop"),
            Language::Italian => include_str!("../data/stop_words/italian.stop"),
            Language::Nepali => include_str!("../data/stop_words/nepali.stop"),
            Language::Norwegian => include_str!("../data/stop_words/norwegian.stop"),
            Language::Portuguese => include_str!("../data/stop_words/portuguese.stop"),
            Language::Russian => include_str!("../data/stop_words/russian.stop"),
            Language::Spanish => include_str!("../data/stop_words/spanish.stop"),
            Language::Swedish => include_str!("../data/stop_words/swedish.stop"),
            Language::Turkish => include_str!("../data/stop_words/turkish.stop"),
            _ => return None,
        })
    }

    /// Whether a word in lower case is on the stop list.
    pub(crate) fn is_stop_word(self, word: &str) -> bool {
        const COUNT: usize = Language::Porter as usize + 1;
        static SETS: [OnceLock<HashSet<String>>; COUNT] = [const { OnceLock::new() }; COUNT];
        let read = || {
            let mut list = String::new();
            push_lowercase(self.stop_list().unwrap_or_default(), &mut list);
            list.split_ascii_whitespace().map(str::to_owned).collect()
        };
        SETS[self as usize].get_or_init(read).contains(word)
    }
}
