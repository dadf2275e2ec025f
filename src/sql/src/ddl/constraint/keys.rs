//! PRIMARY KEY and UNIQUE: constraints that are unique indexes.

use super::TableMaker;
use crate::ddl::index::class::{Method, key_options, options_of};
use crate::ddl::names::choose;
use datafusion::sql::sqlparser::ast::{Ident, ReplicaIdentity};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState, SqlType};
use quiver_catalog::{Column, Constraint, ConstraintKind, Index, IndexMethod, KeyColumn};
use quiver_parser::ddl::KeyDefinition;
use quiver_parser::folded;
use quiver_pg_catalog::{REPLICA_IDENTITY, REPLICA_IDENTITY_KEY, replica_identity_key};

impl TableMaker {
    pub(in crate::ddl) fn add_key(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: Option<String>,
        definition: &KeyDefinition,
    ) -> Result<()> {
        let primary = definition.primary;
        self.check_one_primary(primary)?;
        let mut columns: Vec<String> = definition.columns.iter().map(folded).collect();
        let keys = self.keys(&columns)?;
        let included: Vec<String> = definition.include.iter().map(folded).collect();
        let include =
            included.iter().map(|name| Ok(self.key_column(name)?.id)).collect::<Result<Vec<_>>>()?;
        columns.extend(included);
        let options = key_options(Method::BTree, options_of(&definition.parameters)?)?;
        let mut name = name;
        if include.is_empty()
            && !definition.nulls_equal
            && definition.deferral.is_never()
            && self.is_double(&mut name, &keys, &columns, primary)
        {
            return Ok(());
        }
        let name = match name {
            Some(name) if self.is_taken(&name) => {
                return Err(Error::new(
                    SqlState::DUPLICATE_TABLE,
                    format!("relation \"{name}\" already exists"),
                ));
            }
            Some(name) => self.check_constraint_name(&name).map(|()| name)?,
            None if primary => choose(&self.table.name, "", "pkey", |name| self.is_taken(name)),
            None => choose(&self.table.name, &columns.join("_"), "key", |name| {
                self.is_taken(name) || self.has_constraint(name)
            }),
        };
        let index = IndexId(ctx.txn.new_oid());
        if primary {
            for key in &keys {
                self.column_mut(key.column).not_null = true;
                self.new_not_null.push(key.column);
            }
        }
        self.table.indexes.push(Index {
            id: index,
            name: name.clone(),
            method: IndexMethod::BTree,
            columns: keys,
            unique: true,
            options,
            predicate: None,
            include,
            nulls_equal: definition.nulls_equal,
            deferral: definition.deferral,
        });
        let kind = match primary {
            true => ConstraintKind::PrimaryKey { index },
            false => ConstraintKind::Unique { index },
        };
        self.table.constraints.push(Constraint { id: ctx.txn.new_oid(), name, kind });
        self.new_keys.push(index);
        Ok(())
    }

    /// Merges duplicate keys in CREATE TABLE, where `x int UNIQUE PRIMARY KEY` is one constraint with the name given to either
    /// clause. Returns true if an existing key makes the new one redundant. A new primary key instead replaces the unique key on
    /// the same columns, and the result is false.
    fn is_double(
        &mut self,
        name: &mut Option<String>,
        keys: &[KeyColumn],
        columns: &[String],
        primary: bool,
    ) -> bool {
        let is_same = |index: &Index| {
            index.unique
                && !index.nulls_equal
                && index.deferral.is_never()
                && index.predicate.is_none()
                && index.include.is_empty()
                && index.columns == keys
        };
        let Some(at) = self.table.indexes.iter().position(is_same).filter(|_| self.table.version == 0) else {
            return false;
        };
        let found = &mut self.table.indexes[at];
        let chosen = [(String::new(), "pkey"), (columns.join("_"), "key")];
        let is_chosen =
            chosen.iter().any(|(of, kind)| found.name == choose(&self.table.name, of, kind, |_| false));
        if primary {
            let found = self.table.indexes.remove(at);
            self.new_keys.retain(|key| *key != found.id);
            self.table.constraints.retain(|it| it.kind != ConstraintKind::Unique { index: found.id });
            *name = name.take().or((!is_chosen).then_some(found.name));
            return false;
        }
        if let Some(name) = name.take().filter(|_| is_chosen) {
            let old = std::mem::replace(&mut found.name, name.clone());
            let own = self.table.constraints.iter_mut().find(|it| it.name == old);
            own.into_iter().for_each(|constraint| constraint.name.clone_from(&name));
        }
        true
    }

    /// Fails with 42P16 for a second primary key.
    pub(in crate::ddl) fn check_one_primary(&self, primary: bool) -> Result<()> {
        let has_primary =
            self.table.constraints.iter().any(|c| matches!(c.kind, ConstraintKind::PrimaryKey { .. }));
        if primary && has_primary {
            return Err(Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("multiple primary keys for table \"{}\" are not allowed", self.table.name),
            ));
        }
        Ok(())
    }

    /// `PRIMARY KEY USING INDEX` and `UNIQUE USING INDEX`: a unique index becomes that of a constraint, and takes its name.
    pub(in crate::ddl) fn add_key_of_index(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: Option<String>,
        index: &Ident,
        primary: bool,
        deferral: quiver_catalog::Deferral,
    ) -> Result<()> {
        let old = folded(index);
        let at = self.table.indexes.iter().position(|index| index.name == old);
        let at = at.ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("index \"{old}\" does not exist"))
        })?;
        let (index, id) = (&self.table.indexes[at], self.table.indexes[at].id);
        let kinds = [ConstraintKind::Unique { index: id }, ConstraintKind::PrimaryKey { index: id }];
        if self.table.constraint_of(id).is_some() {
            let message = format!("index \"{old}\" is already associated with a constraint");
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let problem = match index {
            _ if !index.unique => Some(format!("\"{old}\" is not a unique index")),
            _ if index.columns.iter().any(|key| key.expression.is_some()) => {
                Some(format!("index \"{old}\" contains expressions"))
            }
            _ if index.predicate.is_some() => Some(format!("\"{old}\" is a partial index")),
            _ => index.columns.iter().position(|key| key.descending || key.nulls_first).map(|at| {
                format!("index \"{old}\" column number {} does not have default sorting behavior", at + 1)
            }),
        };
        if let Some(message) = problem {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail("Cannot create a primary key or unique constraint using such an index."));
        }
        self.check_one_primary(primary)?;
        let name = name.unwrap_or_else(|| old.clone());
        if name != old && self.is_taken(&name) || self.has_constraint(&name) {
            return Err(Error::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
        }
        for key in self.table.indexes[at].columns.clone().into_iter().filter(|_| primary) {
            self.column_mut(key.column).not_null = true;
            self.new_not_null.push(key.column);
        }
        self.table.indexes[at].name.clone_from(&name);
        self.table.indexes[at].deferral = deferral;
        let kind = kinds[usize::from(primary)].clone();
        self.table.constraints.push(Constraint { id: ctx.txn.new_oid(), name, kind });
        Ok(())
    }

    /// REPLICA IDENTITY, which the catalog shows and nothing else reads.
    pub(in crate::ddl) fn set_replica_identity(
        &mut self,
        ctx: &StatementContext<'_>,
        identity: &ReplicaIdentity,
    ) -> Result<()> {
        let mut key = None;
        let letter = match identity {
            ReplicaIdentity::Default => None,
            ReplicaIdentity::Nothing => Some("n"),
            ReplicaIdentity::Full => Some("f"),
            ReplicaIdentity::Index(name) => {
                let name = folded(name);
                let index = crate::ddl::tables::cluster::own_index(ctx, &self.table, &name)?;
                if !index.unique {
                    let message = format!("cannot use non-unique index \"{name}\" as replica identity");
                    return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                key = Some(replica_identity_key(index));
                Some("i")
            }
        };
        self.table.options.retain(|(name, _)| name != REPLICA_IDENTITY && name != REPLICA_IDENTITY_KEY);
        self.table.options.extend(key.map(|key| (REPLICA_IDENTITY_KEY.to_owned(), key)));
        self.table.options.extend(letter.map(|letter| (REPLICA_IDENTITY.to_owned(), letter.to_owned())));
        Ok(())
    }

    fn key_column(&self, name: &str) -> Result<&Column> {
        let missing = || {
            Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" named in key does not exist"))
        };
        self.column(name).ok_or_else(missing)
    }

    /// Resolves key columns by name. Fails with 42703 for an unknown column, 42701 for a repeated one, and 42704 for a type
    /// without an order.
    pub(in crate::ddl) fn keys(&self, columns: &[String]) -> Result<Vec<KeyColumn>> {
        let mut keys: Vec<KeyColumn> = Vec::with_capacity(columns.len());
        for name in columns {
            let column = self.key_column(name)?;
            if keys.iter().any(|key| key.column == column.id) {
                return Err(Error::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{name}\" appears twice in unique constraint"),
                ));
            }
            if matches!(column.ty, SqlType::Json | SqlType::Jsonpath | SqlType::Bm25query) {
                return Err(Error::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("data type {} has no default operator class for access method \"btree\"", column.ty),
                )
                .with_hint("You must specify an operator class for the index or define a default operator class for the data type."));
            }
            keys.push(KeyColumn::ascending(column.id));
        }
        Ok(keys)
    }
}
