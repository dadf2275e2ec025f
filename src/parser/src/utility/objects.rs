//! Parses the statements that create or alter indexes, views, schemas and extensions.

use crate::Parameter;
use crate::Statement;
use crate::cursor::Cursor;
use crate::ddl::{
    CreateExtension, CreateIndex, CreateSchema, CreateView, Ddl, ExtensionChange, SchemaChange,
};
use datafusion::sql::sqlparser::ast::{Expr, IndexColumn, OrderByExpr, OrderByOptions};
use quiver_base::{Error, Result, SqlState};

impl Cursor<'_> {
    pub(super) fn create_index(&mut self) -> Result<Ddl> {
        let unique = self.take("unique");
        self.expect("index")?;
        let (concurrently, if_not_exists) = (self.take("concurrently"), self.take("if not exists"));
        let name = (if_not_exists || !self.is("on")).then(|| self.ident()).transpose()?;
        self.expect("on")?;
        let (table, only) = self.relation()?;
        let method = self.clause("using", Self::name)?.unwrap_or_else(|| "btree".to_owned());
        let (columns, class_parameters) = self.parenthesized(Self::index_column)?.into_iter().unzip();
        let included = self.clause("include", |cursor| cursor.parenthesized(Self::index_column))?;
        let include = included.into_iter().flatten().map(|(item, _)| match item.column.expr {
            Expr::Identifier(name)
                if item.operator_class.is_none() && item.column.options == OrderByOptions::default() =>
            {
                Ok(name)
            }
            _ => Err(Error::unsupported("anything but the name of a column in INCLUDE")),
        });
        let include = include.collect::<Result<_>>()?;
        let (nulls_equal, parameters) = (self.nulls_not_distinct()?, self.with_parameters()?);
        self.clause("tablespace", Self::tablespace)?;
        let predicate = self.clause("where", Self::expression)?;
        Ok(Ddl::CreateIndex(CreateIndex {
            name,
            table,
            only,
            unique,
            concurrently,
            if_not_exists,
            method,
            columns,
            class_parameters,
            include,
            nulls_equal,
            parameters,
            predicate,
        }))
    }

    /// A key, and the parameters of its operator class.
    pub(super) fn index_column(&mut self) -> Result<(IndexColumn, Vec<Parameter>)> {
        let (mut expr, collation) = self.key()?;
        if let Some(collation) = collation {
            expr = Expr::Collate { expr: Box::new(expr), collation };
        }
        let has_class = self.is_column_name(0) && !self.is_any(&["nulls first", "nulls last"]);
        let operator_class = has_class.then(|| self.object_name()).transpose()?;
        let parameters =
            if has_class && self.is("(") { self.parenthesized(Self::parameter)? } else { Vec::new() };
        let options = OrderByOptions {
            asc: self.choose(&[("asc", true), ("desc", false)]),
            nulls_first: self.choose(&[("nulls first", true), ("nulls last", false)]),
        };
        Ok((
            IndexColumn { column: OrderByExpr { expr, options, with_fill: None }, operator_class },
            parameters,
        ))
    }

    pub(super) fn create_view(&mut self, or_replace: bool, is_recursive: bool) -> Result<Ddl> {
        let (if_not_exists, name) = (self.take("if not exists"), self.object_name()?);
        if is_recursive && !self.is("(") {
            return Err(self.syntax_error());
        }
        let (columns, mut parameters) = (self.optional_names()?, self.with_parameters()?);
        self.expect("as")?;
        let endings = ["with check option", "with cascaded check option", "with local check option"];
        let mut query = self.query(&endings)?;
        if is_recursive && let Some(own) = crate::idents(&name).last() {
            let list = columns.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            *query = crate::parse_query(&format!(
                "WITH RECURSIVE {own} ({list}) AS ({}) SELECT {list} FROM {own}",
                crate::text_of(&query)
            ))?;
        }
        if let Some(ending) = self.take_any(&endings) {
            let value = Some(if ending.contains("local") { "local" } else { "cascaded" }.to_owned());
            parameters.push(Parameter { namespace: None, name: "check_option".to_owned(), value });
        }
        Ok(Ddl::CreateView(CreateView { name, or_replace, if_not_exists, columns, parameters, query }))
    }

    pub(super) fn create_schema(&mut self) -> Result<Ddl> {
        let if_not_exists = self.take("if not exists");
        let name = (!self.is("authorization")).then(|| self.ident()).transpose()?;
        let owner = self.clause("authorization", Self::role_spec)?;
        let (start, mut elements) = (self.at, Vec::new());
        self.in_schema = true;
        while let Some(verb) = self.take_any(&["create", "grant"]) {
            let verb_at = self.at - 1;
            if verb == "create" {
                self.refuse_missing_kind("CREATE")?;
                elements.push(match self.create_trigger()? {
                    Some(trigger) => Ddl::Trigger(trigger),
                    None => self.create_relation()?,
                });
            } else if let Statement::Ddl(grant) = self.grant(false)? {
                elements.push(*grant);
            } else {
                return Err(self.invalid_at(verb_at, "CREATE SCHEMA cannot grant membership in a role"));
            }
        }
        if if_not_exists && !elements.is_empty() {
            let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
            return Err(self.error_at(start, Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)));
        }
        Ok(Ddl::CreateSchema(CreateSchema { name, owner, if_not_exists, elements }))
    }

    pub(super) fn alter_schema(&mut self) -> Result<Ddl> {
        // Released versions accept IF EXISTS here, although the schema must exist.
        self.take("if exists");
        let name = self.ident()?;
        let verb = self.expect_any(&["rename", "owner"])?;
        self.expect("to")?;
        let change = match verb {
            "rename" => SchemaChange::Rename(self.ident()?),
            _ => SchemaChange::Owner(self.role_spec()?),
        };
        Ok(Ddl::AlterSchema(name, change))
    }

    pub(super) fn create_extension(&mut self) -> Result<Ddl> {
        let (if_not_exists, name) = (self.take("if not exists"), self.ident()?);
        let mut create = CreateExtension { name, if_not_exists, schema: None, version: None };
        self.take("with");
        loop {
            self.refuse_clauses("CREATE EXTENSION", &["from"])?;
            let start = self.at;
            let is_repeated = match self.take_any(&["schema", "version", "cascade"]) {
                Some("schema") => create.schema.replace(self.ident()?).is_some(),
                Some("version") => create.version.replace(self.name_or_string()?).is_some(),
                Some(_) => false,
                None => return Ok(Ddl::CreateExtension(create)),
            };
            if is_repeated {
                return Err(self.invalid_at(start, "conflicting or redundant options"));
            }
        }
    }

    pub(super) fn alter_extension(&mut self) -> Result<Ddl> {
        let name = self.ident()?;
        self.refuse_clauses("ALTER EXTENSION", &["add", "drop"])?;
        let change = match self.take("update") {
            true => ExtensionChange::Update(self.clause("to", Self::name_or_string)?),
            false => ExtensionChange::SetSchema(self.expect("set schema").and_then(|()| self.ident())?),
        };
        Ok(Ddl::AlterExtension(name, change))
    }
}
