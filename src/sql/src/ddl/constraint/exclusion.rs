//! EXCLUDE: a constraint whose index has an operator for each key.

use super::TableMaker;
use crate::ddl::index::class::default_key_class;
use crate::ddl::index::{declared, key};
use crate::ddl::names::choose;
use crate::ddl::tables::collations::check_unique_part;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::Clause;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Constraint, ConstraintKind, ExclusionOperator, Index, IndexMethod, KeyColumn, Table};
use quiver_cluster::can_exclude_by;
use quiver_parser::ddl::{CreateIndex, ExclusionDefinition};
use quiver_parser::parse_expression;
use quiver_pg_catalog::{ScalarClass, key_name};
use quiver_types::without_modifier;

/// The operators of PostgreSQL's operator classes that are not their own commutators.
const DIRECTED: [&str; 16] =
    ["<", "<=", ">", ">=", "@>", "<@", "<<", ">>", "<<=", ">>=", "&<", "&>", "~", "~~", "-", "^@"];

impl TableMaker {
    pub(super) fn add_exclusion(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: Option<String>,
        definition: &ExclusionDefinition,
    ) -> Result<()> {
        if matches!(definition.method.as_str(), "gin" | "brin" | "bm25" | "hnsw" | "ivfflat") {
            let message =
                format!("access method \"{}\" does not support exclusion constraints", definition.method);
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let mut index = declared(ctx, &self.table, &index_statement(definition))?;
        for (at, (_, symbol)) in definition.elements.iter().enumerate() {
            index.columns[at].exclusion =
                Some(operator(ctx, &self.table, &index, &index.columns[at], symbol)?);
        }
        for text in index.texts() {
            check_unique_part(ctx, &self.table, &parse_expression(&text.sql)?)?;
        }
        index.deferral = definition.deferral;
        index.name = match name {
            Some(name) if self.is_taken(&name) => {
                return Err(Error::new(
                    SqlState::DUPLICATE_TABLE,
                    format!("relation \"{name}\" already exists"),
                ));
            }
            Some(name) => self.check_constraint_name(&name).map(|()| name)?,
            None => choose(&self.table.name, &key::key_names(&self.table, &index), "excl", |name| {
                self.is_taken(name) || self.has_constraint(name)
            }),
        };
        let kind = ConstraintKind::Exclusion { index: index.id };
        self.table.constraints.push(Constraint { id: ctx.txn.new_oid(), name: index.name.clone(), kind });
        self.new_keys.push(index.id);
        self.table.indexes.push(index);
        Ok(())
    }
}

/// The CREATE INDEX that declares the same index without its operators.
fn index_statement(definition: &ExclusionDefinition) -> CreateIndex {
    CreateIndex {
        name: None,
        table: ObjectName(Vec::new()),
        only: false,
        unique: false,
        concurrently: false,
        if_not_exists: false,
        method: definition.method.clone(),
        columns: definition.elements.iter().map(|(key, _)| key.clone()).collect(),
        class_parameters: definition.class_parameters.clone(),
        include: definition.include.clone(),
        nulls_equal: false,
        parameters: definition.parameters.clone(),
        predicate: definition.predicate.clone(),
    }
}

/// The operator of a key. It has to exist for the key's type, be commutative, and belong to the key's operator class.
pub(in crate::ddl) fn operator(
    ctx: &StatementContext<'_>,
    table: &Table,
    index: &Index,
    key: &KeyColumn,
    symbol: &str,
) -> Result<ExclusionOperator> {
    use ExclusionOperator::{Adjacent, Equal, NotEqual, Overlaps};
    let (ty, operand) = (without_modifier(&table.type_of_key(key)), key_name(table, key, false));
    let is_btree = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash);
    let (family, members): (_, &[ExclusionOperator]) = match (&ty, key.declared_class()) {
        (_, Some("gist_trgm_ops")) => {
            return Err(Error::unsupported("an exclusion constraint over trigrams"));
        }
        _ if !can_exclude_by(&ty)
            || matches!(ty, SqlType::Tsvector | SqlType::Geometry(_))
            || !is_btree && matches!(ty, SqlType::Multirange(_)) =>
        {
            return Err(Error::unsupported(format!("an exclusion constraint over type {ty}")));
        }
        (SqlType::Int2 | SqlType::Int4 | SqlType::Int8, _) if is_btree => ("integer_ops", &[Equal]),
        _ if is_btree => (default_key_class(&ty).unwrap_or("text_ops"), &[Equal]),
        (SqlType::Range(_), _) => ("range_ops", &[Equal, Overlaps, Adjacent]),
        (SqlType::Inet | SqlType::Cidr, class) if class.is_some() || index.method == IndexMethod::SpGist => {
            ("network_ops", &[Equal, NotEqual, Overlaps])
        }
        _ if index.method == IndexMethod::SpGist => ("text_ops", &[Equal]),
        _ => (ScalarClass::of(&ty).map_or("", |class| class.name), &[Equal, NotEqual]),
    };
    if let Some(member) = ExclusionOperator::of(symbol).filter(|it| members.contains(it)) {
        return Ok(member);
    }
    key::bound(ctx, table, &parse_expression(&format!("{operand} {symbol} {operand}"))?, Clause::Transform)?;
    let operand_type = if matches!(ty, SqlType::Range(_)) { "anyrange".to_owned() } else { ty.to_string() };
    let (problem, detail) = match DIRECTED.contains(&symbol) {
        true => {
            ("commutative".to_owned(), "Only commutative operators can be used in exclusion constraints.")
        }
        false => (
            format!("a member of operator family \"{family}\""),
            "The exclusion operator must be related to the index operator class for the constraint.",
        ),
    };
    let message = format!("operator {symbol}({operand_type},{operand_type}) is not {problem}");
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail))
}
