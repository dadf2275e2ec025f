//! Resolves the names of variables in the statements of a user-defined function.

use crate::bind::analyzer::{AnalyzedQuery, Analyzer};
use crate::bind::build::null;
use crate::bind::definitions::notes::place_of;
use crate::bind::names::scope::Item;
use crate::bind::operators::records;
use crate::bind::queries::from::scan;
use crate::context::{ARGUMENTS_TABLE, VariableUse, Variables, argument_column, transition_variable};
use datafusion::logical_expr::{Expr, placeholder};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::plpgsql::Conflict;
use quiver_parser::{folded, idents};
use quiver_types::without_modifier;

impl Analyzer<'_> {
    /// The variables in scope. The checks and defaults of a table never see any.
    pub(in crate::bind) fn variables(&self) -> Option<&Variables> {
        self.binder.variables.as_deref().filter(|_| !self.is_stored)
    }

    pub(in crate::bind) fn column_or_variable(&self, written: &[Ident]) -> Result<Expr> {
        let Some(variables) = self.variables() else { return self.column(written) };
        let path: Vec<String> = written.iter().map(folded).collect();
        let Some((name, _)) = variables.program.resolve(variables.scope, &path) else {
            return self.column(written);
        };
        let conflict = name.conflict.unwrap_or(variables.program.conflict);
        if conflict == Conflict::UseVariable
            && let Ok(Some(value)) = self.variable(&path)
        {
            return Ok(value);
        }
        match self.column(written) {
            Ok(_) if conflict == Conflict::Error && matches!(self.variable(&path), Ok(Some(_))) => {
                let message = format!("column reference \"{}\" is ambiguous", path.join("."));
                Err(Error::new(SqlState::AMBIGUOUS_COLUMN, message)
                    .with_detail("It could refer to either a PL/pgSQL variable or a table column."))
            }
            Err(error) if error.state() != SqlState::AMBIGUOUS_COLUMN => {
                self.variable(&path)?.ok_or(error).inspect(|_| self.note_parameter(written))
            }
            column => column,
        }
    }

    /// The value of the variable or the field that a path names.
    pub(in crate::bind) fn variable(&self, path: &[String]) -> Result<Option<Expr>> {
        let Some(variables) = self.variables() else { return Ok(None) };
        let Some((found, rest)) = variables.program.resolve(variables.scope, path) else { return Ok(None) };
        let (name, slot) = (&found.name, found.slot);
        let (field, ty) = match (variables.types.get(slot).and_then(Option::as_deref), rest) {
            (ty, []) => (None, ty.unwrap_or(&SqlType::Text)),
            (Some(SqlType::Record(row)), [field]) => {
                let at = row.fields.iter().position(|(it, _)| it == field).ok_or_else(|| {
                    Error::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("record \"{name}\" has no field \"{field}\""),
                    )
                })?;
                (Some(at), &row.fields[at].1)
            }
            (None, [_]) => {
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("record \"{name}\" is not assigned yet"),
                ));
            }
            _ => return Ok(None),
        };
        if let Some(values) = &variables.values {
            let value = values.get(slot).cloned().unwrap_or_else(null);
            return rest
                .iter()
                .try_fold(value, |row, field| records::field(row, field, &self.typing()))
                .map(Some);
        }
        let (mut used, own) = (variables.used.lock(), VariableUse { slot, field });
        let at = used.iter().position(|it| *it == own).unwrap_or_else(|| {
            used.push(own);
            used.len() - 1
        });
        if variables.arguments.is_some() {
            let path = [ARGUMENTS_TABLE.to_owned(), argument_column(at)];
            return self.column(&path.map(|name| Ident::with_quote('"', name))).map(Some);
        }
        self.typing().adapt(placeholder(format!("${}", at + 1)), &without_modifier(ty)).map(Some)
    }

    /// The variable in `name.*`, unless a relation has that name.
    pub(in crate::bind) fn record_variable(&self, name: &ObjectName) -> Result<Option<Expr>> {
        if self.variables().is_none() || self.relation(&idents(name)).is_ok() {
            return Ok(None);
        }
        self.variable(&idents(name).iter().map(folded).collect::<Vec<_>>())
    }

    /// The names and values that `name.*` stands for.
    pub fn fields_named(&self, name: &ObjectName) -> Result<Vec<(String, Expr)>> {
        if let Some(row) = self.record_variable(name)? {
            return records::fields(row, &self.typing());
        }
        let (distance, relation) = self.relation(&idents(name))?;
        self.note_star(place_of(name), distance, &[Item::All(relation)]);
        self.columns_of(distance, relation)
    }

    /// The rows of the trigger's transition table with this name, or those of [`ARGUMENTS_TABLE`].
    pub(in crate::bind) fn transition_table(&mut self, name: &str) -> Result<Option<AnalyzedQuery>> {
        let Some(variables) = self.variables() else { return Ok(None) };
        if let Some(ty) = variables.arguments.as_ref().filter(|_| name == ARGUMENTS_TABLE) {
            let mut calls = self.rows_of_array(self.typing().adapt(placeholder("$1"), ty)?, true)?;
            calls.names = (0..calls.names.len()).map(argument_column).collect();
            return Ok(Some(calls));
        }
        if let Some(rows) = variables.scanned.iter().find(|it| it.name == name).map(|it| it.rows.clone()) {
            let plan = scan(self.qualifier("transition table"), rows)?;
            let names = plan.schema().fields().iter().map(|field| field.name().clone()).collect();
            return Ok(Some(AnalyzedQuery::new(plan, names)));
        }
        self.variable(&[transition_variable(name)])?.map(|rows| self.rows_of_array(rows, false)).transpose()
    }
}
