//! The functions of the contrib extensions as objects of the catalogs, with oids and privileges. The analyser resolves their
//! calls itself.

use super::{PG_EXTENSION, extension};
use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::rows::Rows;
use quiver_base::{Result, SqlType};
use quiver_catalog::{
    Access, Acl, AclItem, BOOTSTRAP_ROLE, CatalogEdit, Database, ObjectKind, ParameterMode, Privileges,
    Protected, Routine, RoutineParameter, RoutineVolatility, Securable,
};
use quiver_types::catalog::{Reach, can_coerce, fixed};
use quiver_types::oids::{EXTENSION_TYPES, extension_of, type_oid};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// A function of an extension.
pub(crate) struct Member {
    extension: &'static str,
    /// Its signature and traits, without a schema.
    pub(crate) routine: Routine,
    /// Whether Quiver has all its types. The support functions of an index method may take one that only PostgreSQL needs.
    has_known_types: bool,
    is_aggregate: bool,
    is_public: bool,
}

/// All functions in the order of their oids, which have no gaps. `scripts/dump-extension-functions` describes the file.
static ALL: LazyLock<Vec<Member>> = LazyLock::new(|| {
    let lines = include_str!("../../data/extension-functions.tsv").lines();
    lines.map(|line| Member::parse(line).expect("the file is generated")).collect()
});

static BY_NAME: LazyLock<HashMap<&str, Vec<&Member>>> = LazyLock::new(|| {
    let mut names: HashMap<&str, Vec<&Member>> = HashMap::new();
    ALL.iter().for_each(|it| names.entry(&it.routine.name).or_default().push(it));
    names
});

impl Member {
    fn parse(line: &'static str) -> Option<Member> {
        let [oid, extension, name, flags, result, parameters] = line.split('\t').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let ty = |written: &str| {
            let own = EXTENSION_TYPES.into_iter().find(|(_, name)| *name == written);
            own.map_or_else(|| written.parse().unwrap_or(0), |(oid, _)| oid)
        };
        let parameter = |written: &str| {
            let [mode, name, written, default] = written.splitn(4, ':').collect::<Vec<_>>()[..] else {
                return None;
            };
            Some(RoutineParameter {
                name: name.to_owned(),
                mode: if mode == "o" { ParameterMode::Out } else { ParameterMode::In },
                ty: ty(written),
                default: (!default.is_empty()).then(|| default.to_owned()),
            })
        };
        let [kind, volatility, parallel, others @ ..] = flags.as_bytes() else { return None };
        let routine = Routine {
            oid: oid.parse().ok()?,
            name: name.to_owned(),
            owner: BOOTSTRAP_ROLE,
            parameters: parameters.split_terminator(',').map(parameter).collect::<Option<_>>()?,
            result: ty(result),
            returns_set: others.contains(&b'R'),
            body: name.to_owned(),
            volatility: match volatility {
                b'i' => RoutineVolatility::Immutable,
                b's' => RoutineVolatility::Stable,
                _ => RoutineVolatility::Volatile,
            },
            is_strict: others.contains(&b'S'),
            parallel: (*parallel != b'u')
                .then(|| if *parallel == b's' { "safe" } else { "restricted" }.to_owned()),
            cost: Some(1.0),
            ..Routine::default()
        };
        let has_known_types = routine.types().all(|ty| ty != 0);
        Some(Member {
            extension,
            routine,
            has_known_types,
            is_aggregate: *kind == b'a',
            is_public: !others.contains(&b'P'),
        })
    }

    /// The function with this oid, whether or not its extension is installed.
    pub(crate) fn of(oid: u32) -> Option<&'static Member> {
        ALL.get(oid.checked_sub(ALL[0].routine.oid)? as usize)
    }

    fn named(name: &str) -> impl Iterator<Item = &'static Member> + Clone + use<> {
        BY_NAME.get(name).into_iter().flatten().copied()
    }

    /// How well some arguments fit: the number of those with the type of their parameter, and then the number of those that are
    /// converted to `text`, which is the preferred type. `None` if they do not fit.
    fn closeness(&self, arguments: &[u32]) -> Option<(usize, usize)> {
        let required = self.routine.inputs().filter(|it| it.default.is_none()).count();
        let pairs = || arguments.iter().copied().zip(self.routine.input_types());
        let fits = (required..=self.routine.inputs().count()).contains(&arguments.len())
            && pairs().all(|(from, to)| can_coerce(from, to, Reach::Implicit));
        let exact = pairs().filter(|(from, to)| from == to).count();
        fits.then(|| (exact, pairs().filter(|(_, to)| *to == type_oid(&SqlType::Text)).count()))
    }

    /// `citext` overloads functions of pg_catalog such as `replace`, which take every call whose types would have to be
    /// converted.
    fn is_chosen_over_built_in(&self, arguments: &[u32]) -> bool {
        let is_exact = |(from, to): (&u32, u32)| *from == to || *from == type_oid(&SqlType::Unknown);
        arguments.iter().any(|ty| extension_of(*ty) == Some(self.extension))
            && arguments.len() == self.routine.inputs().count()
            && arguments.iter().zip(self.routine.input_types()).all(is_exact)
    }

    /// Whether pg_catalog has a function with the same signature, as it has `gen_random_uuid()`.
    pub(crate) fn is_hidden(&self) -> bool {
        let types: Vec<String> = self.routine.inputs().map(|it| it.ty.to_string()).collect();
        let has_types = |row: &Vec<_>| {
            fixed().tables.get("pg_proc").and_then(|it| it.value(row, "proargtypes"))
                == Some(&types.join(" "))
        };
        rows_with("pg_proc", "proname", &self.routine.name).any(has_types)
    }

    /// The file that has its code in PostgreSQL.
    pub(crate) fn library(&self) -> String {
        format!("$libdir/{}", self.extension)
    }

    /// Its schema, if its extension is installed.
    fn schema(&self, database: &Database) -> Option<u32> {
        database.extensions.get(self.extension).copied()
    }

    /// The function as pg_proc lists it. Released versions let users define one with the same signature, which takes its place.
    pub(crate) fn listed(&self, database: &Database) -> Option<Arc<Routine>> {
        let schema = self.schema(database).filter(|_| self.has_known_types && !self.is_aggregate)?;
        let mut defined = database.routines.named(&self.routine.name);
        let is_replaced =
            defined.any(|it| it.schema == schema && it.input_types() == self.routine.input_types());
        (!is_replaced).then(|| Arc::new(Routine { schema, ..self.routine.clone() }))
    }

    /// The ACL that it begins with, unless that is the default of functions.
    pub(crate) fn initial_acl(&self) -> Option<Acl> {
        (!self.is_public)
            .then(|| Acl { items: vec![AclItem::new(BOOTSTRAP_ROLE, BOOTSTRAP_ROLE, Privileges::EXECUTE)] })
    }

    pub(crate) fn protected(&self, database: &Database) -> Option<Protected> {
        let securable = Securable::Function(self.routine.oid);
        Some(Protected {
            securable,
            kind: ObjectKind::Function,
            schema: Some(self.schema(database)?),
            name: self.routine.name.clone(),
            owner: BOOTSTRAP_ROLE,
            acl: database.acls.get(&securable).cloned().or_else(|| self.initial_acl().map(Arc::new)),
        })
    }
}

/// The functions of the installed extensions that pg_proc lists.
pub(crate) fn listed(database: &Database) -> impl Iterator<Item = (&'static Member, Arc<Routine>)> {
    ALL.iter().filter_map(|it| Some((it, it.listed(database)?)))
}

/// Those of [`listed`] that have a name.
pub(crate) fn listed_as<'a>(
    database: &'a Database,
    name: &str,
) -> impl Iterator<Item = Arc<Routine>> + use<'a> {
    Member::named(name).filter_map(|it| it.listed(database))
}

/// The functions of the extensions in a schema.
pub(crate) fn in_schema(database: &Database, schema: u32) -> impl Iterator<Item = Protected> {
    ALL.iter().filter_map(|it| it.protected(database)).filter(move |it| it.schema == Some(schema))
}

/// The functions that GRANT names, in the first of some schemas that has any. An argument is `None` if Quiver lacks its type, and
/// without a list of arguments any function of the name fits.
pub fn granted(
    database: &Database,
    schemas: &[u32],
    name: &str,
    arguments: Option<&[Option<u32>]>,
) -> Vec<Protected> {
    let fits = |it: &&Member| {
        let types = it.routine.inputs().map(|input| Some(input.ty).filter(|ty| *ty != 0));
        arguments.is_none_or(|arguments| types.eq(arguments.iter().copied()))
    };
    let mut found: Vec<_> =
        Member::named(name).filter(fits).filter_map(|it| it.protected(database)).collect();
    let first = schemas.iter().find(|schema| found.iter().any(|it| it.schema == Some(**schema)));
    found.retain(|it| it.schema == first.copied());
    found
}

/// Whether an installed extension has a function of this name.
pub fn is_installed(database: &Database, name: &str) -> bool {
    Member::named(name).any(|it| it.schema(database).is_some())
}

/// Raises 42501 unless the role may execute the function of an extension that a call with these arguments means, if it means one.
/// Where the types do not single out one function, the role needs EXECUTE on all that fit equally well.
pub fn require(access: &Access, name: &str, arguments: &[u32]) -> Result<()> {
    let overloads_built_in = rows_with("pg_proc", "proname", name).next().is_some();
    let candidates =
        Member::named(name).filter(|it| !overloads_built_in || it.is_chosen_over_built_in(arguments));
    let best = candidates.clone().map(|it| it.closeness(arguments)).max().flatten();
    let mut chosen = candidates
        .filter(|it| it.closeness(arguments) == best)
        .filter_map(|it| it.protected(access.database()));
    chosen
        .find(|it| !access.privileges(it).contains(Privileges::EXECUTE))
        .map_or(Ok(()), |it| Err(it.denied()))
}

/// The edits that drop an extension, together with the privileges on its functions.
pub fn dropped(database: &Database, extension: &str) -> Vec<CatalogEdit> {
    let own = ALL.iter().filter(|it| it.extension == extension).map(|it| Securable::Function(it.routine.oid));
    let acls =
        own.filter(|it| database.acls.contains_key(it)).map(|it| CatalogEdit::PutAcl(database.id, it, None));
    acls.chain([CatalogEdit::DropExtension(database.id, extension.to_owned())]).collect()
}

/// The functions are members of their extensions, so that dumps have only their privileges.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (member, routine) in listed(&context.database) {
        rows.push([
            ("classid", Routine::CLASS.into()),
            ("objid", routine.oid.into()),
            ("refclassid", PG_EXTENSION.into()),
            ("refobjid", extension(member.extension).map(|it| it.oid).into()),
            ("deptype", "e".into()),
        ]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oids_that_stored_privileges_refer_to_stay() {
        assert!(ALL.iter().all(|it| Member::of(it.routine.oid).is_some_and(|found| std::ptr::eq(found, it))));
        let names = [14_000, 14_036, 14_479].map(|oid| Member::of(oid).map(|it| it.routine.name.as_str()));
        assert_eq!(names, [Some("digest"), Some("uuid_nil"), Some("gbt_bool_same")]);
    }
}
