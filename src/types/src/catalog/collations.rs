//! Collations by name. Most rows of `pg_collation` depend on the machine on which PostgreSQL was set up, so they are not in the
//! dumped catalog, and come from a list of locales instead.

use super::fixed::{FixedTable, fixed};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// A row of `pg_collation`.
#[derive(Clone, Debug)]
pub struct Collation(Arc<Definition>);

impl PartialEq for Collation {
    fn eq(&self, other: &Collation) -> bool {
        self.0.oid == other.0.oid
    }
}

impl Eq for Collation {}

#[derive(Debug)]
struct Definition {
    oid: u32,
    name: String,
    language_tag: Option<String>,
    is_deterministic: bool,
}

static BY_NAME: LazyLock<HashMap<&'static str, Collation>> = LazyLock::new(|| {
    let Some(table) = fixed().tables.get("pg_collation") else { return HashMap::new() };
    let definition = |row: &'static Vec<Option<String>>| {
        let name = table.value(row, "collname")?;
        let of_libc = table.value(row, "collcollate").and_then(|locale| locale.split('.').next());
        let of_libc = of_libc.filter(|locale| !matches!(*locale, "C" | "POSIX"));
        let language_tag = table.value(row, "colliculocale").or(of_libc).map(|tag| tag.replace('_', "-"));
        Some((
            name,
            Collation::defined(table.value(row, "oid")?.parse().ok()?, name, language_tag.as_deref(), true),
        ))
    };
    table.rows.iter().filter_map(definition).collect()
});

impl Collation {
    /// The oid of the database's collation.
    pub const DEFAULT_OID: u32 = 100;

    /// The built-in collation of a name. Systems spell the encoding after a locale differently, as in `en_US.UTF-8`, and all mean
    /// `utf8`.
    pub fn named(name: &str) -> Option<Collation> {
        let is_utf8 = |encoding: &str| encoding.replace('-', "").eq_ignore_ascii_case("utf8");
        match name.split_once('.') {
            Some((locale, encoding)) if is_utf8(encoding) => BY_NAME.get(format!("{locale}.utf8").as_str()),
            _ => BY_NAME.get(name),
        }
        .cloned()
    }

    /// A collation with its oid, its name and its rules.
    pub fn defined(oid: u32, name: &str, language_tag: Option<&str>, is_deterministic: bool) -> Collation {
        let (name, language_tag) = (name.to_owned(), language_tag.map(str::to_owned));
        Collation(Arc::new(Definition { oid, name, language_tag, is_deterministic }))
    }

    /// The text by which columns and plans refer to a collation. It is the name of a built-in one. For any other it has the oid
    /// and the rules, so that it survives a rename and can be used without a catalog.
    pub fn stored_form(&self) -> String {
        match self.is_built_in() {
            true => self.0.name.clone(),
            false => {
                format!("{}/{}/{}", self.0.oid, self.0.is_deterministic, self.language_tag().unwrap_or("C"))
            }
        }
    }

    /// Reads [`Collation::stored_form`]. A user-defined collation is then named after its language.
    pub fn stored(text: &str) -> Option<Collation> {
        let Some((oid, rules)) = text.split_once('/') else { return Collation::named(text) };
        let (is_deterministic, tag) = rules.split_once('/')?;
        Some(Collation::defined(
            oid.parse().ok()?,
            tag,
            (tag != "C").then_some(tag),
            is_deterministic.parse().ok()?,
        ))
    }

    /// The oid in `pg_collation`.
    pub fn oid(&self) -> u32 {
        self.0.oid
    }

    /// Whether every database has this collation.
    pub fn is_built_in(&self) -> bool {
        BY_NAME.get(self.name()) == Some(self)
    }

    /// Whether texts are equal only if their bytes are.
    pub fn is_deterministic(&self) -> bool {
        self.0.is_deterministic
    }

    /// The oid of the collation that a column or a domain of a collatable type has stored.
    pub fn oid_of(name: Option<&str>) -> u32 {
        name.and_then(Collation::stored).map_or(Collation::DEFAULT_OID, |collation| collation.0.oid)
    }

    /// The name in `pg_collation`.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Whether this is the collation `default`, which gives way to any other unless it is written.
    pub fn is_default(&self) -> bool {
        self.0.oid == Collation::DEFAULT_OID
    }

    /// The language whose order this is, as a BCP 47 tag. Returns `None` for a collation that compares bytes.
    pub fn language_tag(&self) -> Option<&str> {
        self.0.language_tag.as_deref()
    }
}

/// The first oid of the collations of locales, above those of the dumped catalog and below those of extensions.
const FIRST_LOCALE_OID: u32 = 13_500;

/// Adds the collations of all locales to the dumped rows of `pg_collation`.
pub(super) fn add_locales(table: &mut FixedTable) {
    let lines = include_str!("../../data/locales.txt").lines().filter(|line| !line.starts_with('#'));
    let collations = lines.flat_map(str::split_whitespace).flat_map(|locale| match locale.contains('_') {
        true => vec![(locale.to_owned(), None), (format!("{locale}.utf8"), None)],
        false => vec![(format!("{locale}-x-icu"), Some(locale))],
    });
    for (oid, (name, icu_locale)) in (FIRST_LOCALE_OID..).zip(collations) {
        let (provider, encoding) = if icu_locale.is_some() { ("i", "-1") } else { ("c", "6") };
        let value = |column: &str| match column {
            "oid" => Some(oid.to_string()),
            "collname" => Some(name.clone()),
            "collnamespace" => Some(super::PG_CATALOG.to_string()),
            "collowner" => Some("10".to_owned()),
            "collprovider" => Some(provider.to_owned()),
            "collisdeterministic" => Some("t".to_owned()),
            "collencoding" => Some(encoding.to_owned()),
            "collcollate" | "collctype" if icu_locale.is_none() => {
                Some(format!("{}.utf8", name.trim_end_matches(".utf8")))
            }
            "colliculocale" => icu_locale.map(str::to_owned),
            _ => None,
        };
        table.rows.push(table.columns.iter().map(|column| value(&column.name)).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gives_a_language_or_the_order_of_bytes() {
        let tag = |name| Collation::named(name).map(|it| BY_NAME[it.name()].language_tag());
        for name in ["default", "C", "POSIX", "ucs_basic", "C.utf8", "C.UTF-8"] {
            assert_eq!(tag(name), Some(None), "{name}");
        }
        for name in ["de_DE", "de_DE.utf8", "de_DE.UTF-8", "de-DE-x-icu"] {
            assert_eq!(tag(name), Some(Some("de-DE")), "{name}");
        }
        assert_eq!([tag("unicode"), tag("c"), tag("de_DE.latin9")], [Some(Some("und")), None, None]);
    }

    #[test]
    fn the_oids_end_before_those_of_extensions() {
        assert!(BY_NAME.values().all(|collation| collation.oid() < 15_000));
    }
}
