//! Parses the constraints of columns and tables.

use crate::cursor::{Cursor, Kind, is_operator};
use crate::ddl::{
    ColumnConstraint, ConstraintDefinition, ExclusionDefinition, ForeignKeyDefinition, KeyDefinition,
    TableConstraint,
};
use datafusion::sql::sqlparser::ast::Ident;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Deferral, ReferentialAction};

/// The clauses that may follow a constraint.
#[derive(Default)]
pub(super) struct Attributes {
    pub(super) deferrable: bool,
    pub(super) deferred: bool,
    pub(super) not_valid: bool,
    pub(super) no_inherit: bool,
}

impl Attributes {
    pub(super) fn deferral(&self) -> Deferral {
        match (self.deferrable, self.deferred) {
            (false, _) => Deferral::Never,
            (true, false) => Deferral::OnRequest,
            (true, true) => Deferral::Initially,
        }
    }
}

impl Cursor<'_> {
    pub(super) fn begins_table_constraint(&self) -> bool {
        self.is_any(&[
            "constraint",
            "check",
            "unique",
            "primary",
            "foreign",
            "exclude (",
            "exclude using",
            "not null",
        ])
    }

    pub(super) fn table_constraint(&mut self) -> Result<TableConstraint> {
        let name = self.clause("constraint", Self::ident)?;
        let definition =
            match self.expect_any(&["check", "unique", "primary", "foreign", "exclude", "not null"])? {
                "check" => ConstraintDefinition::Check(Box::new(self.condition()?)),
                "foreign" => {
                    self.expect("key")?;
                    let columns = self.key_columns()?;
                    self.expect("references")?;
                    self.references(columns)?
                }
                "exclude" => ConstraintDefinition::Exclusion(Box::new(self.exclusion_definition()?)),
                "not null" => return Err(Error::unsupported("NOT NULL as a table constraint")),
                kind => self.key_definition(kind == "primary", None)?,
            };
        self.constraint_with_attributes(name, definition)
    }

    /// The constraints in the definition of a column.
    pub(super) fn column_constraints(&mut self, column: &Ident) -> Result<Vec<ColumnConstraint>> {
        let mut constraints = Vec::new();
        loop {
            if let Some(collation) = self.clause("collate", Self::object_name)? {
                constraints.push(ColumnConstraint::Collate(collation));
                continue;
            }
            let start = self.at;
            if let Some(clause) =
                self.take_any(&["deferrable", "not deferrable", "initially deferred", "initially immediate"])
            {
                return Err(self.invalid_at(start, format!("misplaced {} clause", clause.to_uppercase())));
            }
            self.refuse_clauses("a column definition", &["no inherit", "enforced", "not enforced"])?;
            let name = self.clause("constraint", Self::ident)?;
            let kinds = ["not", "null", "default", "generated", "check", "references", "unique", "primary"];
            let Some(kind) = self.take_any(&kinds) else {
                return if name.is_some() { Err(self.syntax_error()) } else { Ok(constraints) };
            };
            constraints.push(match kind {
                "not" => self.expect("null").map(|()| ColumnConstraint::NotNull)?,
                "null" => ColumnConstraint::Null,
                "default" => ColumnConstraint::Default(self.default_expression()?),
                "generated" => self.generated()?,
                kind => {
                    let definition = match kind {
                        "check" => ConstraintDefinition::Check(Box::new(self.condition()?)),
                        "references" => self.references(vec![column.clone()])?,
                        _ => self.key_definition(kind == "primary", Some(column))?,
                    };
                    ColumnConstraint::Table(self.constraint_with_attributes(name, definition)?)
                }
            });
        }
    }

    /// ALWAYS or BY DEFAULT. Returns true for ALWAYS.
    pub(super) fn generated_always(&mut self) -> Result<bool> {
        Ok(self.take("always") || self.expect("by default").map(|()| false)?)
    }

    /// The clause after GENERATED.
    pub(super) fn generated(&mut self) -> Result<ColumnConstraint> {
        let start = self.at;
        let always = self.generated_always()?;
        self.expect("as")?;
        if self.take("identity") {
            let mut options = Vec::new();
            if self.take("(") {
                options = self.sequence_options()?;
                self.expect(")")?;
            }
            return Ok(ColumnConstraint::Identity { always, options });
        }
        let expression = self.condition()?;
        if !always {
            return Err(self.invalid_at(start, "for a generated column, GENERATED ALWAYS must be specified"));
        }
        if !self.take("stored") {
            return Err(
                Error::unsupported("a virtual generated column").with_hint("Add STORED to its definition.")
            );
        }
        Ok(ColumnConstraint::Generated(expression))
    }

    /// The rest of UNIQUE or PRIMARY KEY, after its first word. `column` is the column in whose definition it stands.
    fn key_definition(&mut self, primary: bool, column: Option<&Ident>) -> Result<ConstraintDefinition> {
        let mut key = KeyDefinition { primary, ..KeyDefinition::default() };
        match primary {
            true => self.expect("key")?,
            false => key.nulls_equal = self.nulls_not_distinct()?,
        }
        if let Some(column) = column {
            key.columns.push(column.clone());
        } else if self.take("using index") {
            return Ok(ConstraintDefinition::KeyOfIndex {
                primary,
                index: self.ident()?,
                deferral: Deferral::Never,
            });
        } else {
            key.columns = self.key_columns()?;
            key.include =
                self.clause("include", |cursor| cursor.parenthesized(Self::ident))?.unwrap_or_default();
        }
        key.parameters = self.with_parameters()?;
        self.clause("using index tablespace", Self::tablespace)?;
        Ok(ConstraintDefinition::Key(key))
    }

    /// The clause after EXCLUDE.
    fn exclusion_definition(&mut self) -> Result<ExclusionDefinition> {
        let method = self.clause("using", Self::name)?.unwrap_or_else(|| "btree".to_owned());
        let elements = self.parenthesized(|cursor| {
            let (key, parameters) = cursor.index_column()?;
            cursor.expect("with")?;
            Ok(((key, cursor.exclusion_operator()?), parameters))
        })?;
        let (elements, class_parameters) = elements.into_iter().unzip();
        let include = self.clause("include", |cursor| cursor.parenthesized(Self::ident))?.unwrap_or_default();
        let parameters = self.with_parameters()?;
        self.clause("using index tablespace", Self::tablespace)?;
        let predicate = self.clause("where", Self::condition)?;
        Ok(ExclusionDefinition {
            method,
            elements,
            class_parameters,
            include,
            parameters,
            predicate,
            deferral: Deferral::Never,
        })
    }

    /// `&&`, `pg_catalog.&&` or `OPERATOR(pg_catalog.&&)`. The types of the key select the operator, whatever its schema is.
    fn exclusion_operator(&mut self) -> Result<String> {
        let is_wrapped = self.take("operator (");
        if self.is_name(0) && self.is_ahead(1, ".") {
            self.at += 2;
        }
        let mut symbol = String::new();
        while let Some(part) = self.peek(0).filter(|it| it.kind == Kind::Symbol && is_operator(&it.value)) {
            symbol.push_str(&part.value);
            self.at += 1;
        }
        if symbol.is_empty() {
            return Err(self.syntax_error());
        }
        if is_wrapped {
            self.expect(")")?;
        }
        Ok(symbol)
    }

    /// `NULLS [NOT] DISTINCT`, if it comes next. Returns true for NOT DISTINCT.
    pub(super) fn nulls_not_distinct(&mut self) -> Result<bool> {
        let clause = self.take_any(&["nulls not", "nulls"]);
        if clause.is_some() {
            self.expect("distinct")?;
        }
        Ok(clause == Some("nulls not"))
    }

    fn key_columns(&mut self) -> Result<Vec<Ident>> {
        self.parenthesized(|cursor| {
            let column = cursor.ident()?;
            if cursor.is("without overlaps") || (cursor.previous() == "period" && cursor.is_name(0)) {
                return Err(Error::unsupported("a temporal key"));
            }
            Ok(column)
        })
    }

    /// The clause after REFERENCES.
    fn references(&mut self, columns: Vec<Ident>) -> Result<ConstraintDefinition> {
        let table = self.object_name()?;
        let referenced = if self.is("(") { self.key_columns()? } else { Vec::new() };
        let matching = self.clause("match", |cursor| cursor.expect_any(&["full", "simple", "partial"]))?;
        if matching == Some("partial") {
            return Err(Error::unsupported("MATCH PARTIAL"));
        }
        let (mut on_delete, mut on_update) = (None, None);
        while (on_delete.is_none() || on_update.is_none()) && self.take("on") {
            if on_delete.is_none() && self.take("delete") {
                on_delete = Some(self.referential_action()?);
            } else if on_update.is_none() && self.take("update") {
                on_update = Some(self.referential_action()?);
            } else {
                return Err(self.syntax_error());
            }
        }
        let ((on_delete, set_columns), (on_update, updated)) =
            (on_delete.unwrap_or_default(), on_update.unwrap_or_default());
        if !updated.is_empty() {
            let action = if on_update == ReferentialAction::SetNull { "SET NULL" } else { "SET DEFAULT" };
            let message = format!("a column list with {action} is only supported for ON DELETE actions");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(ConstraintDefinition::ForeignKey(ForeignKeyDefinition {
            columns,
            table,
            referenced,
            match_full: matching == Some("full"),
            on_delete,
            set_columns,
            on_update,
            deferrable: false,
            deferred: false,
        }))
    }

    fn referential_action(&mut self) -> Result<(ReferentialAction, Vec<Ident>)> {
        use ReferentialAction::{Cascade, NoAction, Restrict, SetDefault, SetNull};
        if let Some(action) =
            self.choose(&[("no action", NoAction), ("restrict", Restrict), ("cascade", Cascade)])
        {
            return Ok((action, Vec::new()));
        }
        self.expect("set")?;
        let action =
            self.choose(&[("null", SetNull), ("default", SetDefault)]).ok_or_else(|| self.syntax_error())?;
        Ok((action, self.optional_names()?))
    }

    fn constraint_with_attributes(
        &mut self,
        name: Option<Ident>,
        mut definition: ConstraintDefinition,
    ) -> Result<TableConstraint> {
        let attributes = self.constraint_attributes()?;
        let Attributes { deferrable, deferred, not_valid, no_inherit } = attributes;
        let uninherited = no_inherit.then_some("NO INHERIT");
        let not_for_index = not_valid.then_some("NOT VALID").or(uninherited);
        let refused = match &mut definition {
            ConstraintDefinition::ForeignKey(key) => {
                (key.deferrable, key.deferred) = (deferrable, deferred);
                Some("FOREIGN KEY").zip(uninherited)
            }
            ConstraintDefinition::Exclusion(exclusion) => {
                exclusion.deferral = attributes.deferral();
                Some("EXCLUDE").zip(not_for_index)
            }
            ConstraintDefinition::Check(_) => deferrable.then_some(("CHECK", "DEFERRABLE")),
            ConstraintDefinition::Key(KeyDefinition { primary, deferral, .. })
            | ConstraintDefinition::KeyOfIndex { primary, deferral, .. } => {
                *deferral = attributes.deferral();
                Some(if *primary { "PRIMARY KEY" } else { "UNIQUE" }).zip(not_for_index)
            }
        };
        if let Some((kind, attribute)) = refused {
            let message = format!("{kind} constraints cannot be marked {attribute}");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(TableConstraint { name, definition, not_valid, no_inherit })
    }

    pub(super) fn constraint_attributes(&mut self) -> Result<Attributes> {
        let (mut deferrable, mut deferred, mut not_valid, mut no_inherit) = (None, None, false, false);
        loop {
            let start = self.at;
            let (option, value) =
                if let Some(value) = self.choose(&[("deferrable", true), ("not deferrable", false)]) {
                    (&mut deferrable, value)
                } else if self.take("initially") {
                    (&mut deferred, self.expect_any(&["deferred", "immediate"])? == "deferred")
                } else if self.take("not enforced") {
                    return Err(Error::unsupported("a constraint with NOT ENFORCED"));
                } else if let Some(clause) = self.take_any(&["not valid", "no inherit", "enforced"]) {
                    no_inherit |= clause == "no inherit";
                    not_valid |= clause == "not valid";
                    continue;
                } else {
                    let deferred = deferred == Some(true);
                    return Ok(Attributes {
                        deferrable: deferrable.unwrap_or(deferred),
                        deferred,
                        not_valid,
                        no_inherit,
                    });
                };
            if option.replace(value) == Some(!value) {
                return Err(self.invalid_at(start, "conflicting constraint properties"));
            }
            if (deferrable, deferred) == (Some(false), Some(true)) {
                return Err(
                    self.invalid_at(start, "constraint declared INITIALLY DEFERRED must be DEFERRABLE")
                );
            }
        }
    }
}
