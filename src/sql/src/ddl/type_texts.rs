//! Texts in the catalog that name a type or one of its labels: expressions of tables and queries of views. They are written anew when the
//! type or the label gets another name.

use super::alter_view::query_of;
use crate::dml::row_condition;
use arrow::array::{ArrayRef, StringArray};
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, Ident, ObjectName, ObjectNamePart, Value, ValueWithSpan, VisitMut,
    VisitorMut,
};
use quiver_analyzer::bind::{Binder, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{EnumType, Error, Result, SqlState, SqlType};
use quiver_cluster::{Database, Table, UserType, View};
use quiver_parser::{parse_expression, text_of};
use quiver_types::{CastStyle, from_text, to_text_array};
use std::fmt::Display;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Longer than any label, so that the binder refuses it where it looks for one.
const NO_LABEL: &str = "a string that stands where a label was, to see whether it was meant as a label";

/// What a change of a type changes in texts.
pub(super) struct TypeTexts {
    binder: Binder,
    /// The change of the type's name, if any.
    name: Option<TypeName>,
    label: Option<Renamed>,
}

impl TypeTexts {
    /// The difference between two states of an enum type.
    pub(super) fn of(ctx: &StatementContext<'_>, before: &UserType, changed: &UserType) -> Result<TypeTexts> {
        let mut labels = before.ty.labels.iter().filter_map(|old| {
            let new = changed.ty.label(old.value).filter(|new| *new != old.name)?;
            let (before, changed) = (before.ty.clone(), changed.ty.clone());
            Some(Renamed { before, changed, old: old.name.clone(), new: new.to_owned() })
        });
        Ok(TypeTexts { label: labels.next(), ..TypeTexts::of_names(ctx, &before.ty.name, &changed.ty.name)? })
    }

    /// A type that is spelled in another way.
    pub(super) fn of_names(ctx: &StatementContext<'_>, old: &str, new: &str) -> Result<TypeTexts> {
        let name = match old == new {
            true => None,
            false => {
                let mut new = written(new)?;
                if new.0.len() == 1 {
                    new.0.insert(0, ObjectNamePart::Identifier(Ident::new("public")));
                }
                Some(TypeName { new: Some(new), ..TypeName::of(&ctx.txn.database(), old)? })
            }
        };
        Ok(TypeTexts { binder: Binder::new(ctx, &[]), name, label: None })
    }

    /// Whether anything of a table was written anew.
    pub(super) fn rewrite_table(&self, table: &mut Table) -> Result<bool> {
        let before = Arc::new(table.clone());
        // Strings that stand alone have the column's type.
        let defaults = table.columns.iter_mut();
        let defaults =
            defaults.filter_map(|column| Some((&mut column.default.as_mut()?.sql, Some(&column.ty))));
        let mut found = false;
        for (sql, ty) in defaults {
            found |= self.rewrite_expression(&before, sql, ty)?;
        }
        for (sql, ty) in table.texts_mut() {
            found |= self.rewrite_expression(&before, sql, ty)?;
        }
        Ok(found)
    }

    fn rewrite_expression(&self, table: &Arc<Table>, sql: &mut String, ty: Option<&SqlType>) -> Result<bool> {
        let mut expr = parse_expression(sql)?;
        let found = self.rewrite(&mut expr, |text| {
            let text = ty.map(|ty| format!("CAST(({text}) AS {ty})")).unwrap_or(text);
            row_condition(&self.binder, table, &text).map(drop)
        });
        if found {
            *sql = text_of(&expr);
        }
        Ok(found)
    }

    /// Rewrites a view's query for the change of the type.
    pub(super) fn rewrite_view(&self, view: &mut View) -> Result<()> {
        let mut query = query_of(view)?;
        let found =
            self.rewrite(&mut query, |sql| self.binder.view_columns(&View { sql, ..view.clone() }).map(drop));
        if found {
            view.sql = text_of(&query);
        }
        Ok(())
    }

    fn rewrite<T>(&self, tree: &mut T, bind: impl Fn(String) -> Result<()>) -> bool
    where
        T: VisitMut + Clone + Display,
    {
        let labelled = self.rewrite_labels(tree, bind);
        labelled | self.name.as_ref().is_some_and(|name| name.clone().finds(tree))
    }

    /// Each string that may have the label in it is tried: if the binder refuses another one in its place as a label, it is one, or an
    /// array of them.
    fn rewrite_labels<T>(&self, tree: &mut T, bind: impl Fn(String) -> Result<()>) -> bool
    where
        T: VisitMut + Clone + Display,
    {
        let Some(renamed) = &self.label else { return false };
        let refusal = format!("for enum {}: \"{NO_LABEL}\"", renamed.before.name);
        let is_label = |place: usize, other: String| {
            let mut tried = tree.clone();
            replace(&mut tried, &renamed.old, place, &other);
            let refused = bind(text_of(&tried)).err();
            refused.is_some_and(|it| {
                it.state() == SqlState::INVALID_TEXT_REPRESENTATION && it.message().contains(&refusal)
            })
        };
        let mut found = Vec::new();
        for (place, text) in strings_with(tree, &renamed.old).into_iter().enumerate() {
            if text == renamed.old && is_label(place, NO_LABEL.to_owned()) {
                found.push((place, renamed.new.clone()));
            } else if text.starts_with('{') && is_label(place, format!("{{\"{NO_LABEL}\"}}")) {
                found.extend(renamed.in_array(&text).map(|text| (place, text)));
            }
        }
        // From the last one on: a string without the label is none of those that are counted.
        for (place, text) in found.iter().rev() {
            replace(tree, &renamed.old, *place, text);
        }
        !found.is_empty()
    }
}

/// A label that gets another name.
struct Renamed {
    before: EnumType,
    changed: EnumType,
    old: String,
    new: String,
}

impl Renamed {
    /// An array as text, with the label's new name in it.
    fn in_array(&self, text: &str) -> Option<String> {
        let list = |ty: &EnumType| SqlType::Array(Box::new(SqlType::Enum(Box::new(ty.clone()))));
        let text: ArrayRef = Arc::new(StringArray::from(vec![text]));
        let style = CastStyle::utc();
        let read = from_text(&text, &list(&self.before), &style).ok()?;
        let written: StringArray = to_text_array(&read, &list(&self.changed), &style).ok()?;
        Some(written.value(0).to_owned())
    }
}

/// Visits the strings that have a text in them, in turn.
struct Strings<'a> {
    with: &'a str,
    found: Vec<String>,
    /// One of them, by its place, and what to put there.
    other: Option<(usize, &'a str)>,
}

impl VisitorMut for Strings<'_> {
    type Break = ();

    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::SingleQuotedString(text) = &mut value.value
            && text.contains(self.with)
        {
            let place = self.found.len();
            self.found.push(text.clone());
            if let Some((_, other)) = self.other.filter(|(at, _)| *at == place) {
                *text = other.to_owned();
                // Once it is changed, others may have changed places.
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}

fn strings_with<T: VisitMut + Clone>(tree: &T, with: &str) -> Vec<String> {
    let mut strings = Strings { with, found: Vec::new(), other: None };
    let _ = tree.clone().visit(&mut strings);
    strings.found
}

fn replace<T: VisitMut>(tree: &mut T, with: &str, place: usize, other: &str) {
    let _ = tree.visit(&mut Strings { with, found: Vec::new(), other: Some((place, other)) });
}

/// Whether a view's query names a type.
pub(super) fn view_names_type(database: &Database, ty: &str, view: &View) -> Result<bool> {
    Ok(TypeName::of(database, ty)?.finds(&mut query_of(view)?))
}

/// Whether an expression names a type.
pub(super) fn names_type(database: &Database, ty: &str, sql: &str) -> Result<bool> {
    Ok(TypeName::of(database, ty)?.finds(&mut parse_expression(sql)?))
}

/// Finds a type's name in casts, and writes another one there.
#[derive(Clone)]
struct TypeName {
    database: String,
    schema: String,
    name: String,
    new: Option<ObjectName>,
    found: bool,
}

impl TypeName {
    fn of(database: &Database, ty: &str) -> Result<TypeName> {
        let said = relation_name(&written(ty)?, &database.name)?;
        Ok(TypeName {
            database: database.name.clone(),
            schema: said.schema.unwrap_or_else(|| "public".to_owned()),
            name: said.name,
            new: None,
            found: false,
        })
    }

    fn finds<T: VisitMut>(mut self, tree: &mut T) -> bool {
        let _ = tree.visit(&mut self);
        self.found
    }

    fn look_at(&mut self, ty: &mut DataType) {
        match ty {
            DataType::Custom(name, _) => {
                let said = relation_name(name, &self.database).ok();
                let is_meant = said.is_some_and(|said| {
                    said.name == self.name && said.schema.is_none_or(|schema| schema == self.schema)
                });
                if is_meant {
                    self.found = true;
                    name.clone_from(self.new.as_ref().unwrap_or(&name.clone()));
                }
            }
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.look_at(item),
            _ => {}
        }
    }
}

impl VisitorMut for TypeName {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { data_type, .. } = expr {
            self.look_at(data_type);
        }
        ControlFlow::Continue(())
    }
}

/// The name in a type's own text.
fn written(name: &str) -> Result<ObjectName> {
    match parse_expression(&format!("NULL::{name}"))? {
        Expr::Cast { data_type: DataType::Custom(name, _), .. } => Ok(name),
        _ => Err(Error::internal(format!("{name} is no name of a type"))),
    }
}
