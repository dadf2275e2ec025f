//! Text search objects in the system catalogs: `pg_ts_config` and related relations, the visibility functions, and the input and
//! output of `regconfig` and `regdictionary`.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value};
use crate::context::names::{quote_ident, split_name};
use crate::context::rows::Rows;
use crate::extensions::{PG_EXTENSION, extension};
use quiver_base::Result;
use quiver_base::TextSearchKind;
use quiver_catalog::{
    BOOTSTRAP_ROLE, Database, PG_CATALOG_SCHEMA, Privileges, Securable, TextSearchDefinition,
};
use quiver_text::{
    Configuration, Dictionary, PARSER_OID, PARSERS, SIMPLE_TEMPLATE_OID, SNOWBALL_TEMPLATE_OID,
    TECHNICAL_PARSER_OID, Template,
};

// The oids of the system catalogs.
const PG_NAMESPACE: u32 = 2615;
const PG_TS_PARSER: u32 = 3601;
const PG_TS_TEMPLATE: u32 = 3764;

/// The oid of the template of the extension `unaccent`. It is below the oids of the objects in the packed catalog.
const UNACCENT_TEMPLATE: u32 = 14_998;

/// The comment on the dictionary `simple` and on its template.
const SIMPLE: &str = "simple dictionary: just lower case and check for stopword";

/// PostgreSQL's templates, with their oids, the oids of their two functions, and their comments.
const TEMPLATES: [(&str, u32, [u32; 2], &str); 5] = [
    ("simple", SIMPLE_TEMPLATE_OID, [3725, 3726], SIMPLE),
    ("synonym", 3730, [3728, 3729], "synonym dictionary: replace word by its synonym"),
    ("ispell", 3733, [3731, 3732], "ispell dictionary"),
    ("thesaurus", 3742, [3740, 3741], "thesaurus dictionary: phrase by phrase substitution"),
    ("snowball", SNOWBALL_TEMPLATE_OID, [12_345, 12_346], "snowball stemmer"),
];

/// The functions that tell whether an unqualified name finds an object.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_ts_config_is_visible", Returns::Bool, |context, args| {
        Ok(object_is_visible(context, TextSearchKind::Configuration, args))
    }),
    ("pg_ts_dict_is_visible", Returns::Bool, |context, args| {
        Ok(object_is_visible(context, TextSearchKind::Dictionary, args))
    }),
    ("pg_ts_parser_is_visible", Returns::Bool, |_, args| {
        Ok(if PARSERS.iter().any(|it| crate::context::call::oid(args, 0) == Some(it.0)) {
            Value::Bool(true)
        } else {
            Value::Null
        })
    }),
    ("pg_ts_template_is_visible", Returns::Bool, |context, args| {
        let found =
            templates(&context.database).find(|(_, oid, _)| crate::context::call::oid(args, 0) == Some(*oid));
        Ok(found.map_or(Value::Null, |(_, _, schema)| Value::Bool(context.search_path().contains(&schema))))
    }),
];

fn is_visible(context: &CatalogContext, kind: TextSearchKind, oid: u32, name: &str) -> bool {
    context.database.find_text_search(kind, &context.settings.search_path(), None, name) == Some(oid)
}

fn object_is_visible(context: &CatalogContext, kind: TextSearchKind, args: Arguments<'_>) -> Value {
    let found = crate::context::call::oid(args, 0)
        .and_then(|oid| Some((oid, context.database.text_search_name(kind, oid)?.1)));
    found.map_or(Value::Null, |(oid, name)| Value::Bool(is_visible(context, kind, oid, name)))
}

/// The input of `regconfig` or `regdictionary`. A qualified name needs USAGE on its schema.
pub(crate) fn oid(context: &CatalogContext, kind: TextSearchKind, name: &str) -> Result<u32> {
    if let [.., schema, _] = split_name(name)?.as_slice()
        && let Some(schema) = context.database.schema_named(schema)
    {
        context.access().require(Securable::Schema(schema.id), Privileges::USAGE)?;
    }
    context.database.text_search_oid(kind, &context.settings.search_path(), name)
}

/// The output of `regconfig` or `regdictionary`: the name, qualified unless the search path finds it.
pub(crate) fn name(context: &CatalogContext, kind: TextSearchKind, oid: u32) -> Option<String> {
    let (schema, name) = context.database.text_search_name(kind, oid)?;
    Some(match is_visible(context, kind, oid, name) {
        true => quote_ident(name),
        false => format!("{}.{}", quote_ident(schema), quote_ident(name)),
    })
}

/// The name, the oid and the schema of each template that a database has.
pub fn templates(database: &Database) -> impl Iterator<Item = (&'static str, u32, u32)> + use<> {
    let unaccent = database.extensions.get("unaccent").map(|schema| ("unaccent", UNACCENT_TEMPLATE, *schema));
    TEMPLATES.iter().map(|(name, oid, ..)| (*name, *oid, PG_CATALOG_SCHEMA)).chain(unaccent)
}

fn template_oid(template: Template) -> u32 {
    match template {
        Template::Simple => SIMPLE_TEMPLATE_OID,
        Template::Snowball => SNOWBALL_TEMPLATE_OID,
        Template::Unaccent => UNACCENT_TEMPLATE,
    }
}

/// The rows of pg_ts_config that follow the fixed ones.
pub(crate) fn pg_ts_config(context: &CatalogContext, rows: &mut Rows<'_>) {
    for builtin in Configuration::builtins().iter().filter(|it| it.configuration.parser() != PARSER_OID) {
        rows.push([
            ("oid", builtin.oid.into()),
            ("cfgname", builtin.name.into()),
            ("cfgnamespace", PG_CATALOG_SCHEMA.into()),
            ("cfgowner", 10.into()),
            ("cfgparser", TECHNICAL_PARSER_OID.into()),
        ]);
    }
    for object in context.database.text_search.iter().filter(|it| it.kind() == TextSearchKind::Configuration)
    {
        rows.push([
            ("oid", object.oid.into()),
            ("cfgname", object.name.as_str().into()),
            ("cfgnamespace", object.schema.into()),
            ("cfgowner", object.owner.into()),
            ("cfgparser", PARSER_OID.into()),
        ]);
    }
}

/// pg_ts_config_map.
pub(crate) fn pg_ts_config_map(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    let objects = &context.database.text_search;
    let created = objects.iter().filter(|it| it.kind() == TextSearchKind::Configuration).map(|it| it.oid);
    for oid in Configuration::builtins().iter().map(|it| it.oid).chain(created) {
        for (token, dictionaries) in objects.mappings(oid)? {
            for (position, dictionary) in (1_i32..).zip(dictionaries) {
                rows.push([
                    ("mapcfg", oid.into()),
                    ("maptokentype", token.id().into()),
                    ("mapseqno", position.into()),
                    ("mapdict", dictionary.into()),
                ]);
            }
        }
    }
    Ok(())
}

/// pg_ts_dict.
pub(crate) fn pg_ts_dict(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut push = |[oid, schema, owner]: [u32; 3], name: &str, template, options: &[(String, String)]| {
        let option = |(name, value): &(String, String)| match value.parse::<i32>() {
            Ok(number) => format!("{} = {number}", quote_ident(name)),
            Err(_) => format!("{} = '{}'", quote_ident(name), value.replace('\'', "''")),
        };
        let options: Vec<String> = options.iter().map(option).collect();
        rows.push([
            ("oid", oid.into()),
            ("dictname", name.into()),
            ("dictnamespace", schema.into()),
            ("dictowner", owner.into()),
            ("dicttemplate", template_oid(template).into()),
            ("dictinitoption", (!options.is_empty()).then(|| options.join(", ")).into()),
        ]);
    };
    for builtin in Dictionary::builtins() {
        let dictionary = &builtin.dictionary;
        let oids = [builtin.oid, PG_CATALOG_SCHEMA, BOOTSTRAP_ROLE];
        push(oids, &dictionary.name, dictionary.template(), &builtin.options);
    }
    for object in context.database.text_search.iter() {
        if let TextSearchDefinition::Dictionary { template, options } = &object.definition {
            push([object.oid, object.schema, object.owner], &object.name, *template, options);
        }
    }
}

/// pg_ts_parser.
pub(crate) fn pg_ts_parser(_: &CatalogContext, rows: &mut Rows<'_>) {
    for (oid, name) in PARSERS {
        rows.push([
            ("oid", oid.into()),
            ("prsname", name.into()),
            ("prsnamespace", PG_CATALOG_SCHEMA.into()),
            ("prsstart", 3717.into()),
            ("prstoken", 3718.into()),
            ("prsend", 3719.into()),
            ("prsheadline", 3720.into()),
            ("prslextype", 3721.into()),
        ]);
    }
}

/// pg_ts_template. The functions of the template `unaccent` are not in pg_proc.
pub(crate) fn pg_ts_template(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (name, oid, schema) in templates(&context.database) {
        let [init, lexize] = TEMPLATES.iter().find(|it| it.1 == oid).map_or([0, 0], |it| it.2);
        rows.push([
            ("oid", oid.into()),
            ("tmplname", name.into()),
            ("tmplnamespace", schema.into()),
            ("tmplinit", init.into()),
            ("tmpllexize", lexize.into()),
        ]);
    }
}

/// The oids of all built-in text search objects.
pub(crate) fn builtin_oids() -> impl Iterator<Item = u32> {
    let configurations = Configuration::builtins().iter().map(|it| it.oid);
    let dictionaries = Dictionary::builtins().iter().map(|it| it.oid);
    configurations.chain(dictionaries).chain(TEMPLATES.iter().map(|it| it.1)).chain(PARSERS.map(|it| it.0))
}

/// The system catalog and the comment of a built-in text search object.
pub(crate) fn builtin_comment(oid: u32) -> Option<(u32, String)> {
    if let Some(builtin) = Configuration::builtin_by_oid(oid) {
        let comment = match builtin.name {
            "simple" => "simple configuration".to_owned(),
            name if let Some(like) = name.strip_suffix("_technical") => {
                format!("{like} configuration for technical text")
            }
            language => format!("configuration for {language} language"),
        };
        return Some((TextSearchKind::Configuration.class(), comment));
    }
    if let Some(builtin) = Dictionary::builtin_by_oid(oid) {
        let language = builtin.dictionary.name.strip_suffix("_stem");
        let comment =
            language.map_or_else(|| SIMPLE.to_owned(), |it| format!("snowball stemmer for {it} language"));
        return Some((TextSearchKind::Dictionary.class(), comment));
    }
    let template = TEMPLATES.iter().find(|it| it.1 == oid).map(|it| (PG_TS_TEMPLATE, it.3.to_owned()));
    template.or_else(|| (oid == PARSER_OID).then(|| (PG_TS_PARSER, "default word parser".to_owned())))
}

/// Generates the rows of `pg_depend` for text search objects. Dumps leave out those that belong to an extension.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = &context.database;
    let mut push = |(class, oid): (u32, u32), (on_class, on): (u32, u32), kind: &str| {
        rows.push([
            ("classid", class.into()),
            ("objid", oid.into()),
            ("refclassid", on_class.into()),
            ("refobjid", on.into()),
            ("deptype", kind.into()),
        ]);
    };
    if let Some(unaccent) = extension("unaccent").filter(|it| database.extensions.contains_key(it.name)) {
        push((PG_TS_TEMPLATE, UNACCENT_TEMPLATE), (PG_EXTENSION, unaccent.oid), "e");
    }
    for object in database.text_search.iter() {
        let itself = (object.kind().class(), object.oid);
        push(itself, (PG_NAMESPACE, object.schema), "n");
        if let Some(extension) = object.extension.as_deref().and_then(extension) {
            push(itself, (PG_EXTENSION, extension.oid), "e");
        }
        if let TextSearchDefinition::Dictionary { template: Template::Unaccent, .. } = object.definition {
            push(itself, (PG_TS_TEMPLATE, UNACCENT_TEMPLATE), "n");
        }
        for dictionary in std::collections::BTreeSet::from_iter(object.dictionaries()) {
            push(itself, (TextSearchKind::Dictionary.class(), dictionary), "n");
        }
    }
}
