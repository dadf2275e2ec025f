//! The copy of user-defined functions that an index expression carries. An index is compiled from its table alone, which may not
//! be committed yet. A statement that changes one of the functions renews the copy and rebuilds the index.

use super::{Database, Routine, Schema, TextSearchCopy, UserType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The functions that an expression calls, directly or not, with all that they name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutineCopy {
    /// The functions.
    pub routines: Vec<Arc<Routine>>,
    schemas: Vec<Schema>,
    /// The text search objects that their bodies use.
    pub text_search: TextSearchCopy,
    /// The enum types that they take or return, and those that the expression names and no column of its table has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<Arc<UserType>>,
}

impl RoutineCopy {
    /// Whether a change of the database touches one of the functions, an overload of it, or anything that it names.
    pub fn may_differ(&self, before: &Database, now: &Database) -> bool {
        let mut schemas = self.schemas.iter().chain(&self.text_search.schemas);
        self.routines.iter().any(|it| !before.routines.named(&it.name).eq(now.routines.named(&it.name)))
            || schemas.any(|it| now.schemas.get(&it.id).is_none_or(|new| new.name != it.name))
            || self.types.iter().any(|it| before.types.get(&it.ty.oid) != now.types.get(&it.ty.oid))
            || (!self.text_search.is_empty() && !now.text_search.ptr_eq(&before.text_search))
    }

    /// Adds a function, without the properties that cannot change its results.
    pub fn add(&mut self, database: &Database, routine: &Routine, text_search: &TextSearchCopy) {
        if self.routines.iter().all(|it| it.oid != routine.oid) {
            self.routines.push(Arc::new(Routine { owner: 0, parallel: None, cost: None, ..routine.clone() }));
            let types: Vec<_> = routine.types().filter_map(|oid| database.enum_named_by(oid)).collect();
            let schemas = types.iter().map(|it| it.schema).chain([routine.schema]);
            let schemas = schemas.filter_map(|id| database.schemas.get(&id));
            self.schemas.extend(schemas.map(|it| Schema { owner: 0, ..Schema::clone(it) }));
            self.types.extend(types.into_iter().map(|it| Arc::new(UserType { owner: 0, ..it.clone() })));
        }
        self.text_search.extend(text_search);
    }

    /// Adds an enum type that the expression names.
    pub fn add_enum(&mut self, database: &Database, ty: &UserType) {
        if self.types.iter().all(|it| it.ty.oid != ty.ty.oid) {
            let schema = database.schemas.get(&ty.schema);
            self.schemas.extend(schema.map(|it| Schema { owner: 0, ..Schema::clone(it) }));
            self.types.push(Arc::new(UserType { owner: 0, ..ty.clone() }));
        }
    }
}

impl Database {
    /// This database with the functions and types of some copies in place of its own, and without domains, collations and
    /// operators, which are not copied.
    #[must_use]
    pub fn with_routines(&self, copies: &[&RoutineCopy]) -> Database {
        let mut database = self.clone();
        database.routines = copies.iter().flat_map(|it| it.routines.clone()).collect::<Vec<_>>().into();
        copies.iter().flat_map(|it| &it.schemas).for_each(|schema| database.replace_schema(schema));
        database.types = copies.iter().flat_map(|it| &it.types).map(|it| (it.ty.oid, it.clone())).collect();
        (database.domains, database.objects) = Default::default();
        database
    }

    /// The enum type that has this oid, or whose arrays have it.
    pub fn enum_named_by(&self, oid: u32) -> Option<&UserType> {
        self.types.get(&(oid & !1)).map(|it| &**it).filter(|it| it.range.is_none())
    }

    /// Whether an index expression calls a routine.
    pub fn is_indexed(&self, routine: u32) -> bool {
        let texts = self.tables.values().flat_map(|it| &it.indexes).flat_map(|it| it.texts());
        texts.filter_map(|it| it.routines.as_ref()).flat_map(|it| &it.routines).any(|it| it.oid == routine)
    }
}
