//! Checks the objects that a DDL statement names, before the statement runs. A name that matches nothing passes, and the statement
//! reports it. The matches over statements and clauses have no wildcard arm, so a new one does not compile until it is authorised.

use super::denied;
use super::names::{Names, Relation};
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Result, TextSearchKind};
use quiver_catalog::{
    Access, BOOTSTRAP_ROLE, ConstraintKind, Database, ObjectKind, Privileges, Protected, Securable,
};
use quiver_parser::ddl::{
    self, AlterRelation, ColumnAction, ColumnConstraint, ColumnDefinition, CommentTarget,
    ConstraintDefinition, CreateTable, Ddl, DropObjects, RelationKind, TableAction, TableConstraint,
    TableElement,
};
use quiver_parser::folded;

/// Why a role may run a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Authority {
    /// PostgreSQL's rules allow it.
    Ordinary,
    /// Only because the database has open access.
    OpenAccess,
}

pub(super) struct Check<'a> {
    pub(super) names: Names<'a>,
    access: &'a Access,
    authority: Authority,
    /// The schema and the name of the table that the statement creates.
    created: Option<(u32, String)>,
}

/// Raises 42501 unless the role may run the statement on the objects that it names.
pub(super) fn statement(ctx: &StatementContext<'_>, access: &Access, statement: &Ddl) -> Result<Authority> {
    let mut check = Check::new(ctx, access);
    if !access.is_superuser() {
        check.statement(statement)?;
    }
    Ok(check.authority)
}

/// The kind of a relation in the terms of the parser.
fn kind_of(relation: &Relation) -> ddl::ObjectKind {
    match relation.object.kind {
        _ if relation.index.is_some() => ddl::ObjectKind::Index,
        ObjectKind::View => ddl::ObjectKind::View,
        ObjectKind::Sequence => ddl::ObjectKind::Sequence,
        _ => ddl::ObjectKind::Table,
    }
}

impl<'a> Check<'a> {
    pub(super) fn new(ctx: &StatementContext<'_>, access: &'a Access) -> Check<'a> {
        Check { names: Names::new(ctx, access), access, authority: Authority::Ordinary, created: None }
    }

    fn statement(&mut self, statement: &Ddl) -> Result<()> {
        use ddl::ObjectKind as Kind;
        match statement {
            Ddl::CreateTable(create) => self.create_table(create),
            // The source may exist only in the past, so the statement checks it.
            Ddl::CloneTable(clone) => self.create(&clone.name),
            Ddl::CreateIndex(create) => {
                let tables = self.own_relation(Kind::Table, &create.table)?;
                tables.iter().try_for_each(|table| self.create_beside(table))
            }
            Ddl::CreateView(create) => {
                self.create(&create.name)?;
                let (name, database) = (self.names.split(&create.name)?, self.access.database());
                let schema = self.names.creation_schema(&name).filter(|_| create.or_replace);
                let replaced = schema.and_then(|schema| database.view_named(schema, &name.name));
                let replaced = replaced.and_then(|view| database.protected(Securable::Relation(view.id)));
                replaced.iter().try_for_each(|view| self.own(view))
            }
            Ddl::CreateSchema(_) => self.access.require(Securable::Database, Privileges::CREATE),
            Ddl::CreateSequence(create) => self.create(&create.name),
            Ddl::CreateEnum { name, labels: _ }
            | Ddl::CreateComposite { name, attributes: _ }
            | Ddl::CreateTextSearch { name, kind: _, options: _ } => self.create(name),
            Ddl::CreateRange(create) => {
                [&create.name].into_iter().chain(&create.multirange).try_for_each(|name| self.create(name))
            }
            Ddl::CreateDomain(create) => {
                self.create(&create.name).and_then(|()| self.name_type(&create.base))
            }
            Ddl::CreateExtension(create) => self.create_extension(&folded(&create.name)),
            Ddl::AlterRelation(alter) => self.alter_relation(alter),
            Ddl::AlterSequence(alter) => self.own_relation(Kind::Sequence, &alter.name).map(drop),
            Ddl::AlterSchema(name, _) => self.own_schema(&folded(name)),
            Ddl::AlterType(name, ddl::TypeChange::Attributes(_)) => {
                let Some(ty) = self.names.composite(name)? else { return Ok(()) };
                self.own(&ty)?;
                let database = self.access.database();
                let typed = database
                    .tables
                    .values()
                    .filter(|it| it.of_type().map(Securable::Type) == Some(ty.securable));
                typed
                    .filter_map(|it| database.protected(Securable::Relation(it.id)))
                    .try_for_each(|it| self.own(&it))
            }
            Ddl::AlterType(name, _) | Ddl::AlterDomain(name, _) => self.own_named(Kind::Type, name),
            Ddl::AlterExtension(name, _) => self.own_extension(&folded(name)),
            Ddl::AlterTextSearch { kind, name, change: _ } => self.own_text_search(*kind, name),
            Ddl::Drop(objects) => self.drop_objects(objects),
            Ddl::Truncate(truncate) => truncate.tables.iter().try_for_each(|(name, _)| {
                let tables = self.relations(Kind::Table, name)?;
                let mut tables = tables.iter().filter(|it| kind_of(it) == Kind::Table);
                tables.try_for_each(|it| self.access.require(it.object.securable, Privileges::TRUNCATE))
            }),
            Ddl::Refresh { name, concurrently: _, with_data: _ } => self.own_named(Kind::Table, name),
            Ddl::Cluster { table, index: _ } => {
                table.iter().try_for_each(|it| self.own_named(Kind::Table, it))
            }
            Ddl::Comment(target, _) => self.comment(target),
            Ddl::CreatePolicy(policy) => self.own_named(Kind::Table, &policy.table),
            Ddl::AlterPolicy(policy) => self.own_named(Kind::Table, &policy.table),
            Ddl::Trigger(trigger) => match trigger.action {
                ddl::TriggerAction::Create(_) => self
                    .relations(Kind::Table, &trigger.table)?
                    .iter()
                    .try_for_each(|it| self.access.require(it.object.securable, Privileges::TRIGGER)),
                ddl::TriggerAction::Rename(_) | ddl::TriggerAction::Drop { .. } => {
                    self.own_part_of(&trigger.table)
                }
            },
            Ddl::DropPolicy(policy) => self.own_part_of(&policy.table),
            // These have rules of their own, which they apply as they run.
            Ddl::Routine(_)
            | Ddl::DropAbsent { .. }
            | Ddl::SchemaObject(_)
            | Ddl::Grant(_)
            | Ddl::DefaultPrivileges(_)
            | Ddl::ReassignOwned { .. }
            | Ddl::DropOwned { .. } => Ok(()),
        }
    }

    pub(super) fn own(&mut self, object: &Protected) -> Result<()> {
        if !self.access.may_alter(object) {
            let is_type = object.kind == ObjectKind::Type;
            return Err(if is_type {
                self.names.qualified(object.clone()).not_owned()
            } else {
                object.not_owned()
            });
        }
        if !self.access.has_privileges_of(object.owner) {
            self.authority = Authority::OpenAccess;
        }
        Ok(())
    }

    /// The relations that a statement about `kind` may mean by a name. If the first of that name is of another kind, the statement may
    /// look further along the search path, so all are returned.
    fn relations(&self, kind: ddl::ObjectKind, name: &ObjectName) -> Result<Vec<Relation>> {
        let mut found = self.names.relations(name)?;
        if found.first().is_some_and(|first| kind_of(first) == kind) {
            found.truncate(1);
        }
        Ok(found)
    }

    fn own_found(&mut self, relation: &Relation) -> Result<()> {
        self.own(&relation.object).map_err(|error| match &relation.index {
            Some(index) => denied(format!("must be owner of index {index}")),
            None => error,
        })
    }

    fn own_relation(&mut self, kind: ddl::ObjectKind, name: &ObjectName) -> Result<Vec<Relation>> {
        let found = self.relations(kind, name)?;
        found.iter().try_for_each(|relation| self.own_found(relation))?;
        Ok(found)
    }

    /// Requires ownership for a statement about a part of a relation. The error says "relation", as in PostgreSQL.
    fn own_part_of(&mut self, name: &ObjectName) -> Result<()> {
        self.relations(ddl::ObjectKind::Table, name)?.iter().try_for_each(|Relation { object, .. }| {
            self.own(object).map_err(|_| denied(format!("must be owner of relation {}", object.name)))
        })
    }

    pub(super) fn own_named(&mut self, kind: ddl::ObjectKind, name: &ObjectName) -> Result<()> {
        use ddl::ObjectKind as Kind;
        match kind {
            Kind::Table | Kind::View | Kind::Index | Kind::Sequence => {
                self.own_relation(kind, name).map(drop)
            }
            Kind::Type | Kind::Domain => self.names.types(name)?.iter().try_for_each(|ty| self.own(ty)),
            Kind::MaterializedView => self.own_named(Kind::Table, name),
            Kind::Schema => self.own_schema(&self.names.split(name)?.name),
            Kind::Extension => self.own_extension(&self.names.split(name)?.name),
            Kind::TextSearch(kind) => self.own_text_search(kind, name),
        }
    }

    /// These objects have no ACL, so with open access they are as open as the database.
    fn own_text_search(&mut self, kind: TextSearchKind, name: &ObjectName) -> Result<()> {
        let database = self.access.database();
        let Some(oid) = self.names.text_search(kind, name)? else { return Ok(()) };
        let owner = database.text_search.get(oid).map_or(BOOTSTRAP_ROLE, |object| object.owner);
        if self.access.has_privileges_of(owner) {
            return Ok(());
        }
        if !database.open_access || !self.manages_database() {
            return Err(denied(format!("must be owner of {} {}", kind.noun(), self.names.split(name)?.name)));
        }
        self.authority = Authority::OpenAccess;
        Ok(())
    }

    fn own_schema(&mut self, name: &str) -> Result<()> {
        self.names.schema(name).ok().iter().try_for_each(|schema| self.own(schema))
    }

    /// Whether the role counts as the owner of the current database.
    pub(super) fn manages_database(&self) -> bool {
        self.manages(self.access.database())
    }

    /// With open access, CREATE on the database stands in for the ownership of things that have no ACL of their own.
    fn manages(&self, database: &Database) -> bool {
        let may_create = |it: Protected| self.access.privileges(&it).contains(Privileges::CREATE);
        self.access.has_privileges_of(database.owner)
            || (database.open_access && database.protected(Securable::Database).is_some_and(may_create))
    }

    /// An extension has no stored owner, so the owner of the database counts as that.
    fn own_extension(&mut self, name: &str) -> Result<()> {
        if !self.access.database().extensions.contains_key(name) || self.manages_database() {
            return Ok(());
        }
        Err(denied(format!("must be owner of extension {name}")))
    }

    /// A trusted extension needs no superuser.
    fn create_extension(&self, name: &str) -> Result<()> {
        let database = self.access.database();
        let is_trusted =
            database.open_access || quiver_pg_catalog::extension(name).is_none_or(|it| it.is_trusted);
        if database.extensions.contains_key(name)
            || (is_trusted && self.access.has(Securable::Database, Privileges::CREATE))
        {
            return Ok(());
        }
        let hint = match is_trusted {
            true => "Must have CREATE privilege on current database to create this extension.",
            false => "Must be superuser to create this extension.",
        };
        Err(denied(format!("permission denied to create extension \"{name}\"")).with_hint(hint))
    }

    fn create(&self, name: &ObjectName) -> Result<()> {
        let schema = self.names.creation_schema(&self.names.split(name)?);
        schema.map_or(Ok(()), |it| self.access.require(Securable::Schema(it), Privileges::CREATE))
    }

    fn create_beside(&self, relation: &Relation) -> Result<()> {
        let schema = relation.object.schema;
        schema.map_or(Ok(()), |it| self.access.require(Securable::Schema(it), Privileges::CREATE))
    }

    fn name_type(&self, ty: &DataType) -> Result<()> {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.name_type(item),
            DataType::Custom(name, _) => self.names.usable(name).map(drop),
            _ => Ok(()),
        }
    }

    fn use_composite(&self, name: &ObjectName) -> Result<()> {
        self.names
            .composite(name)?
            .iter()
            .try_for_each(|it| self.access.require(it.securable, Privileges::USAGE))
    }

    fn create_table(&mut self, create: &CreateTable) -> Result<()> {
        self.create(&create.name)?;
        let name = self.names.split(&create.name)?;
        self.created = self.names.creation_schema(&name).map(|schema| (schema, name.name));
        if let Some(of) = &create.partition_of {
            self.own_named(ddl::ObjectKind::Table, &of.parent)?;
            self.column_constraints(of.columns.iter().flat_map(|(_, constraints)| constraints))?;
        }
        if let Some(of) = &create.of_type {
            self.use_composite(&of.name)?;
            self.column_constraints(of.columns.iter().flat_map(|(_, constraints)| constraints))?;
        }
        create.elements.iter().try_for_each(|element| match element {
            TableElement::Column(column) => self.column(column),
            TableElement::Constraint(constraint) => self.constraint(constraint),
            TableElement::Like(like) => {
                self.use_composite(&like.source)?;
                let sources = self.relations(ddl::ObjectKind::Table, &like.source)?;
                sources.iter().try_for_each(|it| self.access.require(it.object.securable, Privileges::SELECT))
            }
        })
    }

    fn column(&self, column: &ColumnDefinition) -> Result<()> {
        self.name_type(&column.data_type)?;
        self.column_constraints(column.constraints.iter())
    }

    fn column_constraints<'c>(&self, mut all: impl Iterator<Item = &'c ColumnConstraint>) -> Result<()> {
        all.try_for_each(|constraint| match constraint {
            ColumnConstraint::Table(constraint) => self.constraint(constraint),
            ColumnConstraint::Null
            | ColumnConstraint::NotNull
            | ColumnConstraint::Collate(_)
            | ColumnConstraint::Default(_)
            | ColumnConstraint::Generated(_)
            | ColumnConstraint::Identity { .. } => Ok(()),
        })
    }

    fn constraint(&self, constraint: &TableConstraint) -> Result<()> {
        match &constraint.definition {
            ConstraintDefinition::ForeignKey(key) => {
                let mut tables = self.relations(ddl::ObjectKind::Table, &key.table)?;
                if self.is_created(&key.table)? {
                    tables.clear();
                }
                tables.iter().try_for_each(|table| self.reference(&table.object, &key.referenced))
            }
            ConstraintDefinition::Check(_)
            | ConstraintDefinition::Exclusion(_)
            | ConstraintDefinition::Key(_)
            | ConstraintDefinition::KeyOfIndex { .. } => Ok(()),
        }
    }

    /// Whether a name means the table that the statement creates, which hides the tables of later schemas in the search path.
    fn is_created(&self, name: &ObjectName) -> Result<bool> {
        let Some((own, created)) = &self.created else { return Ok(false) };
        let (name, database) = (self.names.split(name)?, self.access.database());
        let is_free = |schema: &u32| database.table_named(*schema, &name.name).is_none();
        Ok(name.name == *created
            && self.names.schemas(&name).into_iter().take_while(is_free).any(|it| it == *own))
    }

    /// A foreign key needs REFERENCES on the named columns, or on those of the primary key.
    fn reference(&self, relation: &Protected, named: &[Ident]) -> Result<()> {
        let Securable::Relation(id) = relation.securable else { return Ok(()) };
        let Some(table) = self.access.database().tables.get(&id) else { return Ok(()) };
        let primary = table.constraints.iter().find_map(|constraint| match constraint.kind {
            ConstraintKind::PrimaryKey { index } => table.indexes.iter().find(|it| it.id == index),
            _ => None,
        });
        let named: Vec<String> = named.iter().map(folded).collect();
        let columns: Vec<ColumnId> = match primary.filter(|_| named.is_empty()) {
            Some(index) => index.columns.iter().map(|key| key.column).collect(),
            None => table
                .columns
                .iter()
                .filter(|it| !it.dropped && named.contains(&it.name))
                .map(|it| it.id)
                .collect(),
        };
        self.access.require_on_columns(id, &columns, Privileges::REFERENCES)
    }

    fn alter_relation(&mut self, alter: &AlterRelation) -> Result<()> {
        let kind = match alter.kind {
            RelationKind::Table | RelationKind::MaterializedView => ddl::ObjectKind::Table,
            RelationKind::View => ddl::ObjectKind::View,
            RelationKind::Index => ddl::ObjectKind::Index,
        };
        let found = self.own_relation(kind, &alter.name)?;
        alter.actions.iter().try_for_each(|action| match action {
            TableAction::AddColumn { definition, if_not_exists: _ } => self.column(definition),
            TableAction::AddConstraint(constraint) => self.constraint(constraint),
            TableAction::AlterColumn(_, ColumnAction::SetType { data_type, collation: _, using: _ }) => {
                self.name_type(data_type)
            }
            TableAction::Rename(_) => found.iter().try_for_each(|relation| self.create_beside(relation)),
            TableAction::AttachPartition { partition, bound: _ } => {
                self.own_named(ddl::ObjectKind::Table, partition)
            }
            TableAction::Of(ty) => ty.iter().try_for_each(|name| self.use_composite(name)),
            TableAction::AttachIndex(index) => self.own_named(ddl::ObjectKind::Index, index),
            TableAction::DetachPartition { partition, mode: _ } => self.names.usable(partition).map(drop),
            TableAction::DropColumn { .. }
            | TableAction::AlterColumn(..)
            | TableAction::RenameColumn { .. }
            | TableAction::DropConstraint { .. }
            | TableAction::AlterConstraint { .. }
            | TableAction::ValidateConstraint(_)
            | TableAction::RenameConstraint { .. }
            | TableAction::SetSchema(_)
            | TableAction::Owner(_)
            | TableAction::ReplicaIdentity(_)
            | TableAction::Storage(_)
            | TableAction::RowSecurity(_)
            | TableAction::TriggerFiring(..)
            | TableAction::AlreadySo(_)
            | TableAction::SetLogged(_) => Ok(()),
        })
    }

    /// The owner of a schema may drop any object in it.
    fn drop_objects(&mut self, objects: &DropObjects) -> Result<()> {
        use ddl::ObjectKind as Kind;
        let access = self.access;
        let is_own_schema = |schema: u32| {
            let schema = access.database().protected(Securable::Schema(schema));
            schema.is_some_and(|schema| access.has_privileges_of(schema.owner))
        };
        let is_elsewhere = |object: &Protected| !object.schema.is_some_and(is_own_schema);
        objects.names.iter().try_for_each(|name| match objects.kind {
            Kind::Table | Kind::View | Kind::MaterializedView | Kind::Index | Kind::Sequence => {
                let kind = if objects.kind == Kind::MaterializedView { Kind::Table } else { objects.kind };
                let found = self.relations(kind, name)?;
                let mut found = found.iter().filter(|it| kind_of(it) == kind && is_elsewhere(&it.object));
                found.try_for_each(|relation| self.own_found(relation))
            }
            Kind::Type | Kind::Domain => {
                self.names.types(name)?.iter().filter(|ty| is_elsewhere(ty)).try_for_each(|ty| self.own(ty))
            }
            Kind::TextSearch(kind) => {
                let found = self
                    .names
                    .text_search(kind, name)?
                    .and_then(|oid| access.database().text_search.get(oid));
                if found.is_some_and(|it| is_own_schema(it.schema)) {
                    Ok(())
                } else {
                    self.own_text_search(kind, name)
                }
            }
            Kind::Schema | Kind::Extension => self.own_named(objects.kind, name),
        })
    }

    fn comment(&mut self, target: &CommentTarget) -> Result<()> {
        match target {
            CommentTarget::Object(kind, name) => self.own_named(*kind, name),
            // The relation may be that of a composite type.
            CommentTarget::Column { relation, column: _ } => {
                self.own_part_of(relation)?;
                self.own_named(ddl::ObjectKind::Type, relation)
            }
            CommentTarget::Constraint { name: _, table }
            | CommentTarget::Trigger { name: _, table }
            | CommentTarget::Policy { name: _, table } => self.own_part_of(table),
            // The look-up of a routine checks its owner.
            CommentTarget::Routine(..) => Ok(()),
            CommentTarget::DomainConstraint { name: _, domain } => {
                self.own_named(ddl::ObjectKind::Domain, domain)
            }
            CommentTarget::Database(name) => {
                let name = folded(name);
                let named = self.access.catalog().databases.values().find(|database| database.name == name);
                let is_allowed = named.is_none_or(|it| self.manages(it));
                if is_allowed { Ok(()) } else { Err(denied(format!("must be owner of database {name}"))) }
            }
            CommentTarget::Role(name) => {
                let (catalog, own) = (self.access.catalog(), self.access.role());
                let is_allowed = catalog.role(&folded(name)).is_none_or(|role| {
                    let creates_roles = catalog.roles.get(&own).is_some_and(|it| it.create_role);
                    !role.superuser && creates_roles && catalog.is_admin_of(own, role.id)
                });
                if is_allowed { Ok(()) } else { Err(denied("permission denied")) }
            }
        }
    }
}
