//! `has_table_privilege` and its relatives, and `pg_has_role`. An object that is given by an unknown name is an error, and one
//! that is given by an unknown oid makes the result NULL.

use super::acl_text::unrecognized;
use super::protected;
use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, int, missing, oid, text};
use crate::context::fixed_rows::rows_with;
use crate::context::names;
use crate::object_oid;
use datafusion::common::ScalarValue;
use quiver_base::{ColumnId, DatabaseId, Error, IndexId, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Access, ObjectKind, PUBLIC_ROLE, Privileges, Protected, Securable};
use quiver_types::catalog::fixed;
use quiver_types::oids::{enum_of, relation_of_row_type};

pub(crate) const INQUIRY_FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("has_table_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_table)),
    ("has_sequence_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_sequence)),
    ("has_any_column_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_any_column)),
    ("has_column_privilege", Returns::Bool, |context, args| answer(context, args, 2, of_column)),
    ("has_database_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_database)),
    ("has_schema_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_schema)),
    ("has_function_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_function)),
    ("has_type_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_type)),
    ("has_language_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_language)),
    ("has_tablespace_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_tablespace)),
    ("has_parameter_privilege", Returns::Bool, |context, args| answer(context, args, 1, of_parameter)),
    ("has_server_privilege", Returns::Bool, |context, args| {
        answer(context, args, 1, |it| it.absent("server"))
    }),
    ("has_foreign_data_wrapper_privilege", Returns::Bool, |context, args| {
        answer(context, args, 1, |it| it.absent("foreign-data wrapper"))
    }),
    ("pg_has_role", Returns::Bool, |context, args| answer(context, args, 1, of_role)),
];

/// One call.
struct Inquiry<'a> {
    context: &'a CatalogContext,
    /// The privileges of the role that the call is about.
    access: Access,
    /// The arguments that identify the object.
    object: Arguments<'a>,
    /// The privileges, separated by commas. The answer is true if the role has any of them.
    keywords: &'a str,
}

/// Evaluates a call whose object takes `width` arguments. A role may precede them.
fn answer(
    context: &CatalogContext,
    args: Arguments<'_>,
    width: usize,
    test: fn(&Inquiry<'_>) -> Result<Option<bool>>,
) -> Result<Value> {
    if args.iter().any(ScalarValue::is_null) {
        return Ok(Value::Null);
    }
    let (access, args) = match (args.len() > width + 1, text(args, 0)) {
        (false, _) => (context.access(), args),
        (true, Some("public")) => (context.access_of(PUBLIC_ROLE), &args[1..]),
        (true, _) => (context.access_of(role(context, args)?), &args[1..]),
    };
    let keywords = text(args, width).unwrap_or_default();
    Ok(test(&Inquiry { context, access, object: args, keywords })?.map_or(Value::Null, Value::Bool))
}

/// The role in the first of `args`.
fn role(context: &CatalogContext, args: Arguments<'_>) -> Result<u32> {
    match text(args, 0) {
        Some(name) => {
            context.catalog.role_id(name).ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", name))
        }
        None => Ok(oid(args, 0).unwrap_or(PUBLIC_ROLE)),
    }
}

/// Privileges, and privileges with their grant option.
#[derive(Clone, Copy, Default)]
struct Wanted {
    plain: Privileges,
    grantable: Privileges,
}

impl Wanted {
    fn is_held(self, access: &Access, object: &Protected) -> bool {
        access.privileges(object).intersects(self.plain)
            || (!self.grantable.is_empty() && access.grantable(object).intersects(self.grantable))
    }
}

impl Inquiry<'_> {
    fn wanted(&self, valid: Privileges) -> Result<Wanted> {
        let mut wanted = Wanted::default();
        for given in self.keywords.split(',').map(str::trim) {
            let upper = given.to_ascii_uppercase();
            let (keyword, set) = match upper.strip_suffix(" WITH GRANT OPTION") {
                Some(keyword) => (keyword, &mut wanted.grantable),
                None => (upper.as_str(), &mut wanted.plain),
            };
            // PostgreSQL still accepts the obsolete privilege RULE on tables, which no role has.
            if keyword != "RULE" || !valid.contains(Privileges::TRIGGER) {
                *set |= Privileges::named(keyword)
                    .filter(|it| valid.contains(*it))
                    .ok_or_else(|| unrecognized(given))?;
            }
        }
        Ok(wanted)
    }

    fn holds(&self, kind: ObjectKind, object: Option<Protected>) -> Result<Option<bool>> {
        let wanted = self.wanted(kind.all_privileges())?;
        Ok(object.map(|object| wanted.is_held(&self.access, &object)))
    }

    /// The object's oid. A name is read as a value of the type `ty`.
    fn oid(&self, ty: &SqlType) -> Result<u32> {
        match text(self.object, 0) {
            Some(name) => Ok(u32::try_from(object_oid(self.context, ty, name)?).unwrap_or(0)),
            None => Ok(oid(self.object, 0).unwrap_or(0)),
        }
    }

    fn find(&self, object: Securable) -> Option<Protected> {
        protected(&self.context.database, object)
    }

    fn relation(&self) -> Result<Option<Protected>> {
        let oid = self.oid(&SqlType::Regclass)?;
        let securable = Securable::Relation(TableId(oid));
        Ok(self.find(securable).or_else(|| {
            let (table, at) = self.context.database.index(IndexId(oid))?;
            let (name, schema) = (table.indexes[at].name.clone(), Some(table.schema));
            Some(Protected {
                securable,
                kind: ObjectKind::Table,
                name,
                schema,
                owner: table.owner,
                acl: None,
            })
        }))
    }

    /// The fixed row of the object in a catalog whose names are in `column`.
    fn fixed_row(
        &self,
        catalog: &str,
        column: &str,
        noun: &str,
    ) -> Result<Option<&'static Vec<Option<String>>>> {
        match text(self.object, 0) {
            Some(name) => {
                let found = rows_with(catalog, column, name).next();
                found.ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, noun, name)).map(Some)
            }
            None => Ok(rows_with(catalog, "oid", &oid(self.object, 0).unwrap_or(0).to_string()).next()),
        }
    }

    /// The answer for a kind of object that does not exist in Quiver.
    fn absent(&self, noun: &str) -> Result<Option<bool>> {
        match text(self.object, 0) {
            Some(name) => Err(missing(SqlState::UNDEFINED_OBJECT, noun, name)),
            None => self.wanted(Privileges::USAGE).map(|_| None),
        }
    }
}

fn of_table(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let relation = it.relation()?;
    let kind = ObjectKind::Table;
    // A superuser has a table's privileges on a sequence, too.
    it.holds(
        kind,
        relation.map(|found| if it.access.is_superuser() { Protected { kind, ..found } } else { found }),
    )
}

fn of_sequence(it: &Inquiry<'_>) -> Result<Option<bool>> {
    match it.relation()? {
        Some(other) if other.kind != ObjectKind::Sequence => {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", other.name)))
        }
        found => it.holds(ObjectKind::Sequence, found),
    }
}

fn of_any_column(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let (relation, wanted) = (it.relation()?, it.wanted(ObjectKind::Column.all_privileges())?);
    let Some(relation @ Protected { securable: Securable::Relation(id), .. }) = relation else {
        return Ok(None);
    };
    let columns = it.context.database.column_acls(id).filter_map(|(column, _)| it.find(column));
    Ok(Some(std::iter::once(relation).chain(columns).any(|object| wanted.is_held(&it.access, &object))))
}

fn of_column(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let (relation, wanted) = (it.relation()?, it.wanted(ObjectKind::Column.all_privileges())?);
    let Some(relation @ Protected { securable: Securable::Relation(id), .. }) = relation else {
        return Ok(None);
    };
    let database = &it.context.database;
    let is_system_column = match text(it.object, 1) {
        Some(name) => ["ctid", "xmin", "cmin", "xmax", "cmax", "tableoid"].contains(&name),
        None => int(it.object, 1).is_some_and(|number| (-6..0).contains(&number)),
    };
    if is_system_column && relation.kind != ObjectKind::View {
        return Ok(Some(wanted.is_held(&it.access, &relation)));
    }
    let system = || fixed().relations.get(&(relation.schema?, relation.name.clone()));
    let names: Vec<Option<&str>> = match (database.tables.get(&id), database.views.get(&id)) {
        (Some(table), _) => {
            table.columns.iter().map(|it| (!it.dropped).then_some(it.name.as_str())).collect()
        }
        (_, Some(view)) => view.columns.iter().map(|(name, _)| Some(name.as_str())).collect(),
        _ if relation.kind == ObjectKind::Sequence => ["last_value", "log_cnt", "is_called"].map(Some).into(),
        _ => system().into_iter().flatten().map(|column| Some(column.name.as_str())).collect(),
    };
    let number = match text(it.object, 1) {
        Some(name) => {
            names.iter().position(|known| *known == Some(name)).map(|at| at + 1).ok_or_else(|| {
                let message = format!("column \"{name}\" of relation \"{}\" does not exist", relation.name);
                Error::new(SqlState::UNDEFINED_COLUMN, message)
            })?
        }
        None => int(it.object, 1).and_then(|number| usize::try_from(number).ok()).unwrap_or(0),
    };
    let exists = number.checked_sub(1).is_some_and(|at| matches!(names.get(at), Some(Some(_))));
    let column =
        u16::try_from(number).ok().and_then(|number| it.find(Securable::Column(id, ColumnId(number))));
    Ok(exists.then(|| column.iter().chain([&relation]).any(|object| wanted.is_held(&it.access, object))))
}

fn of_database(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let databases = &it.context.catalog.databases;
    let (name, id) = (text(it.object, 0), oid(it.object, 0));
    let found = match name {
        Some(name) => databases.values().find(|database| database.name == name),
        None => id.and_then(|id| databases.get(&DatabaseId(id))),
    };
    let is_template = name.map_or_else(
        || id.is_some_and(crate::context::templates::is_template_oid),
        crate::context::templates::is_template,
    );
    let object = match (found, name) {
        (Some(database), _) => database.protected(Securable::Database),
        (None, _) if is_template => Some(crate::context::templates::template()),
        (None, Some(name)) => return Err(missing(SqlState::INVALID_CATALOG_NAME, "database", name)),
        (None, None) => None,
    };
    it.holds(ObjectKind::Database, object)
}

fn of_schema(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let id = match text(it.object, 0) {
        Some(name) => match it.context.database.schema_named(name) {
            Some(schema) => schema.id,
            None => return Err(missing(SqlState::INVALID_SCHEMA_NAME, "schema", name)),
        },
        None => oid(it.object, 0).unwrap_or(0),
    };
    it.holds(ObjectKind::Schema, it.find(Securable::Schema(id)))
}

fn of_function(it: &Inquiry<'_>) -> Result<Option<bool>> {
    it.holds(ObjectKind::Function, it.find(Securable::Function(it.oid(&SqlType::Regprocedure)?)))
}

/// An array type has the privileges of its element type, and a row type has the default ones.
fn of_type(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let oid = it.oid(&SqlType::Regtype)?;
    let element = || names::types().get(&oid)?.item;
    let of_enum = || it.find(Securable::Type(enum_of(oid)?.0));
    let of_rows = || {
        let relation = it.find(Securable::Relation(TableId(relation_of_row_type(oid)?.0)))?;
        Some(Protected { kind: ObjectKind::Type, acl: None, ..relation })
    };
    it.holds(
        ObjectKind::Type,
        it.find(Securable::Type(element().unwrap_or(oid))).or_else(of_enum).or_else(of_rows),
    )
}

/// Every role may use a language, as its default ACL allows.
fn of_language(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let (row, wanted) = (it.fixed_row("pg_language", "lanname", "language")?, it.wanted(Privileges::USAGE)?);
    Ok(row.map(|_| it.access.is_superuser() || !wanted.plain.is_empty()))
}

fn of_tablespace(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let row = it.fixed_row("pg_tablespace", "spcname", "tablespace")?;
    it.wanted(Privileges::CREATE).map(|_| row.map(|_| it.access.is_superuser()))
}

/// Privileges on parameters cannot be granted, so only superusers have them.
fn of_parameter(it: &Inquiry<'_>) -> Result<Option<bool>> {
    it.wanted(Privileges::SET | Privileges::ALTER_SYSTEM).map(|_| Some(it.access.is_superuser()))
}

fn of_role(it: &Inquiry<'_>) -> Result<Option<bool>> {
    let (access, role) = (&it.access, role(it.context, it.object)?);
    let mut holds = false;
    for given in it.keywords.split(',').map(str::trim) {
        let upper = given.to_ascii_uppercase();
        let with_option =
            upper.strip_suffix(" WITH ADMIN OPTION").or(upper.strip_suffix(" WITH GRANT OPTION"));
        holds |= match (with_option, upper.as_str()) {
            (Some("MEMBER" | "USAGE" | "SET"), _) => {
                access.is_superuser() || access.catalog().is_admin_of(access.role(), role)
            }
            (None, "MEMBER") => access.is_member_of(role),
            (None, "USAGE") => {
                access.has_privileges_of(role) && (role != PUBLIC_ROLE || access.is_superuser())
            }
            (None, "SET") => access.can_set_role(role),
            _ => return Err(unrecognized(given)),
        };
    }
    Ok(Some(holds))
}
