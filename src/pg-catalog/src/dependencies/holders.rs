//! The objects and the parts of objects that can depend on another object, and the SQL texts that they have.

use super::objects::type_of_routine;
use quiver_base::{ColumnId, IndexId, SqlType, TableId};
use quiver_catalog::{
    CatalogEdit, ConstraintKind, Database, Domain, EXPIRATION_OPTION, Resolution, Resolutions, Routine,
    SchemaObject, Table, View,
};
use std::sync::Arc;

/// The place of a definition, which decides what its names can refer to.
#[derive(Clone, Debug)]
pub enum Site {
    /// The query of a view, with the search path and the relations that the view has stored.
    View(Vec<String>, Vec<TableId>),
    /// An expression over a row of a table, and the type to which its value is assigned, if any.
    Row(Arc<Table>, Option<SqlType>),
    /// The condition of a policy, which may have subqueries.
    Policy(Arc<Table>),
    /// The condition of a trigger, over OLD and NEW.
    Trigger(Arc<Table>),
    /// The condition of a domain, over a VALUE of its base type.
    Domain(SqlType),
    /// A default, and the type to which its value is assigned, if that is known.
    Default(Option<SqlType>),
    /// The body of a routine after RETURN or BEGIN ATOMIC.
    Body(Arc<Routine>),
}

/// Something that is dropped with an object that it needs. Dependents are dropped in the order of the variants, so that a table
/// has no broken expression left when one of its columns goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)] // the variants are named after the objects
pub enum Dependent {
    View(TableId),
    /// A table, through its partition key.
    Table(TableId),
    /// The time to live of a table.
    Expiry(TableId),
    Policy(TableId, u32),
    Trigger(TableId, u32),
    Default(TableId, ColumnId),
    Check(TableId, u32),
    Index(TableId, IndexId),
    /// A column, through its type or its generation expression.
    Column(TableId, ColumnId),
    DomainCheck(u32, u32),
    /// A domain, through its base type or its default.
    Domain(u32),
    /// A range type or a multirange type.
    Range(u32),
    /// The attribute at a position of a composite type.
    Attribute(u32, usize),
    Routine(u32),
    TextSearch(u32),
    InSchema(u32),
}

/// An entry of the catalog that has SQL texts.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)] // the variants are named after the entries
pub enum Holder<'a> {
    Table(&'a Arc<Table>),
    View(&'a Arc<View>),
    Domain(&'a Arc<Domain>),
    Routine(&'a Arc<Routine>),
    Object(&'a Arc<SchemaObject>),
}

impl<'a> Holder<'a> {
    /// All such entries of a database.
    pub fn all(database: &'a Database) -> impl Iterator<Item = Holder<'a>> {
        (database.tables.values().map(Holder::Table))
            .chain(database.views.values().map(Holder::View))
            .chain(database.domains.values().map(Holder::Domain))
            .chain(database.routines.iter().map(Holder::Routine))
            .chain(database.objects.values().map(Holder::Object))
    }

    /// The entry that an edit stores.
    pub fn stored_by(edit: &'a CatalogEdit) -> Option<Holder<'a>> {
        match edit {
            CatalogEdit::PutTable(_, it) => Some(Holder::Table(it)),
            CatalogEdit::PutView(_, it) => Some(Holder::View(it)),
            CatalogEdit::PutDomain(_, it) => Some(Holder::Domain(it)),
            CatalogEdit::PutRoutine(_, it) => Some(Holder::Routine(it)),
            CatalogEdit::PutSchemaObject(_, it) => Some(Holder::Object(it)),
            _ => None,
        }
    }

    fn fields(self) -> (u32, u32, &'a Resolutions) {
        match self {
            Holder::Table(it) => (it.id.0, it.schema, &it.resolved),
            Holder::View(it) => (it.id.0, it.schema, &it.resolved),
            Holder::Domain(it) => (it.oid, it.schema, &it.resolved),
            Holder::Routine(it) => (it.oid, it.schema, &it.resolved),
            Holder::Object(it) => (it.oid, it.schema, &it.resolved),
        }
    }

    /// The entry's oid.
    pub fn oid(self) -> u32 {
        self.fields().0
    }

    /// The oid of the entry's schema.
    pub fn schema(self) -> u32 {
        self.fields().1
    }

    /// Whether the entry has its resolutions.
    pub fn is_resolved(self) -> bool {
        self.fields().2.0.get().is_some()
    }

    /// The resolution of each of [`Self::texts`]. If the entry has none yet, `resolve` finds them in `database`.
    pub fn resolutions(
        self,
        database: &Database,
        resolve: impl Fn(&Site, &str) -> Option<Resolution>,
    ) -> &'a [Option<Resolution>] {
        self.fields().2.0.get_or_init(|| {
            let texts = self.texts().into_iter().enumerate();
            texts.map(|(at, (dependent, sql))| resolve(&self.site(database, dependent, at), sql)).collect()
        })
    }

    /// The same entry in another version of the database.
    pub fn within(self, database: &Database) -> Option<Holder<'_>> {
        match self {
            Holder::Table(it) => database.tables.get(&it.id).map(Holder::Table),
            Holder::View(it) => database.views.get(&it.id).map(Holder::View),
            Holder::Domain(it) => database.domains.get(&it.oid).map(Holder::Domain),
            Holder::Routine(it) => database.routines.get(it.oid).map(Holder::Routine),
            Holder::Object(it) => database.objects.get(&it.oid).map(Holder::Object),
        }
    }

    /// Its texts, each with the dependent that has it. The `…_texts` functions below list them in the same order.
    pub fn texts(self) -> Vec<(Dependent, &'a String)> {
        let mut texts = Vec::new();
        let (id, triggers) = match self {
            Holder::Domain(domain) => {
                texts.extend(domain.default.iter().map(|sql| (Dependent::Domain(domain.oid), sql)));
                texts.extend(
                    domain.checks.iter().map(|it| (Dependent::DomainCheck(domain.oid, it.id), &it.sql)),
                );
                return texts;
            }
            Holder::Object(object) => {
                let expressions = object.statistics().into_iter().flat_map(|it| &it.expressions);
                return expressions.map(|sql| (Dependent::InSchema(object.oid), sql)).collect();
            }
            Holder::Routine(routine) => {
                let defaults = routine.parameters.iter().flat_map(|it| &it.default);
                let body = routine.has_standard_body().then_some(&routine.body);
                return defaults.chain(body).map(|sql| (Dependent::Routine(routine.oid), sql)).collect();
            }
            Holder::View(view) => {
                texts.push((Dependent::View(view.id), &view.sql));
                texts.extend(view.defaults.iter().map(|(id, sql)| (Dependent::Default(view.id, *id), sql)));
                (view.id, &view.triggers)
            }
            Holder::Table(table) => {
                add_texts(table, &mut texts);
                (table.id, &table.triggers)
            }
        };
        texts.extend(
            triggers.iter().filter_map(|it| Some((Dependent::Trigger(id, it.oid), it.condition.as_ref()?))),
        );
        texts
    }

    /// The site of the text at a position of [`Self::texts`], which belongs to `dependent`.
    pub fn site(self, database: &Database, dependent: Dependent, at: usize) -> Site {
        let column_type = |table: &Table, id: ColumnId| Some(table.columns[usize::from(id.0) - 1].ty.clone());
        match (self, dependent) {
            (Holder::Table(table), Dependent::Default(_, id)) => Site::Default(column_type(table, id)),
            (Holder::Table(table), Dependent::Column(_, id)) => {
                Site::Row(table.clone(), column_type(table, id))
            }
            (Holder::Table(table), Dependent::Policy(..)) => Site::Policy(table.clone()),
            (Holder::Table(table), Dependent::Trigger(..)) => Site::Trigger(table.clone()),
            (Holder::Table(table), _) => Site::Row(table.clone(), None),
            (Holder::View(view), Dependent::Default(_, id)) => {
                Site::Default(column_type(&view.as_table(), id))
            }
            (Holder::View(view), Dependent::Trigger(..)) => Site::Trigger(Arc::new(view.as_table())),
            (Holder::View(view), _) => Site::View(view.search_path.clone(), view.reads.clone()),
            (Holder::Domain(domain), Dependent::DomainCheck(..)) => Site::Domain(domain.base.clone()),
            (Holder::Domain(_), _) => Site::Default(None),
            (Holder::Object(object), _) => {
                let table = object.statistics().and_then(|it| database.tables.get(&it.table));
                table.map_or(Site::Default(None), |table| Site::Row(table.clone(), None))
            }
            (Holder::Routine(routine), _) => {
                match routine.parameters.iter().filter(|it| it.default.is_some()).nth(at) {
                    Some(parameter) => Site::Default(type_of_routine(database, parameter.ty)),
                    None => Site::Body(routine.clone()),
                }
            }
        }
    }
}

fn add_texts<'a>(table: &'a Table, texts: &mut Vec<(Dependent, &'a String)>) {
    let id = table.id;
    for column in &table.columns {
        texts.extend(column.default.iter().map(|it| (Dependent::Default(id, column.id), &it.sql)));
        texts.extend(column.generated.iter().map(|sql| (Dependent::Column(id, column.id), sql)));
    }
    for constraint in &table.constraints {
        if let ConstraintKind::Check { sql, .. } = &constraint.kind {
            texts.push((Dependent::Check(id, constraint.id), sql));
        }
    }
    for index in &table.indexes {
        texts.extend(index.texts().map(|it| (Dependent::Index(id, index.id), &it.sql)));
    }
    let keys = table.partition_keys().iter().flat_map(|key| &key.expression);
    texts.extend(keys.map(|it| (Dependent::Table(id), &it.sql)));
    let expiry = table.options.iter().filter(|(name, _)| name == EXPIRATION_OPTION);
    texts.extend(expiry.map(|(_, sql)| (Dependent::Expiry(id), sql)));
    for policy in &table.row_security.policies {
        texts.extend(policy.conditions().map(|it| (Dependent::Policy(id, policy.id), &it.sql)));
    }
}

/// The texts of a table, in the order of [`Holder::texts`].
pub fn table_texts(table: &mut Table) -> Vec<&mut String> {
    let mut texts = Vec::new();
    for column in &mut table.columns {
        texts.extend(column.default.iter_mut().map(|it| &mut it.sql).chain(&mut column.generated));
    }
    for constraint in &mut table.constraints {
        if let ConstraintKind::Check { sql, .. } = &mut constraint.kind {
            texts.push(sql);
        }
    }
    for index in &mut table.indexes {
        let keys = index.columns.iter_mut().flat_map(|key| &mut key.expression);
        texts.extend(keys.chain(&mut index.predicate).map(|it| &mut it.sql));
    }
    let keys = table.partitioning.iter_mut().flat_map(|it| &mut it.keys).flat_map(|key| &mut key.expression);
    texts.extend(keys.map(|it| &mut it.sql));
    texts.extend(table.options.iter_mut().filter(|(name, _)| name == EXPIRATION_OPTION).map(|(_, sql)| sql));
    for policy in &mut table.row_security.policies {
        texts.extend(policy.using.iter_mut().chain(&mut policy.check).map(|it| &mut it.sql));
    }
    texts.extend(table.triggers.iter_mut().flat_map(|it| &mut Arc::make_mut(it).condition));
    texts
}

/// The texts of a view, in the order of [`Holder::texts`].
pub fn view_texts(view: &mut View) -> Vec<&mut String> {
    let conditions = view.triggers.iter_mut().flat_map(|it| &mut Arc::make_mut(it).condition);
    std::iter::once(&mut view.sql)
        .chain(view.defaults.iter_mut().map(|(_, sql)| sql))
        .chain(conditions)
        .collect()
}

/// The texts of a domain, in the order of [`Holder::texts`].
pub fn domain_texts(domain: &mut Domain) -> Vec<&mut String> {
    domain.default.iter_mut().chain(domain.checks.iter_mut().map(|it| &mut it.sql)).collect()
}

/// The texts of a routine, in the order of [`Holder::texts`].
pub fn routine_texts(routine: &mut Routine) -> Vec<&mut String> {
    let body = routine.has_standard_body().then_some(&mut routine.body);
    routine.parameters.iter_mut().flat_map(|it| &mut it.default).chain(body).collect()
}

impl Dependent {
    /// The name of a part that is not an `Object`, if it exists.
    pub fn part_name(self, database: &Database) -> Option<&str> {
        let table = |id| database.tables.get(&id);
        Some(match self {
            Dependent::Policy(id, oid) => {
                &table(id)?.row_security.policies.iter().find(|it| it.id == oid)?.name
            }
            Dependent::Trigger(id, oid) => {
                let triggers =
                    table(id).map(|it| &it.triggers).or_else(|| Some(&database.views.get(&id)?.triggers))?;
                &triggers.iter().find(|it| it.oid == oid)?.name
            }
            Dependent::Check(id, oid) => &table(id)?.constraints.iter().find(|it| it.id == oid)?.name,
            Dependent::Index(id, index) => &table(id)?.constraint_of(index)?.name,
            Dependent::DomainCheck(domain, oid) => {
                &database.domains.get(&domain)?.checks.iter().find(|it| it.id == oid)?.name
            }
            Dependent::Attribute(oid, at) => &database.composites.get(&oid)?.row.fields.get(at)?.0,
            _ => return None,
        })
    }

    /// Whether a partition has this part from its parent, and therefore loses it with the parent.
    pub fn is_inherited(self, database: &Database) -> bool {
        let partition = |id| database.tables.get(&id).filter(|it| it.partition_of.is_some());
        match self {
            Dependent::Column(id, _) => partition(id).is_some(),
            Dependent::Check(id, oid) => partition(id).is_some_and(|it| it.parent_constraint(oid).is_some()),
            Dependent::Index(id, index) => partition(id).is_some_and(|it| it.parent_index(index).is_some()),
            _ => false,
        }
    }
}
