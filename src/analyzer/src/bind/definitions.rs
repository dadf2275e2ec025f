//! Resolves the definitions that the catalog stores as SQL text: the queries of views, and the expressions of tables, policies,
//! triggers, domains and parameters, and the bodies of routines in the form of the SQL standard. A definition is analysed once to
//! learn which objects its names stand for, and is then printed from these objects. Each printed text is analysed again, and is
//! accepted only if it resolves to the same objects.
//!
//! | file | job |
//! |---|---|
//! | `notes.rs` | Records relations, columns and calls during the analysis |
//! | `mentions.rs` | Finds the names that need no scope: types, and objects in string constants |
//! | `bodies.rs` | Resolves the statements of a routine's body |
//! | `constants.rs` | Keeps the meaning of string constants |
//! | `expansions.rs` | Spells out the fields of rows |
//! | `printer.rs` | Writes a resolved definition with the current names of its objects |

mod bodies;
mod constants;
mod expansions;
mod mentions;
pub(super) mod notes;
mod printer;

use super::analyzer::{Analyzer, Untyped};
use super::clause::Clause;
use super::context::Binder;
use super::names::scope::{Relation, Source, Visible};
use super::operators::records;
use super::statement::shown_type;
use arrow::datatypes::Fields;
use datafusion::sql::sqlparser::ast;
use notes::{Notes, Target, Use};
use parking_lot::Mutex;
use printer::Form;
use quiver_base::{Error, Result, SqlType, TableId};
use quiver_catalog::{Database, Resolution, Routine, Table, enum_within};
use quiver_exec::Engine;
use quiver_parser::{Extensions, Statement, parse_expression, text_of};
use quiver_pg_catalog::Resolver;
use quiver_pg_catalog::dependencies::{Change, Object, Site, is_same_type};
use quiver_pg_catalog::{CatalogContext, live_columns};
use quiver_types::oids::contains_names;
use quiver_types::without_modifier;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A definition whose names have been resolved.
#[derive(Debug)]
pub struct Resolved {
    /// The definition's text.
    pub sql: String,
    /// The types of a view's columns.
    pub types: Vec<SqlType>,
    /// The syntax tree, in which a view's query is a subquery.
    tree: ast::Expr,
    extensions: Arc<Extensions>,
    notes: Notes,
}

impl Resolved {
    /// The objects without which the definition has no meaning.
    pub fn needs(&self) -> BTreeSet<Object> {
        let used = self.notes.uses.iter().filter_map(|it| it.target.object());
        used.chain(self.notes.keys.iter().copied()).collect()
    }

    /// The tables and views in its FROM clauses.
    pub fn relations(&self, database: &Database) -> Vec<TableId> {
        let mut relations = Vec::new();
        for id in self.notes.relations.iter().filter(|it| it.place.is_some()).filter_map(|it| it.stored) {
            if !relations.contains(&id) && !database.sequences.contains_key(&id) {
                relations.push(id);
            }
        }
        relations
    }

    /// Whether `other`, which was resolved after a change, uses the same objects in the same places.
    fn is_equivalent(&self, other: &Resolved, change: &Change<'_>) -> bool {
        let is_same = |(old, new): (&Use, &Use)| {
            old.relation == new.relation
                && match (&old.target, &new.target) {
                    (Target::Object(object), new) => change.successor(*object) == new.object(),
                    (Target::Positions(old), Target::Positions(new)) => old
                        .iter()
                        .enumerate()
                        .all(|(at, it)| change.successor(*it).is_some_and(|it| new.get(at) == Some(&it))),
                    // The row does not need its columns, so they can be dropped.
                    (Target::Fields(old), Target::Fields(new)) => {
                        let mut old = old.iter();
                        new.iter().all(|name| old.any(|it| it == name))
                    }
                    _ => old.target == new.target,
                }
        };
        // A replaced view may compute a column in another way, with other modifiers that only say how its values are represented.
        let is_retyped = |it: &Use| it.target.object().is_some_and(|object| change.is_retyped(object));
        let is_alike = |old: &SqlType, new: &SqlType| {
            is_same_type(old, new)
                || without_modifier(old) == without_modifier(new)
                    && !change.is_empty()
                    && !self.notes.uses.iter().any(is_retyped)
        };
        self.notes.uses.len() == other.notes.uses.len()
            && self.notes.uses.iter().zip(&other.notes.uses).all(is_same)
            && self.types.len() <= other.types.len()
            && self.types.iter().zip(&other.types).all(|(old, new)| is_alike(old, new))
    }
}

impl Binder {
    /// Resolves a definition as a statement has written it, and returns it as the catalog stores it: with the schemas of its
    /// objects, with the columns that `*` stands for, and with constants that mean the same in every session.
    pub fn define(&self, site: &Site, sql: &str) -> Result<Resolved> {
        let binder = self.clone().for_definition();
        let written = binder.resolve_written(site, sql)?;
        let constants = constants::without_session(&binder, site, &written);
        let unchanged = Change { before: &self.database, now: &self.database, renames_attribute: false };
        let found = self.respelled(site, &written, &self.search_path, &unchanged, &constants);
        found.ok_or_else(|| Error::unsupported("storing a definition whose names cannot be made unambiguous"))
    }

    /// The body of a routine with constants that mean the same in every session, or `None` if it cannot be resolved.
    pub fn with_fixed_constants(&self, routine: Arc<Routine>) -> Option<String> {
        let (binder, site) = (self.clone().for_definition(), &Site::Body(routine.clone()));
        let written = binder.resolve_written(site, &routine.body).ok()?;
        // Only the printer can give an operator its schema.
        if !written.notes.operators.is_empty() {
            return self.define(site, &routine.body).ok().map(|it| it.sql);
        }
        // The tree has the schemas of the objects that its constants name.
        let mut tree = written.tree.clone();
        constants::replace(&mut tree, &constants::without_session(&binder, site, &written));
        Some(bodies::text(&tree))
    }

    /// Analyses an expression in the tree of its statement, so that an error has its position there.
    pub fn check_definition(&self, site: &Site, written: &ast::Expr) -> Result<()> {
        Analyzer::new(&self.clone().for_definition()).definition(site, written).map(drop)
    }

    /// Resolves a definition that the catalog stores.
    pub fn resolve(&self, site: &Site, sql: &str) -> Result<Resolved> {
        self.for_site(site).resolve_text(site, sql, true)
    }

    /// The catalog's record of a stored definition, or `None` if the definition does not resolve.
    pub fn resolution(&self, site: &Site, sql: &str) -> Option<Resolution> {
        let resolved = self.resolve(site, sql).ok()?;
        let mut objects = resolved.needs();
        objects
            .extend(resolved.notes.constants.iter().filter_map(|(_, ty)| enum_within(ty)).map(Object::Type));
        let names = mentions::function_and_type_names(&resolved.tree);
        Some(Resolution { objects: objects.into_iter().map(Object::stored).collect(), names })
    }

    /// A stored expression with casts on the constants that are read as values of a column's type, so that they keep that type
    /// when the column gets another. `None` if it has no such constant.
    pub fn with_typed_constants(&self, site: &Site, sql: &str, column: &SqlType) -> Option<String> {
        let (old, ty) = (self.resolve(site, sql).ok()?, super::types::typing::operand_type(column));
        constants::with_casts(&self.for_site(site), (site, &old, true), &ty).map(|tree| text_of(&tree))
    }

    /// Returns a text that means after a change what `old` meant before it, or `None` if there is none. The text stays as it is
    /// where possible. `earlier` is the binder and the site with which `old` was resolved.
    pub fn follow(
        &self,
        site: &Site,
        old: &Resolved,
        earlier: (&Binder, &Site),
        change: &Change<'_>,
    ) -> Option<Resolved> {
        self.resolve(site, &old.sql).ok().filter(|new| old.is_equivalent(new, change)).or_else(|| {
            let binder = earlier.0.for_site(earlier.1);
            let respelled = |old: &Resolved| {
                let labels = constants::with_renamed_labels(&binder, earlier.1, old, change.now);
                self.respelled(site, old, &binder.search_path, change, &labels)
            };
            respelled(old).or_else(|| {
                let tree = expansions::with_joins_as_subqueries(old)?;
                respelled(&binder.resolve_text(earlier.1, &text(earlier.1, &tree), true).ok()?)
            })
        })
    }

    /// Prints a definition in the plainest form that keeps its meaning. It was resolved along `path`.
    fn respelled(
        &self,
        site: &Site,
        old: &Resolved,
        path: &[String],
        change: &Change<'_>,
        texts: &constants::Texts,
    ) -> Option<Resolved> {
        [Form::Qualified, Form::Aliased, Form::Written].into_iter().find_map(|form| {
            let mut tree = old.tree.clone();
            constants::replace(&mut tree, texts);
            mentions::visit(&mut tree, change.before, path, |object| object.name(change.now));
            printer::respell(&mut tree, old, change, form);
            self.resolve(site, &text(site, &tree)).ok().filter(|new| old.is_equivalent(new, change))
        })
    }

    /// A binder with the search path along which the stored definitions of a site are read.
    fn for_site(&self, site: &Site) -> Binder {
        match site {
            Site::View(path, reads) => self.for_stored_query(path.clone(), reads.clone()),
            Site::Policy(_) => self.for_stored_query(Vec::new(), Vec::new()),
            // Constants and serial defaults leave out this schema, and no other.
            _ => self.for_stored_query(vec!["public".to_owned()], Vec::new()),
        }
        .for_definition()
    }

    /// Resolves a new definition. A constant that names an object, such as the argument of `pg_relation_size`, gets its cast, by
    /// which it is recognised from then on.
    fn resolve_written(&self, site: &Site, sql: &str) -> Result<Resolved> {
        let mut written = self.resolve_text(site, sql, false)?;
        let mut types = vec![SqlType::Regclass, SqlType::Regtype, SqlType::Regproc, SqlType::Regprocedure];
        for (_, ty) in &written.notes.constants {
            if contains_names(ty) && !types.contains(ty) {
                types.push(ty.clone());
            }
        }
        for ty in types {
            if let Some(tree) = constants::with_casts(self, (site, &written, false), &ty) {
                written = self.resolve_text(site, &text(site, &tree), false)?;
            }
        }
        Ok(written)
    }

    /// Resolves a text with each `(row).*` spelled out.
    fn resolve_text(&self, site: &Site, sql: &str, is_stored: bool) -> Result<Resolved> {
        let mut resolved = self.resolve_as_written(site, sql, is_stored)?;
        if resolved.notes.expansions.is_empty() {
            return Ok(resolved);
        }
        expansions::spell_out(&mut resolved.tree, &resolved.notes);
        self.resolve_as_written(site, &text(site, &resolved.tree), is_stored)
    }

    fn resolve_as_written(&self, site: &Site, sql: &str, is_stored: bool) -> Result<Resolved> {
        let (mut tree, extensions) = parse(site, sql)?;
        let mut mentioned = Vec::new();
        mentions::visit(&mut tree, &self.database, &self.search_path, |object| {
            mentioned.push(Use { relation: None, target: Target::Object(object) });
            None
        });
        let (mut notes, types) = self.noting(site, &tree, &extensions, is_stored);
        notes.uses.extend(mentioned);
        Ok(Resolved { sql: sql.to_owned(), types: types?, tree, extensions, notes })
    }

    /// Analyses a definition. The notes are also of use if that fails.
    fn noting(
        &self,
        site: &Site,
        tree: &ast::Expr,
        extensions: &Arc<Extensions>,
        is_stored: bool,
    ) -> (Notes, Result<Vec<SqlType>>) {
        let (notes, mut binder) = (Arc::new(Mutex::new(Notes::default())), self.clone());
        (binder.notes, binder.extensions, binder.variables) = (Some(notes.clone()), extensions.clone(), None);
        let analyze = |binder: &Binder| {
            *notes.lock() = Notes::default();
            Analyzer { is_stored, ..Analyzer::new(binder) }.definition(site, tree)
        };
        let types = binder.functions.assuming_fixed_settings(|| binder.or_with_untyped_columns(analyze));
        (std::mem::take(&mut *notes.lock()), types)
    }
}

/// The resolver with which the system catalogs show the dependencies of definitions.
pub fn resolver(engine: &Arc<Engine>) -> Arc<dyn Resolver> {
    Arc::new(OfCatalogs(engine.clone()))
}

struct OfCatalogs(Arc<Engine>);

quiver_base::opaque_debug!(OfCatalogs);

impl Resolver for OfCatalogs {
    fn resolution(&self, context: &CatalogContext, site: &Site, sql: &str) -> Option<Resolution> {
        let mut binder = Binder::without_rows(Arc::new(context.clone()), &self.0);
        binder.site = Some(Arc::default());
        binder.resolution(site, sql)
    }
}

fn text(site: &Site, tree: &ast::Expr) -> String {
    match (site, tree) {
        (Site::View(..), ast::Expr::Subquery(query)) => text_of(&**query),
        (Site::Body(_), _) => bodies::text(tree),
        _ => text_of(tree),
    }
}

fn parse(site: &Site, sql: &str) -> Result<(ast::Expr, Arc<Extensions>)> {
    match site {
        Site::View(..) => {}
        Site::Body(_) => return Ok((bodies::parse(sql)?, Arc::default())),
        _ => return Ok((parse_expression(sql)?, Arc::default())),
    }
    let parsed = quiver_parser::parse(sql)?.swap_remove(0);
    match &parsed.statement {
        Statement::Plannable(statement) if let ast::Statement::Query(query) = &**statement => {
            Ok((ast::Expr::Subquery(query.clone()), parsed.extensions.clone()))
        }
        _ => Err(Error::internal("the definition of a view is not a query")),
    }
}

impl Analyzer<'_> {
    /// Analyses a definition, and returns the types of its columns if it is a query.
    fn definition(mut self, site: &Site, tree: &ast::Expr) -> Result<Vec<SqlType>> {
        let (clause, assigned) = match (site, tree) {
            (Site::View(..), ast::Expr::Subquery(query)) => {
                let rows = self.query(query, Untyped::AsText)?;
                return Ok(rows.plan.schema().fields().iter().map(|field| shown_type(field)).collect());
            }
            (Site::View(..), _) => return Err(Error::internal("the definition of a view is not a query")),
            (Site::Body(routine), _) => {
                let mut binder = self.binder.clone();
                binder.variables = Some(bodies::parameters(&binder.database, routine)?);
                return bodies::analyze(&binder, tree).map(|()| Vec::new());
            }
            (Site::Row(table, assigned), _) => {
                self.add_row(table, None);
                (Clause::Check, assigned.as_ref())
            }
            (Site::Policy(table), _) => {
                self.add_row(table, None);
                return self
                    .in_clause(Clause::Policy, |this| this.boolean(tree, "POLICY"))
                    .map(|_| Vec::new());
            }
            (Site::Trigger(table), _) => {
                self.add_row(table, Some("old"));
                self.add_row(table, Some("new"));
                (Clause::Check, None)
            }
            (Site::Domain(base), _) => {
                let fields = vec![base.field("value", true)].into();
                self.scope.relations.push(Relation::new(None, None, fields, Source::Query));
                self.scope.visible = Visible::of(0);
                (Clause::Check, None)
            }
            (Site::Default(assigned), _) => (Clause::Default, assigned.as_ref()),
        };
        let value = self.expression(tree, clause)?;
        if let Some(ty) = assigned.filter(|ty| constants::may_change(ty)) {
            self.typing().adapt(records::with_noted_literals(value, ty, &self.typing())?, ty)?;
        }
        Ok(Vec::new())
    }

    /// Puts a row of a table in scope.
    fn add_row(&mut self, table: &Arc<Table>, alias: Option<&str>) {
        let fields: Fields = live_columns(table).iter().map(|it| it.ty.field(&it.name, true)).collect();
        let name = alias.unwrap_or(&table.name);
        let qualifier = Some(self.qualifier(name));
        let relation = Relation::new(Some(name.to_owned()), qualifier, fields, Source::Table(table.clone()));
        self.scope.visible.append(Visible::of(self.scope.relations.len()));
        self.scope.relations.push(Relation { has_alias: alias.is_some(), ..relation });
        self.note_relation(None);
    }
}
