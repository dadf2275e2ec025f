//! Reads ICU's names of locales, and makes a collator with the settings that such a name has.

use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{Collator, CollatorBorrowed};
use icu_locale_core::Locale;
use quiver_base::{Error, Result, SqlState};

/// The BCP 47 tag of an ICU locale, which may also have the older form `de_AT@collation=phonebook`. It fails unless the locale has a collator.
pub fn language_tag(locale: &str) -> Result<String> {
    let lowered = locale.to_ascii_lowercase();
    let (language, settings) = lowered.split_once('@').unwrap_or((&lowered, ""));
    let mut tag = match language.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_owned(),
        "c" | "posix" => "en-US-u-va-posix".to_owned(),
        language => language.replace('_', "-"),
    };
    for (at, word) in settings.split([';', '=']).filter(|it| !it.is_empty()).enumerate() {
        tag.push_str(if at == 0 { "-u-" } else { "-" });
        tag.push_str(subtag(word));
    }
    let tag = Locale::try_from_str(&tag).map_err(|_| invalid(locale))?.to_string();
    collator_of(&tag).map(|_| tag)
}

/// The subtag for a key or a value of the older form.
fn subtag(word: &str) -> &str {
    match word {
        "collation" => "co",
        "colalternate" => "ka",
        "colbackwards" => "kb",
        "colcaselevel" => "kc",
        "colcasefirst" => "kf",
        "colnormalization" => "kk",
        "colnumeric" => "kn",
        "colreorder" => "kr",
        "colstrength" => "ks",
        "yes" => "true",
        "no" => "false",
        "primary" => "level1",
        "secondary" => "level2",
        "tertiary" => "level3",
        "quaternary" => "level4",
        "identical" => "identic",
        "non-ignorable" => "noignore",
        "phonebook" => "phonebk",
        "traditional" => "trad",
        "dictionary" => "dict",
        other => other,
    }
}

fn invalid(locale: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("could not open collator for locale \"{locale}\""))
}

/// The collator of a BCP 47 tag; 0A000 for a setting that ICU4X would ignore.
pub(super) fn collator_of(tag: &str) -> Result<CollatorBorrowed<'static>> {
    let locale = Locale::try_from_str(&tag.replace("-u-va-posix", "-posix")).map_err(|_| invalid(tag))?;
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        // The value `true` is left out of a tag.
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
            ("kc", "") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            ("kb" | "kr" | "kh" | "vt", _) | ("co", "search" | "searchjl" | "big5han" | "gb2312") => {
                return Err(Error::unsupported(format!("the setting \"{key}\" of the locale \"{tag}\"")));
            }
            // The collator takes these from the locale itself, and always normalizes.
            ("kn" | "kk", "" | "false") | ("kf", "upper" | "lower" | "false") => {}
            (key, _) if key.starts_with('k') => return Err(invalid(tag)),
            _ => {}
        }
    }
    Collator::try_new(locale.into(), options).map_err(|_| invalid(tag))
}
