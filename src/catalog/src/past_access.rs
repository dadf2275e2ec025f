//! Applies the current access rules to a catalog of the past, so that a role cannot read through the past what it is denied
//! today.

use super::{Catalog, CatalogEdit, Database, Routine, Table, View};
use quiver_base::{DatabaseId, Error, Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Catalog {
    /// This catalog of the past with the rules of `now`. `latest` is `now` with the last versions of the objects that were
    /// dropped since.
    pub fn under_rules_of(&self, id: DatabaseId, latest: &Catalog, now: &Catalog) -> Catalog {
        let mut edits = Vec::new();
        if let [Some(old), Some(last), Some(new)] = [self, latest, now].map(|it| it.databases.get(&id)) {
            edits.extend(old.tables.values().filter_map(|table| with_current_policies(table, last)));
            edits.extend(old.views.values().filter_map(|view| without_old_rights(view, last)));
            edits.extend(current_guards(old, last, new));
        }
        Catalog {
            latest: latest.databases.get(&id).cloned(),
            roles: now.roles.clone(),
            role_names: now.role_names.clone(),
            ..self.with_edits(&edits)
        }
    }

    /// Raises 42501 if this is a catalog of the past, in which the policies of a table might grant more than they do today.
    pub fn check_policies_decidable(&self, table: &Table) -> Result<()> {
        if !self.undecidable.contains(&table.id) {
            return Ok(());
        }
        let message = format!("permission denied to read table \"{}\" as of that time", table.name);
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_detail("Its row-level security policies read a table that has changed since."))
    }
}

/// Neither a policy that was added since nor a change of the owner can be evaded.
fn with_current_policies(old: &Table, last: &Database) -> Option<CatalogEdit> {
    let new = last.tables.get(&old.id).filter(|it| it.row_security.enabled)?;
    if (old.owner, &old.row_security) == (new.owner, &new.row_security) {
        return None;
    }
    let mut table = Table { owner: new.owner, row_security: new.row_security.clone(), ..old.clone() };
    table.calls.extend(policy_calls(new));
    Some(CatalogEdit::PutTable(last.id, Arc::new(table)))
}

/// A view that has changed keeps its old query, but reads with the rights of the current role. The old query may show more than
/// the new one.
fn without_old_rights(old: &View, last: &Database) -> Option<CatalogEdit> {
    let new = last.views.get(&old.id).filter(|_| !last.tables.contains_key(&old.id))?;
    let gains_barrier =
        new.options.security_barrier == Some(true) && old.options.security_barrier != Some(true);
    if old.reads_as().is_none()
        || ((&old.sql, old.reads_as()) == (&new.sql, new.reads_as()) && !gains_barrier)
    {
        return None;
    }
    let mut view = old.clone();
    view.options.security_invoker = Some(true);
    Some(CatalogEdit::PutView(last.id, Arc::new(view)))
}

/// Gives their current definitions to the functions that can decide what a role sees: those of policies and views, those with
/// SECURITY DEFINER, and all that they may call.
fn current_guards(old: &Database, last: &Database, new: &Database) -> Vec<CatalogEdit> {
    let is_unchanged = |routine: &&Arc<Routine>| old.routines.get(routine.oid) == Some(*routine);
    if last.routines.iter().all(|routine| is_unchanged(&routine)) {
        return Vec::new();
    }
    let mut roots = BTreeSet::new();
    for database in [old, last] {
        roots.extend(database.tables.values().flat_map(|it| policy_calls(it)).map(|call| call.routine));
        roots.extend(database.views.values().flat_map(|it| &it.calls).map(|call| call.routine));
        roots.extend(database.routines.iter().filter(|it| it.is_definer).map(|it| it.oid));
    }
    let mut edits = Vec::new();
    for routine in last.with_callees(roots).into_iter().filter(|routine| !is_unchanged(routine)) {
        edits.push(CatalogEdit::PutRoutine(last.id, routine.clone()));
    }
    // A function that was dropped and created again must not be found under its old oid.
    let replaced = |edit: &CatalogEdit| {
        let CatalogEdit::PutRoutine(_, routine) = edit else { return None };
        new.routines.get(routine.oid)?;
        let mut namesakes = old.routines.named(&routine.name).filter(|it| new.routines.get(it.oid).is_none());
        let old =
            namesakes.find(|it| it.schema == routine.schema && it.input_types() == routine.input_types())?;
        Some(CatalogEdit::DropRoutine(last.id, old.oid))
    };
    let dropped: Vec<_> = edits.iter().filter_map(replaced).collect();
    edits.extend(dropped);
    edits
}

fn policy_calls(table: &Table) -> impl Iterator<Item = &super::RoutineCall> {
    table.calls.iter().filter(|call| table.row_security.policies.iter().any(|it| it.id == call.caller))
}

/// Whether a routine may use an object of this name. A body resolves its names when it runs, so any mention counts, and so does
/// EXECUTE.
fn may_use(body_in_lower_case: &str, name: &str) -> bool {
    let is_word_part = |c: char| c.is_alphanumeric() || c == '_';
    ["execute", &name.to_lowercase()].into_iter().any(|word| {
        body_in_lower_case.match_indices(word).any(|(at, _)| {
            !body_in_lower_case[..at].ends_with(is_word_part)
                && !body_in_lower_case[at + word.len()..].starts_with(is_word_part)
        })
    })
}

impl Database {
    /// Some routines, and all that they may call directly or indirectly.
    fn with_callees(&self, mut oids: BTreeSet<u32>) -> Vec<&Arc<Routine>> {
        let mut found: Vec<_> = oids.iter().filter_map(|oid| self.routines.get(*oid)).collect();
        let mut done = 0;
        while let Some(body) = found.get(done).map(|caller| caller.body.to_lowercase()) {
            found.extend(self.routines.iter().filter(|it| may_use(&body, &it.name) && oids.insert(it.oid)));
            done += 1;
        }
        found
    }

    /// The tables whose rows the policies for reading a table may consult, through subqueries, views and functions.
    pub fn consulted_by(&self, table: &Table) -> BTreeSet<TableId> {
        use super::PolicyCommand::{All, Select};
        let (mut relations, mut routines) = (Vec::new(), BTreeSet::new());
        for policy in table.row_security.policies.iter().filter(|it| matches!(it.command, All | Select)) {
            let reads = policy.using.iter().flat_map(|condition| &condition.reads);
            relations.extend(reads.filter(|(_, column)| column.0 == 0).map(|(relation, _)| *relation));
            routines.extend(table.calls.iter().filter(|it| it.caller == policy.id).map(|it| it.routine));
        }
        let mut found = BTreeSet::new();
        while !relations.is_empty() || !routines.is_empty() {
            for routine in self.with_callees(std::mem::take(&mut routines)) {
                let body = routine.body.to_lowercase();
                let tables = self.tables.values().map(|it| (it.id, &it.name));
                let all = tables.chain(self.views.values().map(|it| (it.id, &it.name)));
                relations.extend(all.filter(|(_, name)| may_use(&body, name)).map(|(id, _)| id));
            }
            for id in std::mem::take(&mut relations).into_iter().filter(|id| found.insert(*id)) {
                if let Some(view) = self.views.get(&id).filter(|_| !self.tables.contains_key(&id)) {
                    relations.extend(&view.reads);
                    routines.extend(view.calls.iter().map(|call| call.routine));
                }
            }
        }
        found
    }
}
