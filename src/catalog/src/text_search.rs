//! The text search configurations and dictionaries that statements have created, and how oids and names lead to these or to the
//! built-in ones.

use super::{Database, Schema, Table};
use crate::shared_serde::arc_map;
use imbl::OrdMap;
use quiver_base::{Error, Result, SqlState, TextSearchKind, split_name};
use quiver_text::{Configuration, Dictionary, Template, TokenType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};
use xxhash_rust::xxh3::Xxh3;

/// A configuration or a dictionary in a schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TextSearchObject {
    /// The object's oid in pg_ts_config or pg_ts_dict.
    pub oid: u32,
    /// The schema's oid.
    pub schema: u32,
    /// The object's name.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// The extension that has created the object, and with which it is dropped.
    pub extension: Option<String>,
    /// How it processes text.
    pub definition: TextSearchDefinition,
}

/// The oids of the dictionaries that a configuration consults for each type of token, in order. No list is empty.
pub type TokenMappings = BTreeMap<TokenType, Vec<u32>>;

/// How a text search object processes text.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TextSearchDefinition {
    /// A configuration. All of them use the default parser.
    Configuration(TokenMappings),
    /// A dictionary.
    Dictionary {
        /// TEMPLATE.
        template: Template,
        /// The other options, in the order in which they were set.
        options: Vec<(String, String)>,
    },
}

impl TextSearchObject {
    /// Whether it is a configuration or a dictionary.
    pub fn kind(&self) -> TextSearchKind {
        match self.definition {
            TextSearchDefinition::Configuration(_) => TextSearchKind::Configuration,
            TextSearchDefinition::Dictionary { .. } => TextSearchKind::Dictionary,
        }
    }

    /// The dictionaries that a configuration consults, possibly with repetitions.
    pub fn dictionaries(&self) -> impl Iterator<Item = u32> + use<'_> {
        let mappings = match &self.definition {
            TextSearchDefinition::Configuration(mappings) => Some(mappings),
            TextSearchDefinition::Dictionary { .. } => None,
        };
        mappings.into_iter().flat_map(BTreeMap::values).flatten().copied()
    }
}

/// Text search objects by oid. The built-in ones are not listed, but their oids are resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TextSearchObjects(#[serde(with = "arc_map")] pub(super) OrdMap<u32, Arc<TextSearchObject>>);

impl TextSearchObjects {
    /// Whether no object is listed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The listed objects in the order of their oids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TextSearchObject>> {
        self.0.values()
    }

    /// A listed object by its oid.
    pub fn get(&self, oid: u32) -> Option<&Arc<TextSearchObject>> {
        self.0.get(&oid)
    }

    /// A listed object by its name in a schema.
    pub fn named(&self, kind: TextSearchKind, schema: u32, name: &str) -> Option<&Arc<TextSearchObject>> {
        self.iter().find(|it| it.schema == schema && it.name == name && it.kind() == kind)
    }

    /// Whether no edit lies between the two. This takes constant time.
    pub fn ptr_eq(&self, other: &TextSearchObjects) -> bool {
        self.0.ptr_eq(&other.0)
    }

    /// The mappings of a configuration.
    pub fn mappings(&self, oid: u32) -> Result<TokenMappings> {
        if let Some(TextSearchDefinition::Configuration(mappings)) = self.get(oid).map(|it| &it.definition) {
            return Ok(mappings.clone());
        }
        let builtin = Configuration::builtin_by_oid(oid);
        let builtin = builtin.ok_or_else(|| lookup_failed(TextSearchKind::Configuration, oid))?;
        let mapping = |token: TokenType| {
            let dictionaries = builtin.configuration.mapping(token);
            let oids: Vec<u32> =
                dictionaries.filter_map(|it| Some(Dictionary::builtin(&it.name)?.oid)).collect();
            (!oids.is_empty()).then_some((token, oids))
        };
        Ok(TokenType::ALL.into_iter().filter_map(mapping).collect())
    }

    /// The configuration with an oid, ready to run. A listed one is assembled at each call.
    pub fn configuration(&self, oid: u32) -> Result<Arc<Configuration>> {
        static BUILTIN: LazyLock<BTreeMap<u32, Arc<Configuration>>> = LazyLock::new(|| {
            Configuration::builtins().iter().map(|it| (it.oid, Arc::new(it.configuration.clone()))).collect()
        });
        if let Some(builtin) = BUILTIN.get(&oid) {
            return Ok(builtin.clone());
        }
        let mut configuration = Configuration::default();
        for (token, oids) in self.mappings(oid)? {
            let dictionaries = oids.into_iter().map(|oid| self.dictionary(oid).map(Arc::unwrap_or_clone));
            configuration.set_mapping(token, &dictionaries.collect::<Result<Vec<_>>>()?);
        }
        Ok(Arc::new(configuration))
    }

    /// The dictionary with an oid, ready to run.
    pub fn dictionary(&self, oid: u32) -> Result<Arc<Dictionary>> {
        if let Some(object) = self.get(oid)
            && let TextSearchDefinition::Dictionary { template, options } = &object.definition
        {
            return Dictionary::new(&object.name, *template, options).map(Arc::new);
        }
        let builtin = Dictionary::builtin_by_oid(oid);
        builtin
            .map(|it| Arc::new(it.dictionary.clone()))
            .ok_or_else(|| lookup_failed(TextSearchKind::Dictionary, oid))
    }

    /// Only the object with this oid and its dictionaries. The result is empty for a built-in object.
    #[must_use]
    pub fn needed_by(&self, oid: u32) -> TextSearchObjects {
        self.needed_by_all([oid])
    }

    fn needed_by_all(&self, oids: impl IntoIterator<Item = u32>) -> TextSearchObjects {
        let objects = oids.into_iter().filter_map(|oid| self.get(oid));
        let needed = objects.flat_map(|object| object.dictionaries().chain([object.oid]));
        TextSearchObjects(needed.filter_map(|oid| Some((oid, self.get(oid)?.clone()))).collect())
    }

    /// A number that changes with any listed object. It is not stable across releases.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = Xxh3::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

fn builtin_oid(kind: TextSearchKind, name: &str) -> Option<u32> {
    match kind {
        TextSearchKind::Configuration => Configuration::builtin(name).map(|it| it.oid),
        TextSearchKind::Dictionary => Dictionary::builtin(name).map(|it| it.oid),
    }
}

fn builtin_name(kind: TextSearchKind, oid: u32) -> Option<&'static str> {
    match kind {
        TextSearchKind::Configuration => Configuration::builtin_by_oid(oid).map(|it| it.name),
        TextSearchKind::Dictionary => Dictionary::builtin_by_oid(oid).map(|it| it.dictionary.name.as_str()),
    }
}

/// PostgreSQL reports an oid without an object as an internal error.
fn lookup_failed(kind: TextSearchKind, oid: u32) -> Error {
    Error::new(SqlState::INTERNAL_ERROR, format!("cache lookup failed for {} {oid}", kind.noun()))
}

/// The text search objects that an index expression needs, with their schemas. An expression is compiled from its table alone,
/// which may not be committed yet, so it carries this copy. A statement that changes an object updates the copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextSearchCopy {
    pub(crate) objects: TextSearchObjects,
    pub(crate) schemas: Vec<Schema>,
}

impl TextSearchCopy {
    /// Whether the expression needs no object that a statement has created.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Whether every object of this copy still processes text in the same way in `now`, so that computed keys stay valid.
    pub fn is_current(&self, now: &TextSearchObjects) -> bool {
        self.objects.iter().all(|old| now.get(old.oid).is_some_and(|new| new.definition == old.definition))
    }

    /// Adds the objects of another copy.
    pub fn extend(&mut self, other: &TextSearchCopy) {
        self.objects.0.extend(other.objects.iter().map(|object| (object.oid, object.clone())));
        self.schemas.extend(other.schemas.iter().cloned());
    }
}

impl Database {
    /// The oid of the object with this name in a schema, or without one the first along the search path.
    pub fn find_text_search(
        &self,
        kind: TextSearchKind,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<u32> {
        let in_schema = |schema: &str| {
            let builtin = builtin_oid(kind, name).filter(|_| schema == "pg_catalog");
            builtin.or_else(|| Some(self.text_search.named(kind, self.schema_named(schema)?.id, name)?.oid))
        };
        match schema {
            Some(schema) => in_schema(schema),
            None => {
                in_schema("pg_catalog").or_else(|| search_path.iter().find_map(|schema| in_schema(schema)))
            }
        }
    }

    /// The oid that a text stands for as a `regconfig` or a `regdictionary`: a name that may be qualified, or digits.
    pub fn text_search_oid(&self, kind: TextSearchKind, search_path: &[String], text: &str) -> Result<u32> {
        if let Ok(oid) = text.trim().parse() {
            return Ok(oid);
        }
        let parts = split_name(text)?;
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [schema, name] => (Some(schema.as_str()), name),
            [database, schema, name] if *database == self.name => (Some(schema.as_str()), name),
            [_, _, _] => {
                let message = format!("cross-database references are not implemented: {}", parts.join("."));
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => {
                let message = format!("improper qualified name (too many dotted names): {}", parts.join("."));
                return Err(Error::new(SqlState::SYNTAX_ERROR, message));
            }
        };
        self.find_text_search(kind, search_path, schema, name).ok_or_else(|| kind.missing(&parts.join(".")))
    }

    /// The names of an object's schema and of the object itself.
    pub fn text_search_name(&self, kind: TextSearchKind, oid: u32) -> Option<(&str, &str)> {
        match self.text_search.get(oid).filter(|object| object.kind() == kind) {
            Some(object) => Some((&self.schemas.get(&object.schema)?.name, &object.name)),
            None => Some(("pg_catalog", builtin_name(kind, oid)?)),
        }
    }

    /// A copy of the objects with these oids, and of their dictionaries. Owners are left out, so that a new owner changes no
    /// table.
    pub fn text_search_copy(&self, oids: impl IntoIterator<Item = u32>) -> TextSearchCopy {
        let (mut objects, mut schemas) = (OrdMap::new(), BTreeMap::new());
        for object in self.text_search.needed_by_all(oids).iter() {
            objects.insert(
                object.oid,
                Arc::new(TextSearchObject { owner: 0, ..TextSearchObject::clone(object) }),
            );
            schemas.extend(
                self.schemas.get(&object.schema).map(|it| (it.id, Schema { owner: 0, ..Schema::clone(it) })),
            );
        }
        TextSearchCopy { objects: TextSearchObjects(objects), schemas: schemas.into_values().collect() }
    }

    /// This database with the text search objects of a copy in place of its own.
    #[must_use]
    pub fn with_text_search(&self, copy: &TextSearchCopy) -> Database {
        let mut database = self.clone();
        database.text_search = copy.objects.clone();
        copy.schemas.iter().for_each(|schema| database.replace_schema(schema));
        database
    }
}

impl Table {
    /// Whether an index of the table may depend on text search objects. It may also take its configuration from a column.
    pub fn may_use_text_search(&self) -> bool {
        let is_computed = |index: &super::Index| index.texts().any(|text| text.text_search.is_some());
        self.indexes.iter().any(|index| is_computed(index) || index.text_index().is_some())
    }
}
