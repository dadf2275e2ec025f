//! The keywords of PostgreSQL 16 that cannot be used everywhere as names.

use std::collections::HashMap;
use std::sync::LazyLock;

/// Reserved keywords, which cannot be names.
const RESERVED: &str = "\
    all analyse analyze and any array as asc asymmetric both case cast check collate column constraint \
    create current_catalog current_date current_role current_time current_timestamp current_user default \
    deferrable desc distinct do else end except false fetch for foreign from grant group having in \
    initially intersect into lateral leading limit localtime localtimestamp not null offset on only or \
    order placing primary references returning select session_user some symmetric system_user table then \
    to trailing true union unique user using variadic when where window with";

/// Keywords that can name only types and functions.
const FUNCTION: &str = "\
    authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull \
    join left like natural notnull outer overlaps right similar tablesample verbose";

/// Keywords that can name anything but types and functions.
const COLUMN: &str = "\
    between bigint bit boolean char character coalesce dec decimal exists extract float greatest \
    grouping inout int integer interval json_array json_arrayagg json_object json_objectagg least \
    national nchar none normalize nullif numeric out overlay position precision real row setof smallint \
    substring time timestamp treat trim values varchar xmlattributes xmlconcat xmlelement xmlexists \
    xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable";

/// Keywords that can be the alias of an output column only after AS.
const AFTER_AS: &str = "\
    array as char character create day except fetch filter for from grant group having hour intersect \
    into isnull limit minute month notnull offset on order over overlaps precision returning second to \
    union varying where window with within without year";

/// What a word can name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Category {
    Free,
    Column,
    Function,
    Reserved,
}

/// The category of a word in lower case.
pub(super) fn category(word: &str) -> Category {
    static CATEGORIES: LazyLock<HashMap<&str, Category>> = LazyLock::new(|| {
        let lists =
            [(RESERVED, Category::Reserved), (FUNCTION, Category::Function), (COLUMN, Category::Column)];
        lists.into_iter().flat_map(|(words, kind)| words.split(' ').map(move |word| (word, kind))).collect()
    });
    CATEGORIES.get(word).copied().unwrap_or(Category::Free)
}

/// Whether a word can be the alias of an output column without AS.
pub(super) fn is_bare_label(word: &str) -> bool {
    !AFTER_AS.split(' ').any(|keyword| keyword == word)
}
