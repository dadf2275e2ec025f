//! ALTER TABLE in a partition tree. Actions on columns are refused for a partition, and repeated on each partition of the named table.

use super::attach::{attach, detach};
use super::key::{key_columns, no_storage_parameters};
use crate::ddl::tables::alter::alter_found;
use crate::ddl::tables::validation::verify_referrers;
use datafusion::sql::sqlparser::ast::{DataType, Ident};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Column, Constraint, ConstraintKind, Database, Table};
use quiver_parser::ddl::{
    AlterRelation, ColumnAction, ColumnConstraint, ColumnDefinition, ConstraintDefinition, TableAction,
    TableConstraint,
};
use quiver_parser::{StorageChange, cut, folded, parse_expression, serial};
use quiver_pg_catalog::live_columns;
use std::sync::Arc;

/// ALTER TABLE of any table.
pub(in crate::ddl) async fn alter_tree(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    alter: &AlterRelation,
) -> Result<()> {
    match alter.actions.as_slice() {
        [TableAction::AttachPartition { partition, bound }] => {
            return attach(ctx, table, partition, bound).await;
        }
        [TableAction::DetachPartition { partition, mode }] => {
            return detach(ctx, table, partition, *mode).await;
        }
        _ => {}
    }
    let database = ctx.txn.database();
    let partitions = database.descendants(table.id);
    for action in &alter.actions {
        check_partition(&database, table, action)?;
        check_partitioned(table, &partitions, action)?;
        if alter.only && !partitions.is_empty() {
            check_only(table, &partitions, action)?;
            if matches!(action, TableAction::TriggerFiring(..))
                && table.triggers.iter().any(|it| it.is_per_row)
            {
                return Err(Error::unsupported(
                    "enabling or disabling the triggers of ONLY a partitioned table",
                ));
            }
        }
    }
    alter_found(ctx, table, &alter.actions).await?;
    let altered = ctx.txn.database().tables.get(&table.id).cloned();
    let Some(altered) = altered.filter(|_| !alter.only && !partitions.is_empty()) else { return Ok(()) };
    let repeated = alter.actions.iter().filter_map(|action| repeated(table, &altered, action).transpose());
    let repeated = repeated.collect::<Result<Vec<_>>>()?;
    for partition in partitions.iter().filter(|_| !repeated.is_empty()) {
        let Some(partition) = ctx.txn.database().tables.get(&partition.id).cloned() else { continue };
        alter_found(ctx, &partition, &repeated).await?;
    }
    for partitioned in std::iter::once(&altered).chain(&partitions).filter(|it| it.is_partitioned()) {
        let retyped: Vec<_> = repeated
            .iter()
            .filter_map(|action| match action {
                TableAction::AlterColumn(name, ColumnAction::SetType { .. }) => {
                    column(partitioned, name).map(|it| it.id)
                }
                _ => None,
            })
            .collect();
        verify_referrers(ctx, partitioned, &retyped).await?;
    }
    Ok(())
}

fn column<'a>(table: &'a Table, name: &Ident) -> Option<&'a Column> {
    live_columns(table).into_iter().find(|column| column.name == cut(&folded(name)))
}

fn constraint<'a>(table: &'a Table, name: &Ident) -> Option<&'a Constraint> {
    table.constraints.iter().find(|constraint| constraint.name == cut(&folded(name)))
}

fn is_check(constraint: &Constraint) -> bool {
    matches!(constraint.kind, ConstraintKind::Check { .. })
}

fn invalid(message: impl Into<String>) -> Result<()> {
    Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message))
}

/// Refuses an action that would make a partition differ from its parent.
fn check_partition(database: &Database, table: &Table, action: &TableAction) -> Result<()> {
    let Some(parent) = database.ancestors(table).next() else { return Ok(()) };
    let inherited = |name: &Ident| {
        let own = constraint(table, name)?;
        parent.constraints.iter().find(|theirs| Some(theirs.id) == table.parent_constraint(own.id))
    };
    match action {
        TableAction::AddColumn { .. } => {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
        }
        TableAction::DropColumn { name, .. } if let Some(it) = column(parent, name) => {
            invalid(format!("cannot drop inherited column \"{}\"", it.name))
        }
        TableAction::RenameColumn { old, .. } if let Some(it) = column(parent, old) => {
            invalid(format!("cannot rename inherited column \"{}\"", it.name))
        }
        TableAction::AlterColumn(name, action) if let Some(it) = column(parent, name) => match action {
            ColumnAction::SetType { .. } => invalid(format!("cannot alter inherited column \"{}\"", it.name)),
            ColumnAction::DropNotNull if it.not_null => {
                invalid(format!("column \"{}\" is marked NOT NULL in parent table", it.name))
            }
            ColumnAction::DropExpression { .. } if it.generated.is_some() => {
                invalid("cannot drop generation expression from inherited column")
            }
            _ => Ok(()),
        },
        TableAction::DropConstraint { name, .. } if inherited(name).is_some() => invalid(format!(
            "cannot drop inherited constraint \"{}\" of relation \"{}\"",
            folded(name),
            table.name
        )),
        TableAction::RenameConstraint { old, .. } if inherited(old).is_some_and(is_check) => {
            invalid(format!("cannot rename inherited constraint \"{}\"", folded(old)))
        }
        TableAction::AlterConstraint { name, .. } if inherited(name).is_some() => {
            let message =
                format!("cannot alter constraint \"{}\" on relation \"{}\"", folded(name), table.name);
            Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("You may alter the constraint it derives from, instead."))
        }
        _ => Ok(()),
    }
}

/// Refuses an action that a partitioned table does not have.
fn check_partitioned(table: &Arc<Table>, partitions: &[Arc<Table>], action: &TableAction) -> Result<()> {
    let refuse_key = |name: &Ident, verb: &str| {
        let is_keyed = |it: &&Arc<Table>| {
            column(it, name).is_some_and(|column| key_columns(it).any(|key| key == column.id))
        };
        let Some(keyed) = std::iter::once(table).chain(partitions).find(is_keyed) else { return Ok(()) };
        invalid(format!(
            "cannot {verb} column \"{}\" because it is part of the partition key of relation \"{}\"",
            folded(name),
            keyed.name
        ))
    };
    let is_identity = |it: &ColumnConstraint| matches!(it, ColumnConstraint::Identity { .. });
    match action {
        _ if !table.is_partitioned() => Ok(()),
        TableAction::DropColumn { name, .. } => refuse_key(name, "drop"),
        TableAction::AlterColumn(name, ColumnAction::SetType { .. }) => refuse_key(name, "alter"),
        TableAction::Storage(StorageChange::Table(change)) if !change.resets => Err(no_storage_parameters()),
        TableAction::AddColumn { definition, .. }
            if !partitions.is_empty() && definition.constraints.iter().any(is_identity) =>
        {
            invalid("cannot recursively add identity column to table that has child tables")
        }
        TableAction::AddConstraint(TableConstraint {
            definition: ConstraintDefinition::KeyOfIndex { .. },
            ..
        }) => {
            let message = "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables";
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        TableAction::AddConstraint(TableConstraint {
            definition: ConstraintDefinition::ForeignKey(key),
            not_valid: true,
            ..
        }) => {
            let message = format!(
                "cannot add NOT VALID foreign key on partitioned table \"{}\" referencing relation \"{}\"",
                table.name,
                crate::ddl::names::last_part(&key.table)
            );
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail("This feature is not yet supported on partitioned tables."))
        }
        _ => Ok(()),
    }
}

/// Refuses an action with ONLY that the partitions would have to follow.
fn check_only(table: &Table, partitions: &[Arc<Table>], action: &TableAction) -> Result<()> {
    let without_only =
        |message: &str| invalid(message).map_err(|error| error.with_hint("Do not specify the ONLY keyword."));
    let (added, removed) = (
        "constraint must be added to child tables too",
        "cannot remove constraint from only the partitioned table when partitions exist",
    );
    let is_nullable_below =
        |name: &Ident| partitions.iter().any(|it| column(it, name).is_some_and(|column| !column.not_null));
    match action {
        TableAction::AddColumn { .. } => invalid("column must be added to child tables too"),
        TableAction::DropColumn { name, .. } if column(table, name).is_some() => {
            without_only("cannot drop column from only the partitioned table when partitions exist")
        }
        TableAction::RenameColumn { old, .. } => {
            invalid(format!("inherited column \"{}\" must be renamed in child tables too", folded(old)))
        }
        TableAction::AlterColumn(name, action) => match action {
            ColumnAction::SetType { .. } => invalid(format!(
                "type of inherited column \"{}\" must be changed in child tables too",
                folded(name)
            )),
            ColumnAction::SetNotNull if is_nullable_below(name) => without_only(added),
            ColumnAction::DropNotNull => without_only(removed),
            ColumnAction::DropExpression { .. } => {
                let message = "ALTER TABLE / DROP EXPRESSION must be applied to child tables too";
                Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        },
        TableAction::AddConstraint(constraint) => match &constraint.definition {
            ConstraintDefinition::Check(_) => invalid(added),
            ConstraintDefinition::Key(key) if key.primary && key.columns.iter().any(is_nullable_below) => {
                without_only(added)
            }
            ConstraintDefinition::ForeignKey(key) => {
                let referenced = crate::ddl::names::last_part(&key.table);
                let message = format!(
                    "cannot use ONLY for foreign key on partitioned table \"{}\" referencing relation \"{referenced}\"",
                    table.name
                );
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            _ => Ok(()),
        },
        TableAction::DropConstraint { name, .. } if constraint(table, name).is_some_and(is_check) => {
            without_only(removed)
        }
        TableAction::RenameConstraint { old, .. } if constraint(table, old).is_some_and(is_check) => {
            invalid(format!("inherited constraint \"{}\" must be renamed in child tables too", folded(old)))
        }
        _ => Ok(()),
    }
}

/// The action by which a partition follows one that has turned the table `before` into `after`. Indexes and constraints follow separately.
fn repeated(before: &Table, after: &Table, action: &TableAction) -> Result<Option<TableAction>> {
    Ok(match action {
        TableAction::AddColumn { definition, .. } => {
            let added =
                column(after, &definition.name).filter(|it| usize::from(it.id.0) > before.columns.len());
            let own = added.map(|added| own_definition(definition, added)).transpose()?;
            own.map(|definition| TableAction::AddColumn { definition, if_not_exists: false })
        }
        TableAction::DropColumn { name, .. } if column(before, name).is_none() => None,
        TableAction::AlterColumn(
            _,
            ColumnAction::AddIdentity { .. }
            | ColumnAction::SetIdentity { .. }
            | ColumnAction::DropIdentity { .. },
        ) => None,
        TableAction::DropColumn { .. }
        | TableAction::RenameColumn { .. }
        | TableAction::AlterColumn(..)
        | TableAction::Storage(StorageChange::Column(..)) => Some(action.clone()),
        _ => None,
    })
}

/// The definition of an added column for a partition, which has no constraints or sequence of its own.
fn own_definition(definition: &ColumnDefinition, added: &Column) -> Result<ColumnDefinition> {
    let mut own = definition.clone();
    own.constraints.retain(|constraint| !matches!(constraint, ColumnConstraint::Table(_)));
    if let (Some(ty), Some(default)) = (serial(&definition.data_type), &added.default) {
        own.data_type = match ty {
            SqlType::Int2 => DataType::SmallInt(None),
            SqlType::Int4 => DataType::Integer(None),
            _ => DataType::BigInt(None),
        };
        own.constraints
            .extend([ColumnConstraint::NotNull, ColumnConstraint::Default(parse_expression(&default.sql)?)]);
    }
    Ok(own)
}
