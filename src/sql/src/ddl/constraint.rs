//! Adds columns and constraints to a table that is being created or altered.

pub(in crate::ddl) mod exclusion;
pub(in crate::ddl) mod foreign_key;
pub(in crate::ddl) mod keys;

use super::index::key;
use super::names::{choose, cut, is_taken, row_site, stored_text, type_names, type_with_names};
use super::sequence::{SequenceSpec, next_value};
use super::tables::changes::Changes;
use super::tables::column_checks::{check_column, is_system_column};
use super::tables::constant::{is_string_of, text_of_constant};
use super::tables::retype::Conversion;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, TableReference};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, Clause, RelationName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, SqlType, TableId, split_name};
use quiver_catalog::{
    CatalogEdit, Column, ColumnDefault, Constraint, ConstraintKind, Database, Identity, Sequence, Table,
};
use quiver_parser::ddl::{
    ColumnConstraint, ColumnDefinition, ConstraintDefinition, ForeignKeyDefinition, SequenceOption,
    TableConstraint,
};
use quiver_parser::{folded, serial};
use quiver_pg_catalog::dependencies::Site;
use quiver_pg_catalog::dependencies::relation_within;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion, is_oid, literal_type, without_modifier};
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// A table under construction.
pub(super) struct TableMaker {
    /// The table.
    pub table: Table,
    /// The edits that must precede the table's own, such as those for its sequences.
    pub edits: Vec<CatalogEdit>,
    /// Indexes to validate against the existing rows.
    pub new_keys: Vec<IndexId>,
    /// CHECK constraints to validate against the existing rows.
    pub new_checks: Vec<String>,
    /// Columns that became NOT NULL.
    pub new_not_null: Vec<ColumnId>,
    /// Foreign keys to validate against the existing rows.
    pub new_foreign_keys: Vec<u32>,
    /// Generated columns whose expressions are to be bound, once all columns are known.
    pub new_generated: Vec<ColumnId>,
    /// Whether a column's type has become a domain.
    pub new_domains: bool,
    /// The columns whose values must be rewritten.
    pub conversions: Vec<Conversion>,
    /// Changes to the tables that this table's foreign keys reference, or used to reference.
    pub others: Changes,
    /// Foreign keys that the statement declares but that are not yet added, each with its name.
    later_foreign_keys: Vec<(Option<String>, ForeignKeyDefinition)>,
    pub(super) schema_name: String,
    database: Arc<Database>,
}

impl TableMaker {
    /// Starts from the table's current definition.
    pub(super) fn new(ctx: &StatementContext<'_>, table: Table) -> TableMaker {
        let database = ctx.txn.database();
        let schema_name =
            database.schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        TableMaker {
            table,
            edits: Vec::new(),
            new_keys: Vec::new(),
            new_checks: Vec::new(),
            new_not_null: Vec::new(),
            new_foreign_keys: Vec::new(),
            new_generated: Vec::new(),
            new_domains: false,
            conversions: Vec::new(),
            others: Changes::new(ctx),
            later_foreign_keys: Vec::new(),
            schema_name,
            database,
        }
    }

    /// The live column with a name.
    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        live_columns(&self.table).into_iter().find(|column| column.name == name)
    }

    pub(super) fn is_taken(&self, name: &str) -> bool {
        // For the table's own indexes, use their state after this statement's changes so far.
        let before = self.database.tables.get(&self.table.id);
        let was_own = before.is_some_and(|table| table.indexes.iter().any(|index| index.name == name));
        is_taken(&self.database, self.table.schema, name) && !was_own
            || self.table.name == name
            || self.table.indexes.iter().any(|index| index.name == name)
            || self
                .edits
                .iter()
                .any(|edit| matches!(edit, CatalogEdit::PutSequence(_, sequence) if sequence.name == name))
    }

    pub(super) fn has_constraint(&self, name: &str) -> bool {
        self.table.constraints.iter().any(|constraint| constraint.name == name)
    }

    /// Fails with 42710 if the table has a constraint of this name.
    pub(super) fn check_constraint_name(&self, name: &str) -> Result<()> {
        if self.has_constraint(name) {
            let message =
                format!("constraint \"{name}\" for relation \"{}\" already exists", self.table.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Ok(())
    }

    /// Adds a column that has only a name and a type.
    pub(super) fn push_column(&mut self, name: String, ty: SqlType) -> Result<ColumnId> {
        if self.column(&name).is_some() {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                match self.table.version {
                    0 => format!("column \"{name}\" specified more than once"),
                    _ => format!("column \"{name}\" of relation \"{}\" already exists", self.table.name),
                },
            ));
        }
        if is_system_column(&name) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column name \"{name}\" conflicts with a system column name"),
            ));
        }
        let id =
            ColumnId(u16::try_from(self.table.columns.len() + 1).map_err(|_| {
                Error::new(SqlState::TOO_MANY_COLUMNS, "tables can have at most 1600 columns")
            })?);
        if id.0 > 1600 {
            return Err(Error::new(SqlState::TOO_MANY_COLUMNS, "tables can have at most 1600 columns"));
        }
        self.table.columns.push(Column {
            id,
            name,
            ty,
            not_null: false,
            default: None,
            identity: None,
            missing: None,
            dropped: false,
            generated: None,
            domain: None,
            collation: None,
            declares_row_type: false,
        });
        Ok(id)
    }

    /// Adds a column with its constraints.
    pub(super) fn add_column(
        &mut self,
        ctx: &mut StatementContext<'_>,
        definition: &ColumnDefinition,
    ) -> Result<()> {
        let name = cut(&folded(&definition.name));
        let serial_type = serial(&definition.data_type);
        let ty = match &serial_type {
            Some(ty) => ty.clone(),
            None => type_names(ctx).stored_type(&definition.data_type)?,
        };
        let id = self.push_column(name.clone(), ty.clone())?;
        check_column(&name, &self.table.name, &ty, definition)?;
        let domain = type_names(ctx).declared_domain(&definition.data_type);
        let column = self.column_mut(id);
        (column.not_null, column.domain) = (serial_type.is_some(), domain);
        column.collation = type_names(ctx).collation(&definition.data_type);
        column.declares_row_type = relation_within(&ctx.txn.database(), &ty).is_some();
        self.new_domains |= domain.is_some() || !ctx.txn.database().inner_domains(&ty, None).is_empty();
        if serial_type.is_some() {
            let (sequence, sql) = self.own_sequence(ctx, id, &name, &ty, &SequenceSpec::default())?;
            self.column_mut(id).default = Some(ColumnDefault { sql, sequence: Some(sequence) });
        }
        for setting in &definition.settings {
            super::tables::storage::set_column(ctx, &mut self.table, id, setting)?;
        }
        for constraint in &definition.constraints {
            self.column_constraint(ctx, id, constraint)?;
        }
        Ok(())
    }

    pub(super) fn column_mut(&mut self, id: ColumnId) -> &mut Column {
        &mut self.table.columns[usize::from(id.0) - 1]
    }

    /// Creates a sequence that the column owns, and the default that takes values from it.
    pub(super) fn own_sequence(
        &mut self,
        ctx: &mut StatementContext<'_>,
        column: ColumnId,
        name: &str,
        ty: &SqlType,
        spec: &SequenceSpec,
    ) -> Result<(TableId, String)> {
        let sequence_name = match &spec.name {
            Some(name) if self.is_taken(name) => {
                let message = format!("relation \"{name}\" already exists");
                return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
            }
            Some(name) => name.clone(),
            None => choose(&self.table.name, name, "seq", |name| self.is_taken(name)),
        };
        let id = TableId(ctx.txn.new_oid());
        let mut sequence = spec.build(id, self.table.schema, &sequence_name, self.table.owner, ty)?;
        sequence.owned_by = Some((self.table.id, column));
        self.edits.extend(spec.edits(ctx, sequence)?);
        Ok((id, next_value(&self.schema_name, &sequence_name)))
    }

    /// The clauses that a new partition or typed table gives to its columns.
    pub(super) fn column_options<'a>(
        &self,
        written: &'a [(ast::Ident, Vec<ColumnConstraint>)],
    ) -> Result<Vec<(ColumnId, &'a ColumnConstraint)>> {
        let mut clauses = Vec::new();
        for (name, constraints) in written {
            let name = folded(name);
            let column = self.column(&name).ok_or_else(|| {
                Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
            })?;
            clauses.extend(constraints.iter().map(|constraint| (column.id, constraint)));
        }
        Ok(clauses)
    }

    /// Applies a clause of a column's definition.
    pub(super) fn column_constraint(
        &mut self,
        ctx: &mut StatementContext<'_>,
        id: ColumnId,
        constraint: &ColumnConstraint,
    ) -> Result<()> {
        match constraint {
            ColumnConstraint::Null => {}
            ColumnConstraint::Collate(name) => {
                let column = self.column_mut(id);
                column.collation = super::tables::collations::stored_name(ctx, name, &column.ty)?;
            }
            ColumnConstraint::NotNull => {
                self.column_mut(id).not_null = true;
                self.new_not_null.push(id);
            }
            ColumnConstraint::Default(expr) => self.set_default(ctx, id, expr)?,
            ColumnConstraint::Identity { always, options } => self.set_identity(ctx, id, *always, options)?,
            ColumnConstraint::Generated(expr) => {
                self.column_mut(id).generated = Some(quiver_parser::text_of(expr));
                self.new_generated.push(id);
            }
            ColumnConstraint::Table(constraint) => self.add_constraint(ctx, constraint)?,
        }
        Ok(())
    }

    /// GENERATED … AS IDENTITY.
    pub(super) fn set_identity(
        &mut self,
        ctx: &mut StatementContext<'_>,
        id: ColumnId,
        always: bool,
        options: &[SequenceOption],
    ) -> Result<()> {
        let column = self.column_mut(id).clone();
        if !quiver_types::is_integer(&column.ty) {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "identity column type must be smallint, integer, or bigint",
            ));
        }
        if column.default.is_some() {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!(
                    "both default and identity specified for column \"{}\" of table \"{}\"",
                    column.name, self.table.name
                ),
            ));
        }
        let spec = SequenceSpec::of_identity(options)?;
        let (sequence, _) = self.own_sequence(ctx, id, &column.name, &column.ty, &spec)?;
        let column = self.column_mut(id);
        column.identity = Some(Identity { always, sequence });
        column.not_null = true;
        Ok(())
    }

    /// DEFAULT: checked against the column's type now, evaluated at each INSERT.
    pub(super) fn set_default(
        &mut self,
        ctx: &StatementContext<'_>,
        id: ColumnId,
        expr: &ast::Expr,
    ) -> Result<()> {
        let mut binder = Binder::new(ctx, &[]);
        // A default may name the sequence of a serial column that the same statement creates.
        if !self.edits.is_empty()
            && let Some(database) =
                ctx.txn.catalog().with_edits(&self.edits).databases.get(&ctx.session.database_id)
        {
            binder = binder.with_database(database.clone());
        }
        let site = Site::Default(type_with_names(&self.column_mut(id).ty));
        let stored = |expr: &ast::Expr| binder.define(&site, &quiver_parser::text_of(expr)).map(|it| it.sql);
        let schema = DFSchema::empty();
        let bound = binder.row_expression(expr, &self.table, &schema, Clause::Default)?;
        let column = self.column_mut(id);
        let base = literal_type(&column.ty);
        let value = is_string_of(expr, &without_modifier(&base), &type_names(ctx))
            .then(|| binder.assigned(bound.clone(), &schema, &base, &column.name, CastContext::Assignment));
        binder.assigned(bound, &schema, &column.ty, &column.name, CastContext::Assignment).map_err(
            |error| match error.state() {
                SqlState::DATATYPE_MISMATCH => Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    error.message().replacen("but expression", "but default expression", 1),
                )
                .with_hint("You will need to rewrite or cast the expression."),
                _ => error,
            },
        )?;
        let constant = match value {
            Some(Ok(Expr::Literal(value, _))) => text_of_constant(&value, &base)?,
            _ => None,
        };
        let sql = match (constant, expr) {
            (Some(constant), _) => constant,
            (None, ast::Expr::Value(_))
                if matches!(base, SqlType::Regclass | SqlType::Regconfig | SqlType::Regdictionary) =>
            {
                stored(&quiver_parser::parse_expression(&format!("{expr}::{base}"))?)?
            }
            // The name is resolved at each evaluation.
            (None, ast::Expr::Value(_)) if is_oid(&base) => format!("{expr}::{base}"),
            (None, _) => stored(&shown(expr))?,
        };
        // A NULL default is kept only where it overrides the default of a domain.
        let is_null = matches!(expr, ast::Expr::Value(value) if value.value == ast::Value::Null);
        if is_null && self.column_mut(id).domain.is_none() {
            self.column_mut(id).default = None;
            return Ok(());
        }
        let sequence = sequence_in(ctx, expr);
        let sql = match &sequence {
            Some(found) => {
                let database = ctx.txn.database();
                let schema = database.schemas.get(&found.schema).map(|it| it.name.as_str());
                next_value(schema.unwrap_or_default(), &found.name)
            }
            None => sql,
        };
        let sequence = sequence.map(|found| found.id);
        self.column_mut(id).default = Some(ColumnDefault { sql, sequence });
        Ok(())
    }

    /// Binds the expressions of new generated columns, and fails with 42P17 for an invalid one.
    pub(super) fn bind_generated(&mut self, ctx: &StatementContext<'_>) -> Result<Vec<(ColumnId, Expr)>> {
        let binder = Binder::new(ctx, &[]);
        let mut bound = Vec::new();
        for id in std::mem::take(&mut self.new_generated) {
            let column = self.column_mut(id).clone();
            let Some(sql) = &column.generated else { continue };
            if column.default.is_some() || column.identity.is_some() {
                let kind = if column.identity.is_some() { "identity" } else { "default" };
                let message = format!(
                    "both {kind} and generation expression specified for column \"{}\" of table \"{}\"",
                    column.name, self.table.name
                );
                return Err(Error::new(SqlState::SYNTAX_ERROR, message));
            }
            let parsed = quiver_parser::parse_expression(sql)?;
            let (expr, schema) = key::generation(ctx, &self.table, &column, &parsed)?;
            let site = Site::Row(Arc::new(self.table.clone()), type_with_names(&column.ty));
            self.column_mut(id).generated = Some(stored_text(ctx, &site, &parsed)?);
            let generated = |name: &str| self.column(name).is_some_and(|column| column.generated.is_some());
            let mut other = None;
            expr.apply(|part| {
                if let Expr::Column(column) = part
                    && generated(&column.name)
                {
                    other = Some(column.name.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
            .map_err(from_datafusion)?;
            if let Some(other) = other {
                let message =
                    format!("cannot use generated column \"{other}\" in column generation expression");
                return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                    .with_detail("A generated column cannot reference another generated column."));
            }
            bound.push((
                id,
                binder.assigned(expr, &schema, &column.ty, &column.name, CastContext::Assignment)?,
            ));
        }
        Ok(bound)
    }

    /// Adds a table constraint.
    pub(super) fn add_constraint(
        &mut self,
        ctx: &mut StatementContext<'_>,
        constraint: &TableConstraint,
    ) -> Result<()> {
        let name = constraint.name.as_ref().map(|name| cut(&folded(name)));
        match &constraint.definition {
            ConstraintDefinition::Key(key) => self.add_key(ctx, name, key),
            ConstraintDefinition::KeyOfIndex { primary, index, deferral } => {
                self.add_key_of_index(ctx, name, index, *primary, *deferral)
            }
            ConstraintDefinition::Exclusion(exclusion) => self.add_exclusion(ctx, name, exclusion),
            ConstraintDefinition::Check(condition) => {
                self.add_check(ctx, name, condition, constraint.no_inherit)
            }
            ConstraintDefinition::ForeignKey(key) => {
                self.later_foreign_keys.push((name, key.clone()));
                Ok(())
            }
        }
    }

    /// Adds the foreign keys declared so far. They are added late because they may reference the statement's other keys.
    pub(super) fn add_later_foreign_keys(&mut self, ctx: &mut StatementContext<'_>) -> Result<()> {
        for (name, key) in std::mem::take(&mut self.later_foreign_keys) {
            self.add_foreign_key(ctx, name, &key, true)?;
        }
        Ok(())
    }

    fn add_check(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: Option<String>,
        expr: &ast::Expr,
        no_inherit: bool,
    ) -> Result<()> {
        let columns = self.check_columns(ctx, expr)?;
        let sql = stored_text(ctx, &row_site(&self.table), expr)?;
        if let Some(name) = &name
            && self.merges_check(ctx, name, &sql, no_inherit)?
        {
            return Ok(());
        }
        let name = match name {
            Some(name) => self.check_constraint_name(&name).map(|()| name)?,
            None => {
                let second = match columns.as_slice() {
                    [only] => self.table.columns[usize::from(only.0) - 1].name.clone(),
                    _ => String::new(),
                };
                choose(&self.table.name, &second, "check", |name| self.has_constraint(name))
            }
        };
        let kind = ConstraintKind::Check { sql, columns, not_valid: false, no_inherit };
        self.table.constraints.push(Constraint { id: ctx.txn.new_oid(), name: name.clone(), kind });
        self.new_checks.push(name);
        Ok(())
    }

    /// Applies NOT VALID: existing rows need not satisfy the most recently added CHECK constraint.
    pub(super) fn leave_rows_unchecked(&mut self) {
        if let Some(ConstraintKind::Check { not_valid, .. }) =
            self.table.constraints.last_mut().map(|last| &mut last.kind)
        {
            *not_valid = true;
            self.new_checks.pop();
        }
    }

    /// The columns a condition reads; it must be a boolean over one row.
    fn check_columns(&self, ctx: &StatementContext<'_>, expr: &ast::Expr) -> Result<Vec<ColumnId>> {
        let binder = Binder::new(ctx, &[]);
        let fields = live_columns(&self.table)
            .into_iter()
            .map(|column| {
                let qualifier = TableReference::bare(self.table.name.as_str());
                (Some(qualifier), Arc::new(column.ty.field(&column.name, true)))
            })
            .collect();
        let schema =
            DFSchema::new_with_metadata(fields, std::collections::HashMap::new()).map_err(from_datafusion)?;
        let bound = binder.row_expression(expr, &self.table, &schema, Clause::Check)?;
        let mut columns = Vec::new();
        bound
            .apply(|expr| {
                if let Expr::Column(column) = expr {
                    columns.extend(self.column(&column.name).map(|column| column.id));
                }
                Ok(TreeNodeRecursion::Continue)
            })
            .map_err(from_datafusion)?;
        binder.boolean(bound, &schema, "CHECK")?;
        columns.sort();
        columns.dedup();
        Ok(columns)
    }

    /// Returns the catalog edits, with the table's own edit last.
    pub(super) fn finish(mut self, ctx: &StatementContext<'_>) -> Vec<CatalogEdit> {
        self.table.version += 1;
        let mut edits = self.edits;
        if let Some(before) = self.database.tables.get(&self.table.id) {
            edits.extend(super::comment::of_dropped_parts(ctx, before, Some(&self.table)));
        }
        edits.extend(self.others.edits(ctx, &[self.table.id]));
        edits.push(CatalogEdit::PutTable(ctx.session.database_id, Arc::new(self.table)));
        edits
    }
}

/// A default as pg_get_expr shows it: without parentheses around it, a function's plain name in lower case.
fn shown(expr: &ast::Expr) -> ast::Expr {
    let mut expr = expr.clone();
    while let ast::Expr::Nested(inner) = expr {
        expr = *inner;
    }
    if let ast::Expr::Function(function) = &mut expr {
        for part in &mut function.name.0 {
            if let ast::ObjectNamePart::Identifier(ident) = part
                && ident.quote_style.is_none()
            {
                ident.value = ident.value.to_lowercase();
            }
        }
    }
    expr
}

/// Returns the sequence if a default is the built-in `nextval` of a constant.
fn sequence_in(ctx: &StatementContext<'_>, expr: &ast::Expr) -> Option<Arc<Sequence>> {
    let ast::Expr::Function(function) = expr else { return None };
    let name: Vec<String> = function.name.0.iter().filter_map(|part| part.as_ident().map(folded)).collect();
    if name != ["nextval"] && name != ["pg_catalog", "nextval"] {
        return None;
    }
    let ast::FunctionArguments::List(list) = &function.args else { return None };
    let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(argument))] = list.args.as_slice() else {
        return None;
    };
    let mut argument = argument;
    while let ast::Expr::Cast { expr: operand, .. } = argument {
        argument = operand;
    }
    let ast::Expr::Value(constant) = argument else { return None };
    let text = constant.value.clone().into_string()?;
    let find = |mut parts: Vec<String>| {
        super::names::sequence(ctx, &RelationName { name: cut(&parts.pop()?), schema: parts.pop() })
    };
    // Released versions also find a sequence whose name lacks the quotes that it needs.
    let unfolded = || find(text.split('.').map(|part| part.trim_matches('"').to_owned()).collect());
    split_name(&text).ok().and_then(find).or_else(unfolded)
}

/// Sends the "…, skipping" notice of IF EXISTS or IF NOT EXISTS.
pub(super) fn skipping(ctx: &mut StatementContext<'_>, state: SqlState, message: String) {
    // As in PostgreSQL, only an "already exists" notice has a SQLSTATE of its own.
    let state = if message.contains("does not exist") { SqlState::SUCCESSFUL_COMPLETION } else { state };
    ctx.notices.push(Notice::new(state, message));
}
