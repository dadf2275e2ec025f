//! Parses CREATE TABLE, with its columns and partitioning, and the statements about materialized views.

use crate::ColumnSetting;
use crate::cursor::Cursor;
use crate::ddl::{
    CloneTable, ColumnConstraint, ColumnDefinition, CreateTable, Ddl, Like, LikeOptions, PartitionBound,
    PartitionBy, PartitionKey, PartitionOf, PartitionStrategy, RangeBound, TableElement, TableKind,
    TableQuery, TableSource, TypedTable,
};
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use quiver_base::{Error, Result, SqlState};

impl Cursor<'_> {
    pub(super) fn refresh(&mut self) -> Result<Ddl> {
        self.expect("materialized view")?;
        let (concurrently, name) = (self.take("concurrently"), self.object_name()?);
        Ok(Ddl::Refresh {
            name,
            concurrently,
            with_data: self.take_any(&["with data", "with no data"]) != Some("with no data"),
        })
    }

    pub(super) fn create_table(&mut self, kind: TableKind) -> Result<Ddl> {
        let if_not_exists = self.take("if not exists");
        let name = self.object_name()?;
        if kind != TableKind::MaterializedView && self.take("clone") {
            let (source, is_unlogged) = (self.object_name()?, kind == TableKind::Unlogged);
            let time = self.clause(crate::system_time_words::CLAUSE, Self::system_time)?;
            let parameters = self.with_parameters()?;
            return Ok(Ddl::CloneTable(CloneTable {
                name,
                if_not_exists,
                is_unlogged,
                source,
                time,
                parameters,
            }));
        }
        let (mut elements, mut partition_of, mut of_type, mut column_names) = (Vec::new(), None, None, None);
        if kind == TableKind::MaterializedView {
            column_names = Some(self.optional_names()?);
        } else if let Some(name) = self.clause("of", Self::object_name)? {
            of_type = Some(TypedTable { name, columns: self.column_options(&mut elements)? });
        } else if self.take("partition") {
            let parent = self.expect("of").and_then(|()| self.object_name())?;
            let columns = self.column_options(&mut elements)?;
            partition_of = Some(PartitionOf { parent, columns, bound: self.partition_bound()? });
        } else if !self.is("(") || (self.is_name(1) && matches!(self.keyword(2), "," | ")")) {
            column_names = Some(self.optional_names()?);
        } else if !self.take("( )") {
            elements = self.parenthesized(Self::table_element)?;
        }
        if self.is("inherits") {
            return Err(Error::unsupported("INHERITS"));
        }
        let partition_by =
            if column_names.is_none() { self.clause("partition", Self::partition_by)? } else { None };
        self.clause("using", Self::table_access_method)?;
        let parameters = if self.take("without oids") { Vec::new() } else { self.with_parameters()? };
        // PostgreSQL refuses PRESERVE ROWS for a permanent table, and a tablespace that does not exist, but released versions
        // accept both.
        self.take("on commit preserve rows");
        let on_commit = self.clause("on commit", |cursor| cursor.expect_any(&["drop", "delete rows"]))?;
        self.clause("tablespace", Self::name)?;
        let mut query = None;
        if let Some(column_names) = column_names {
            self.expect("as")?;
            let endings = ["with data", "with no data"];
            let source = match self.take("execute") {
                true => TableSource::Execute(self.name()?, self.list_of_texts()?),
                false => TableSource::Query(self.query(&endings)?),
            };
            let with_data = self.take_any(&endings) != Some("with no data");
            query = Some(TableQuery { column_names, source, with_data });
        }
        Ok(Ddl::CreateTable(CreateTable {
            name,
            if_not_exists,
            elements,
            partition_of,
            of_type,
            partition_by,
            parameters,
            query,
            kind,
            on_commit,
        }))
    }

    fn table_element(&mut self) -> Result<TableElement> {
        if self.take("like") {
            self.like().map(TableElement::Like)
        } else if self.begins_table_constraint() {
            self.table_constraint().map(TableElement::Constraint)
        } else {
            self.column_definition().map(TableElement::Column)
        }
    }

    pub(super) fn column_definition(&mut self) -> Result<ColumnDefinition> {
        let (name, data_type) = (self.ident()?, self.data_type()?);
        let storage = self.clause("storage", Self::name)?.map(ColumnSetting::Storage);
        let compression = self.clause("compression", Self::name)?.map(ColumnSetting::Compression);
        self.refuse_clauses("a column definition", &["options ("])?;
        let constraints = self.column_constraints(&name)?;
        Ok(ColumnDefinition {
            name,
            data_type,
            settings: storage.into_iter().chain(compression).collect(),
            constraints,
        })
    }

    fn like(&mut self) -> Result<Like> {
        let source = self.object_name()?;
        let mut including = LikeOptions::default();
        while let Some(is_included) = self.choose(&[("including", true), ("excluding", false)]) {
            let LikeOptions {
                comments,
                compression,
                constraints,
                defaults,
                generated,
                identity,
                indexes,
                statistics,
                storage,
            } = &mut including;
            let options = [
                ("comments", comments),
                ("compression", compression),
                ("constraints", constraints),
                ("defaults", defaults),
                ("generated", generated),
                ("identity", identity),
                ("indexes", indexes),
                ("statistics", statistics),
                ("storage", storage),
            ];
            let mut is_known = false;
            for (_, option) in options.into_iter().filter(|(name, _)| self.is_any(&[*name, "all"])) {
                (*option, is_known) = (is_included, true);
            }
            if !is_known {
                return Err(self.syntax_error());
            }
            self.at += 1;
        }
        Ok(Like { source, including })
    }

    fn partition_by(&mut self) -> Result<PartitionBy> {
        self.expect("by")?;
        let start = self.at;
        let strategy = match self.name()?.to_lowercase().as_str() {
            "range" => PartitionStrategy::Range,
            "list" => PartitionStrategy::List,
            "hash" => PartitionStrategy::Hash,
            other => {
                let message = format!("unrecognized partitioning strategy \"{other}\"");
                return Err(self.error_at(start, Error::new(SqlState::INVALID_PARAMETER_VALUE, message)));
            }
        };
        let keys = self.parenthesized(|cursor| {
            let (expr, collation) = cursor.key()?;
            let class = cursor.is_name(0).then(|| cursor.object_name()).transpose()?;
            Ok(PartitionKey { expr, collation, class })
        })?;
        Ok(PartitionBy { strategy, keys })
    }

    /// The list of a partition or a typed table, whose columns have no types. Adds its table constraints to `elements`.
    fn column_options(
        &mut self,
        elements: &mut Vec<TableElement>,
    ) -> Result<Vec<(Ident, Vec<ColumnConstraint>)>> {
        let mut columns = Vec::new();
        if self.is("(") {
            self.parenthesized(|cursor| {
                if cursor.begins_table_constraint() {
                    elements.push(TableElement::Constraint(cursor.table_constraint()?));
                } else {
                    let name = cursor.ident()?;
                    cursor.take("with options");
                    let constraints = cursor.column_constraints(&name)?;
                    columns.push((name, constraints));
                }
                Ok(())
            })?;
        }
        Ok(columns)
    }

    pub(super) fn partition_bound(&mut self) -> Result<PartitionBound> {
        if self.take("default") {
            return Ok(PartitionBound::Default);
        }
        self.expect("for values")?;
        match self.expect_any(&["in", "from", "with"])? {
            "in" => self.parenthesized(Self::expression).map(PartitionBound::List),
            "from" => {
                let from = self.parenthesized(Self::range_bound)?;
                self.expect("to")?;
                Ok(PartitionBound::Range { from, to: self.parenthesized(Self::range_bound)? })
            }
            _ => self.hash_bound(),
        }
    }

    fn range_bound(&mut self) -> Result<RangeBound> {
        Ok(match self.expression()? {
            Expr::Identifier(word) if crate::folded(&word) == "minvalue" => RangeBound::Min,
            Expr::Identifier(word) if crate::folded(&word) == "maxvalue" => RangeBound::Max,
            value => RangeBound::Value(Box::new(value)),
        })
    }

    fn hash_bound(&mut self) -> Result<PartitionBound> {
        let (mut modulus, mut remainder) = (None, None);
        self.parenthesized(|cursor| {
            let (start, name) = (cursor.at, cursor.name()?);
            if cursor.is_any(&["+", "-"]) {
                return Err(cursor.syntax_error());
            }
            let value = cursor.integer::<i32>()?.unsigned_abs();
            let option = match name.as_str() {
                "modulus" => &mut modulus,
                "remainder" => &mut remainder,
                _ => {
                    let message = format!("unrecognized hash partition bound specification \"{name}\"");
                    return Err(cursor.invalid_at(start, message));
                }
            };
            if option.replace(value).is_some() {
                let message = format!("{name} for hash partition provided more than once");
                return Err(cursor.error_at(start, Error::new(SqlState::DUPLICATE_OBJECT, message)));
            }
            Ok(())
        })?;
        let lacks =
            |name| Error::new(SqlState::SYNTAX_ERROR, format!("{name} for hash partition must be specified"));
        Ok(PartitionBound::Hash {
            modulus: modulus.ok_or_else(|| lacks("modulus"))?,
            remainder: remainder.ok_or_else(|| lacks("remainder"))?,
        })
    }
}
