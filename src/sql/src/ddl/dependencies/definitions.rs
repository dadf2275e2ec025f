//! Follows a change of the catalog with the SQL texts that it concerns. Each is resolved in the database as it was, and must mean the same
//! in the database as it is.

use super::altered::Altered;
use super::descriptions::{Descriptions, Lost};
use crate::ddl::tables::create::put;
use quiver_analyzer::bind::{Binder, Resolved};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, TableId, check_interrupts};
use quiver_catalog::{
    CatalogEdit, Database, Domain, ObjectDefinition, Resolution, Routine, SchemaObject, Table, View,
};
use quiver_pg_catalog::dependencies::{Change, Object, Site, is_same_type};
use quiver_pg_catalog::dependencies::{
    Dependent, Holder, domain_texts, routine_texts, table_texts, view_texts,
};
use quiver_types::oids::relation_of_row_type;
use quiver_types::without_modifier;
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the edits that rewrite definitions, and adds to `lost` the dependents whose definitions have lost an object.
pub(super) fn follow(
    ctx: &StatementContext<'_>,
    before: &Arc<Database>,
    change: &Change<'_>,
    altered: &Altered,
    lost: &mut Vec<Lost>,
) -> Result<Vec<CatalogEdit>> {
    let follower = LazyCell::new(|| Follower {
        earlier: Binder::new(ctx, &[]).with_database(before.clone()),
        binder: Binder::new(ctx, &[]),
        descriptions: Descriptions { ctx, database: before },
        change,
        altered,
    });
    let (mut edits, mut gone) = (Vec::new(), lost.iter().map(|(it, _)| *it).collect::<BTreeSet<_>>());
    for holder in Holder::all(change.now) {
        let Some(old_holder) = holder.within(before) else { continue };
        let resolutions = old_holder.resolutions(before, |site, sql| follower.earlier.resolution(site, sql));
        check_interrupts()?;
        // A definition can name the columns of its own table, and qualify a parameter with the name of its own routine.
        let has_other_scope = altered.objects.contains(&Object::Routine(holder.oid()))
            || altered.tables.contains(&TableId(holder.oid()))
            || takes_altered_row(holder, altered);
        let is_concerned = |it: &Option<Resolution>| {
            has_other_scope || it.as_ref().is_none_or(|it| altered.concerns(it, before))
        };
        if !resolutions.iter().any(is_concerned) {
            continue;
        }
        let (mut texts, mut types, old_texts) = (Vec::new(), None, old_holder.texts());
        for (at, (dependent, sql)) in holder.texts().into_iter().enumerate() {
            // A text that the statement has written itself is right.
            let Some(old_at) = old_texts.iter().position(|old| *old == (dependent, sql)) else { continue };
            if gone.contains(&dependent) || !resolutions.get(old_at).is_none_or(is_concerned) {
                continue;
            }
            check_interrupts()?;
            let sites = [old_holder.site(before, dependent, old_at), holder.site(change.now, dependent, at)];
            match follower.text(dependent, sql, &sites)? {
                Followed::Unchanged => {}
                Followed::Lost(object) => {
                    gone.insert(dependent);
                    lost.extend((!dependent.is_inherited(change.now)).then_some((dependent, object)));
                }
                Followed::Kept { new, has_other_ids } => {
                    let Resolved { sql: new_sql, types: new_types, .. } = *new;
                    types = types.or(matches!(dependent, Dependent::View(_)).then_some(new_types));
                    let is_outdated = new_sql != *sql || has_other_ids && holder.is_resolved();
                    texts.extend(is_outdated.then_some((at, new_sql)));
                }
            }
        }
        edits.extend(edit(ctx, holder, texts, types));
    }
    Ok(edits)
}

/// Whether a routine has a parameter of the row type of a table that has changed.
fn takes_altered_row(holder: Holder<'_>, altered: &Altered) -> bool {
    let is_altered =
        |ty: u32| relation_of_row_type(ty).is_some_and(|(id, _)| altered.tables.contains(&TableId(id)));
    matches!(holder, Holder::Routine(routine) if routine.inputs().any(|it| is_altered(it.ty)))
}

/// The edit that stores new texts, and the types that the columns of a view now have.
fn edit(
    ctx: &StatementContext<'_>,
    holder: Holder<'_>,
    texts: Vec<(usize, String)>,
    types: Option<Vec<SqlType>>,
) -> Option<CatalogEdit> {
    if texts.is_empty() && types.is_none() {
        return None;
    }
    let (database, has_texts) = (ctx.session.database_id, !texts.is_empty());
    let store = |mut places: Vec<&mut String>| texts.into_iter().for_each(|(at, sql)| *places[at] = sql);
    match holder {
        Holder::Table(old) => {
            let mut table = Table::clone(old);
            store(table_texts(&mut table));
            Some(put(ctx, table))
        }
        Holder::View(old) => {
            let mut view = View::clone(old);
            store(view_texts(&mut view));
            for (at, new) in types.into_iter().flatten().enumerate().take(view.columns.len()) {
                let ty = &mut view.columns[at].1;
                // A column of a relation's row type has that relation's columns.
                if quiver_catalog::row_within(ty).is_some() {
                    *ty = new;
                } else if without_modifier(ty) == without_modifier(&new) && !is_same_type(ty, &new) {
                    // The view below computes the column in another way now.
                    *ty = new;
                    view.computed.retain(|it| *it != at);
                    view.computed.push(at);
                }
            }
            (has_texts || view != **old).then(|| CatalogEdit::PutView(database, Arc::new(view)))
        }
        Holder::Domain(old) => {
            let mut domain = Domain::clone(old);
            store(domain_texts(&mut domain));
            Some(CatalogEdit::PutDomain(database, Arc::new(domain)))
        }
        Holder::Object(old) => {
            let mut object = SchemaObject::clone(old);
            if let ObjectDefinition::Statistics(it) = &mut object.definition {
                store(it.expressions.iter_mut().collect());
            }
            Some(CatalogEdit::PutSchemaObject(database, Arc::new(object)))
        }
        Holder::Routine(old) => {
            let mut routine = Routine::clone(old);
            store(routine_texts(&mut routine));
            Some(CatalogEdit::PutRoutine(database, Arc::new(routine)))
        }
    }
}

enum Followed {
    Unchanged,
    Kept {
        new: Box<Resolved>,
        /// The id of an attribute is its position, which changes when an earlier one is dropped.
        has_other_ids: bool,
    },
    /// The object that the text needs, as messages name it.
    Lost(String),
}

struct Follower<'a, 'c> {
    earlier: Binder,
    binder: Binder,
    descriptions: Descriptions<'a, 'c>,
    change: &'a Change<'a>,
    altered: &'a Altered,
}

impl Follower<'_, '_> {
    fn text(&self, dependent: Dependent, sql: &str, [old_site, site]: &[Site; 2]) -> Result<Followed> {
        // An earlier release may have left a definition without its objects. It stays as it is, and must not block the statement.
        let Ok(old) = self.earlier.resolve(old_site, sql) else {
            return check_interrupts().map(|()| Followed::Unchanged);
        };
        let needs = old.needs();
        if let Some(gone) = needs.iter().find(|it| self.change.successor(**it).is_none()) {
            return Ok(Followed::Lost(super::references::cause(&self.descriptions, *gone, self.change.now)));
        }
        let retyped = needs.iter().copied().find(|it| self.change.is_retyped(*it));
        match (retyped, dependent) {
            (Some(column), Dependent::Policy(..)) => {
                return Err(self.retyped(column, dependent, "in a policy definition"));
            }
            (Some(column), Dependent::Trigger(..)) => {
                return Err(self.retyped(column, dependent, "in a trigger definition"));
            }
            (Some(column), Dependent::Routine(_)) if matches!(site, Site::Body(_)) => {
                return Err(self.retyped(column, dependent, "by a function or procedure"));
            }
            // ALTER TABLE has checked the table's own expressions with the new type.
            (
                Some(Object::Column(of, _)),
                Dependent::Check(id, _) | Dependent::Index(id, _) | Dependent::Expiry(id),
            ) if of == id => {
                return Ok(Followed::Unchanged);
            }
            _ => {}
        }
        if let Some(new) = self.binder.follow(site, &old, (&self.earlier, old_site), self.change) {
            return Ok(Followed::Kept { has_other_ids: new.needs() != needs, new: Box::new(new) });
        }
        check_interrupts()?;
        match (retyped, &self.altered.extension) {
            (Some(column), _) => Err(self.retyped(column, dependent, "by a view or rule")),
            // The types and functions of an extension are not objects of the graph.
            (None, Some(extension)) => Ok(Followed::Lost(extension.clone())),
            (None, None) => {
                let name = self.descriptions.dependent(dependent);
                Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("cannot make this change because {name} would change its meaning"),
                )
                .with_hint(format!("Drop {name} first, and create it again afterwards.")))
            }
        }
    }

    fn retyped(&self, column: Object, dependent: Dependent, place: &str) -> Error {
        let (_, name) = column.name(self.change.before).unwrap_or_default();
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot alter type of a column used {place}"))
            .with_detail(format!("{} depends on column \"{name}\"", self.descriptions.dependent(dependent)))
    }
}
