//! Finds the configurations and dictionaries that the arguments of a call name by oid.

use crate::Args;
use arrow::array::Int64Array;
use quiver_base::{Error, Result};
use quiver_text::{Analyzer, Configuration, Dictionary, TokenType};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, LazyLock};

/// The text search objects of a database.
pub trait Objects: Send + Sync {
    /// A configuration, or XX000 if none has this oid.
    fn configuration(&self, oid: u32) -> Result<Arc<Configuration>>;
    /// A dictionary, or XX000 if none has this oid.
    fn dictionary(&self, oid: u32) -> Result<Arc<Dictionary>>;
    /// The oids of the dictionaries that a user-defined configuration consults for a type of token, in their order.
    fn mapping(&self, configuration: u32, token: TokenType) -> Vec<u32>;
}

/// The objects that every database has.
pub(super) struct Builtin;

impl Objects for Builtin {
    fn configuration(&self, oid: u32) -> Result<Arc<Configuration>> {
        static ALL: LazyLock<BTreeMap<u32, Arc<Configuration>>> = LazyLock::new(|| {
            Configuration::builtins().iter().map(|it| (it.oid, Arc::new(it.configuration.clone()))).collect()
        });
        ALL.get(&oid).cloned().ok_or_else(|| lookup_failed("configuration", oid.into()))
    }

    fn dictionary(&self, oid: u32) -> Result<Arc<Dictionary>> {
        let found = Dictionary::builtin_by_oid(oid).ok_or_else(|| lookup_failed("dictionary", oid.into()))?;
        Ok(Arc::new(found.dictionary.clone()))
    }

    fn mapping(&self, _configuration: u32, _token: TokenType) -> Vec<u32> {
        Vec::new()
    }
}

/// The oids of the dictionaries that any configuration consults for a type of token.
pub(super) fn mapping(objects: &dyn Objects, configuration: u32, token: TokenType) -> Vec<u32> {
    let Some(builtin) = Configuration::builtin_by_oid(configuration) else {
        return objects.mapping(configuration, token);
    };
    builtin
        .configuration
        .mapping(token)
        .filter_map(|it| Dictionary::builtin(&it.name))
        .map(|it| it.oid)
        .collect()
}

pub(super) fn lookup_failed(kind: &str, oid: i64) -> Error {
    Error::internal(format!("cache lookup failed for text search {kind} {oid}"))
}

/// The objects that the first argument of a call names.
pub(super) struct Named<T> {
    oids: Int64Array,
    is_constant: bool,
    found: BTreeMap<u32, Arc<T>>,
}

impl<T> Named<T> {
    pub(super) fn new(args: &Args<'_>, find: impl Fn(u32) -> Result<Arc<T>>) -> Result<Named<T>> {
        let (oids, mut found) = (args.int8(0)?, BTreeMap::new());
        for oid in oids.iter().flatten() {
            if let Entry::Vacant(entry) = found.entry(oid as u32) {
                entry.insert(find(oid as u32)?);
            }
        }
        Ok(Named { oids, is_constant: args.is_constant(0), found })
    }

    /// The oid in a row in which it is not NULL.
    pub(super) fn oid(&self, row: usize) -> u32 {
        self.oids.value(if self.is_constant { 0 } else { row }) as u32
    }

    pub(super) fn get(&self, row: usize) -> &T {
        &self.found[&self.oid(row)]
    }
}

/// An analyser for each configuration of a batch, so that its buffers serve many rows.
pub(super) struct Analyzers<'c> {
    configurations: &'c Named<Configuration>,
    made: BTreeMap<u32, Analyzer<'c>>,
}

impl<'c> Analyzers<'c> {
    pub(super) fn new(configurations: &'c Named<Configuration>) -> Analyzers<'c> {
        Analyzers { configurations, made: BTreeMap::new() }
    }

    pub(super) fn get(&mut self, row: usize) -> &mut Analyzer<'c> {
        let configurations = self.configurations;
        self.made.entry(configurations.oid(row)).or_insert_with(|| Analyzer::new(configurations.get(row)))
    }
}
