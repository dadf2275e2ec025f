//! Gives the items of FROM the aliases under which their columns keep the names that a definition knows.

use super::{Form, Printer, ident};
use crate::bind::definitions::notes::{NotedRelation, Notes};
use datafusion::sql::sqlparser::ast::{TableAlias, TableAliasColumnDef};
use quiver_base::ColumnId;
use quiver_parser::folded;
use quiver_pg_catalog::dependencies::{Object, columns};

impl Printer<'_> {
    /// The list of aliases under which the current columns of a relation have the names that the definition knows.
    fn column_aliases(&mut self, relation: &NotedRelation) -> Option<Vec<String>> {
        let row = relation.row.filter(|_| self.keeps_column_names(relation) && !self.change.is_empty())?;
        let change = self.change;
        let known = |id: ColumnId| {
            let is_it =
                |old: ColumnId| change.successor(Object::Column(row, old)) == Some(Object::Column(row, id));
            relation.columns.iter().find(|(_, old)| old.is_some_and(is_it)).map(|(name, _)| name.clone())
        };
        let current = columns(change.now, row);
        current.iter().for_each(|(_, name)| self.taken.push_str(&format!(" {}", name.to_lowercase())));
        let (mut aliases, mut needed) = (Vec::new(), 0);
        for (id, name) in current {
            aliases.push(match known(id) {
                Some(known) => known,
                None if self.form == Form::Aliased => self.unused_name(name),
                None => name.to_owned(),
            });
            if aliases.last().is_some_and(|alias| alias != name) {
                needed = aliases.len();
            }
        }
        // WITH ORDINALITY adds a column after those of the row type.
        match relation.columns.last().filter(|(_, id)| id.is_none()) {
            Some((name, _)) => aliases.push(name.clone()),
            None => aliases.truncate(needed),
        }
        Some(aliases)
    }

    /// The same for a join. An added column follows the other columns of its relation.
    fn join_aliases(&mut self, join: &NotedRelation) -> Option<Vec<String>> {
        let (Notes { relations, .. }, change) = (self.notes, self.change);
        if !join.has_column_aliases || join.origins.is_empty() || change.is_empty() {
            return None;
        }
        let survives =
            |of: usize, at| relations[of].column(at).is_none_or(|it| change.successor(it).is_some());
        let mut aliases = Vec::new();
        for (position, (name, _)) in join.columns.iter().enumerate() {
            let origin = join.origin(position);
            aliases.extend(origin.is_none_or(|(of, at)| survives(of, at)).then(|| name.clone()));
            let mut later = (position + 1..join.columns.len()).filter_map(|it| join.origin(it));
            if let Some((of, _)) = origin
                && let Some(row) = relations[of].row
                && later.all(|(other, _)| other != of)
            {
                let kept = (0..relations[of].columns.len()).filter(|at| survives(of, *at)).count();
                let added = columns(change.now, row).into_iter().skip(kept);
                aliases.extend(added.map(|(_, name)| self.unused_name(name)));
            }
        }
        Some(aliases)
    }

    /// Gives an item of FROM the alias that it needs. Without one, it is known as `own_name`.
    pub(super) fn alias(&mut self, at: usize, own_name: Option<&str>, alias: &mut Option<TableAlias>) {
        let relation = &self.notes.relations[at];
        let Some(name) = self.relation_names[at].clone() else { return };
        // The column of a function has the name of its relation.
        let of_function = || {
            let is_renamed = relation.row.is_none() && relation.name.as_ref() != Some(&name);
            let names = relation.columns.iter().map(|(name, _)| name.clone());
            (is_renamed && !relation.has_column_aliases).then(|| names.collect::<Vec<_>>())
        };
        let columns =
            self.column_aliases(relation).or_else(|| self.join_aliases(relation)).or_else(of_function);
        let has_columns = columns.as_ref().is_some_and(|it| !it.is_empty());
        if alias.is_none() && !has_columns && own_name.or(relation.name.as_deref()) == Some(&name) {
            return;
        }
        let alias = alias.get_or_insert(TableAlias {
            explicit: true,
            name: ident(&name),
            columns: Vec::new(),
            at: None,
        });
        if folded(&alias.name) != name {
            alias.name = ident(&name);
        }
        if let Some(columns) = columns {
            alias.columns =
                columns.iter().map(|it| TableAliasColumnDef { name: ident(it), data_type: None }).collect();
        }
    }
}
