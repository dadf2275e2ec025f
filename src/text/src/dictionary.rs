//! Dictionaries, which turn a token into a lexeme, drop it as a stop word, or pass it on.

mod stem_cache;

use crate::characters::push_lowercase;
use crate::language::Language;
use crate::unaccent::unaccent;
use quiver_base::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::LazyLock;

/// The oid of the template `simple`.
pub const SIMPLE_TEMPLATE_OID: u32 = 3727;
/// The oid of the template `snowball`. The dictionaries and configurations of the languages follow it in turns.
pub const SNOWBALL_TEMPLATE_OID: u32 = 12347;
const SIMPLE_DICTIONARY_OID: u32 = 3765;

/// Longer tokens are not stemmed, because they are not words and some stemmers take quadratic time.
const STEMMED_BYTES_MAX: usize = 1000;

/// The kinds of dictionaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Template {
    /// Converts to lower case and drops stop words.
    Simple,
    /// Converts to lower case, drops stop words and stems.
    Snowball,
    /// Removes accents and passes the result to the next dictionary.
    Unaccent,
}

impl Template {
    /// The name in `pg_ts_template`.
    pub fn name(self) -> &'static str {
        match self {
            Template::Simple => "simple",
            Template::Snowball => "snowball",
            Template::Unaccent => "unaccent",
        }
    }

    /// The template with this name.
    pub fn from_name(name: &str) -> Option<Template> {
        [Template::Simple, Template::Snowball, Template::Unaccent].into_iter().find(|it| it.name() == name)
    }

    /// The name of the template and those of its options, as error messages spell them.
    fn spelling(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Template::Simple => ("simple dictionary", &["StopWords", "Accept"]),
            Template::Snowball => ("Snowball", &["StopWords", "Language"]),
            Template::Unaccent => ("Unaccent", &["Rules"]),
        }
    }
}

/// A dictionary with its options applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Dictionary {
    /// The name that `ts_debug` shows.
    pub name: String,
    method: Method,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Method {
    Simple { stop_words: Option<Language>, accept: bool },
    Snowball { language: Language, stop_words: Option<Language> },
    Unaccent,
}

/// A dictionary that every database has.
#[derive(Debug)]
pub struct BuiltinDictionary {
    /// The oid in `pg_ts_dict`.
    pub oid: u32,
    /// The options that define it.
    pub options: Vec<(String, String)>,
    /// The dictionary.
    pub dictionary: Dictionary,
}

/// The answer of a dictionary to a token.
pub(crate) enum Verdict {
    /// The next dictionary decides.
    Unknown,
    StopWord,
    /// The buffer holds the lexeme.
    Lexeme,
    /// The next dictionary decides about this text instead.
    Filtered(String),
}

impl Dictionary {
    /// A dictionary of a template. The names of the options are in lower case.
    pub fn new(name: &str, template: Template, options: &[(String, String)]) -> Result<Dictionary> {
        let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let (title, known) = template.spelling();
        let (mut stop_words, mut language, mut accept, mut has_rules) = (None, None, true, false);
        for (index, (option, value)) in options.iter().enumerate() {
            let spelled = known.iter().find(|it| it.to_ascii_lowercase() == *option);
            let spelled =
                spelled.ok_or_else(|| invalid(format!("unrecognized {title} parameter: \"{option}\"")))?;
            if options[..index].iter().any(|(earlier, _)| earlier == option) {
                return Err(invalid(format!("multiple {spelled} parameters")));
            }
            match option.as_str() {
                "stopwords" => stop_words = stop_list(value)?,
                "language" => language = Some(stemmer(value)?),
                "accept" => accept = boolean(option, value)?,
                _ if value == "unaccent" => has_rules = true,
                _ => return Err(missing_file("unaccent", value, "rules")),
            }
        }
        let method = match (template, language) {
            (Template::Simple, _) => Method::Simple { stop_words, accept },
            (Template::Snowball, Some(language)) => Method::Snowball { language, stop_words },
            (Template::Snowball, None) => return Err(invalid("missing Language parameter".into())),
            (Template::Unaccent, _) if has_rules => Method::Unaccent,
            (Template::Unaccent, _) => return Err(invalid("missing Rules parameter".into())),
        };
        Ok(Dictionary { name: name.to_owned(), method })
    }

    /// The template that the dictionary was made from.
    pub fn template(&self) -> Template {
        match self.method {
            Method::Simple { .. } => Template::Simple,
            Method::Snowball { .. } => Template::Snowball,
            Method::Unaccent => Template::Unaccent,
        }
    }

    /// The built-in dictionaries: `simple`, and then one for each of [`Language::ALL`].
    pub fn builtins() -> &'static [BuiltinDictionary] {
        static ALL: LazyLock<Vec<BuiltinDictionary>> = LazyLock::new(|| {
            let method = Method::Simple { stop_words: None, accept: true };
            let dictionary = Dictionary { name: "simple".into(), method };
            let mut all =
                vec![BuiltinDictionary { oid: SIMPLE_DICTIONARY_OID, options: Vec::new(), dictionary }];
            for (language, oid) in Language::ALL.into_iter().zip((SNOWBALL_TEMPLATE_OID + 1..).step_by(2)) {
                let stop_words = language.stop_list().map(|_| language);
                let names = std::iter::once("language").chain(stop_words.map(|_| "stopwords"));
                let options = names.map(|name| (name.to_owned(), language.name().to_owned())).collect();
                let method = Method::Snowball { language, stop_words };
                let dictionary = Dictionary { name: format!("{}_stem", language.name()), method };
                all.push(BuiltinDictionary { oid, options, dictionary });
            }
            all
        });
        &ALL
    }

    /// The built-in dictionary with this name.
    pub fn builtin(name: &str) -> Option<&'static BuiltinDictionary> {
        Self::builtins().iter().find(|it| it.dictionary.name == name)
    }

    /// The built-in dictionary with this oid.
    pub fn builtin_by_oid(oid: u32) -> Option<&'static BuiltinDictionary> {
        Self::builtins().iter().find(|it| it.oid == oid)
    }

    /// The result of `ts_lexize`: no list for an unknown word, and an empty list for a stop word.
    pub fn lexize(&self, word: &str) -> Option<Vec<String>> {
        let mut lexeme = String::new();
        match self.look_up(word, &mut lexeme) {
            Verdict::Unknown => None,
            Verdict::StopWord => Some(Vec::new()),
            Verdict::Lexeme => Some(vec![lexeme]),
            Verdict::Filtered(text) => Some(vec![text]),
        }
    }

    /// Looks a token up, and replaces the contents of `lexeme`.
    pub(crate) fn look_up(&self, word: &str, lexeme: &mut String) -> Verdict {
        lexeme.clear();
        match self.method {
            Method::Simple { stop_words, accept } => {
                lower_unless_stop_word(word, stop_words, lexeme);
                if !accept && !lexeme.is_empty() {
                    return Verdict::Unknown;
                }
            }
            Method::Snowball { language, stop_words } => {
                let stemmer = [language as u8, stop_words.map_or(u8::MAX, |it| it as u8)];
                stem_cache::get_or_compute(stemmer, word, lexeme, |lexeme| {
                    lower_unless_stop_word(word, stop_words, lexeme);
                    if word.len() <= STEMMED_BYTES_MAX
                        && !lexeme.is_empty()
                        && let Cow::Owned(stem) = language.stem(lexeme)
                        && !stem.is_empty()
                    {
                        lexeme.clone_from(&stem);
                    }
                });
            }
            Method::Unaccent => {
                return match unaccent(word) {
                    Cow::Borrowed(_) => Verdict::Unknown,
                    Cow::Owned(text) => Verdict::Filtered(text),
                };
            }
        }
        if lexeme.is_empty() { Verdict::StopWord } else { Verdict::Lexeme }
    }
}

/// Fills an empty buffer with a word in lower case, and leaves it empty for a stop word.
fn lower_unless_stop_word(word: &str, stop_words: Option<Language>, lower: &mut String) {
    push_lowercase(word, lower);
    if stop_words.is_some_and(|list| list.is_stop_word(lower)) {
        lower.clear();
    }
}

fn stop_list(name: &str) -> Result<Option<Language>> {
    match Language::ALL.into_iter().find(|it| it.name() == name && it.stop_list().is_some()) {
        None if !name.is_empty() => Err(missing_file("stop-word", name, "stop")),
        found => Ok(found),
    }
}

fn stemmer(name: &str) -> Result<Language> {
    Language::from_name(name).ok_or_else(|| {
        let message = format!("no Snowball stemmer available for language \"{name}\" and encoding \"UTF8\"");
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn boolean(option: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("{option} requires a Boolean value"))),
    }
}

fn missing_file(kind: &str, name: &str, extension: &str) -> Error {
    if !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        let message = format!("invalid text search configuration file name \"{name}\"");
        return Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    }
    let message = format!("could not open {kind} file \"{name}.{extension}\": No such file or directory");
    Error::new(SqlState::CONFIG_FILE_ERROR, message)
        .with_hint("Only the files that come with PostgreSQL are available.")
}
