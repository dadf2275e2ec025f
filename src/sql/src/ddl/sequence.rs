//! CREATE SEQUENCE and ALTER SEQUENCE, and the sequences behind serial and identity columns.

use super::constraint::skipping;
use super::done;
use super::names::{creation_schema, is_missing, is_taken, last_part, sequence, split, table};
use super::relation::new_schema;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{DataType, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{CatalogEdit, Sequence};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{AlterSequence, CreateSequence, SequenceOption};
use quiver_parser::{folded, sql_type};
use std::sync::Arc;

/// The `nextval` call for a sequence, as column defaults store it.
pub(super) fn next_value(schema: &str, name: &str) -> String {
    let name = match schema {
        "public" => quote_ident(name),
        schema => format!("{}.{}", quote_ident(schema), quote_ident(name)),
    };
    format!("nextval('{}'::regclass)", name.replace('\'', "''"))
}

/// The parsed options of a sequence.
#[derive(Clone, Debug, Default)]
pub(super) struct SequenceSpec {
    start: Option<i64>,
    increment: Option<i64>,
    min: Option<i64>,
    max: Option<i64>,
    cycle: bool,
    cache: Option<i64>,
    restart: Option<i64>,
    /// SEQUENCE NAME of an identity column.
    pub(super) name: Option<String>,
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

impl SequenceSpec {
    /// Reads the options that CREATE SEQUENCE shares with identity columns, and passes over the others.
    fn from_options(options: &[SequenceOption]) -> Result<SequenceSpec> {
        let mut spec = SequenceSpec::default();
        for option in options {
            match *option {
                SequenceOption::Increment(value) => spec.increment = Some(value),
                SequenceOption::Min(value) => spec.min = value,
                SequenceOption::Max(value) => spec.max = value,
                SequenceOption::Start(value) => spec.start = Some(value),
                SequenceOption::Restart(value) => spec.restart = value,
                SequenceOption::Cache(value) => spec.cache = Some(check_cache(value)?),
                SequenceOption::Cycle(cycle) => spec.cycle = cycle,
                _ => {}
            }
        }
        Ok(spec)
    }

    /// Reads the options of an identity column.
    pub(super) fn of_identity(options: &[SequenceOption]) -> Result<SequenceSpec> {
        let mut spec = SequenceSpec::from_options(options)?;
        for option in options {
            match option {
                // The sequence is always in its table's schema.
                SequenceOption::Name(name) => spec.name = Some(last_part(name)),
                SequenceOption::AsType(_) | SequenceOption::OwnedBy(_) => {
                    return Err(Error::unsupported("AS or OWNED BY in the options of an identity column"));
                }
                _ => {}
            }
        }
        Ok(spec)
    }

    /// The options of an existing sequence.
    pub(super) fn like(sequence: &Sequence) -> SequenceSpec {
        SequenceSpec {
            start: Some(sequence.start),
            increment: Some(sequence.increment),
            min: Some(sequence.min),
            max: Some(sequence.max),
            cycle: sequence.cycle,
            cache: sequence.cache,
            ..SequenceSpec::default()
        }
    }

    /// The edits that create a sequence which was built from these options.
    pub(super) fn edits(&self, ctx: &StatementContext<'_>, sequence: Sequence) -> Result<Vec<CatalogEdit>> {
        put_sequence(ctx, sequence, self.restart)
    }

    /// Builds and validates the sequence.
    pub(super) fn build(
        &self,
        id: TableId,
        schema: u32,
        name: &str,
        owner: u32,
        ty: &SqlType,
    ) -> Result<Sequence> {
        let increment = self.increment.unwrap_or(1);
        if increment == 0 {
            return Err(invalid("INCREMENT must not be zero".to_owned()));
        }
        let (low, high) = limits(ty);
        let min = self.min.unwrap_or(if increment > 0 { 1 } else { low });
        let max = self.max.unwrap_or(if increment > 0 { high } else { -1 });
        if max > high {
            return Err(invalid(format!("MAXVALUE ({max}) is out of range for sequence data type {ty}")));
        }
        if min < low {
            return Err(invalid(format!("MINVALUE ({min}) is out of range for sequence data type {ty}")));
        }
        if min >= max {
            return Err(invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
        }
        let start = self.start.unwrap_or(if increment > 0 { min } else { max });
        if start < min {
            return Err(invalid(format!("START value ({start}) cannot be less than MINVALUE ({min})")));
        }
        if start > max {
            return Err(invalid(format!("START value ({start}) cannot be greater than MAXVALUE ({max})")));
        }
        Ok(Sequence {
            id,
            schema,
            name: name.to_owned(),
            owner,
            ty: ty.clone(),
            start,
            increment,
            min,
            max,
            cycle: self.cycle,
            cache: self.cache,
            next: start,
            exhausted: false,
            owned_by: None,
        })
    }
}

fn limits(ty: &SqlType) -> (i64, i64) {
    match ty {
        SqlType::Int2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
        SqlType::Int4 => (i64::from(i32::MIN), i64::from(i32::MAX)),
        _ => (i64::MIN, i64::MAX),
    }
}

fn check_cache(size: i64) -> Result<i64> {
    if size < 1 { Err(invalid(format!("CACHE ({size}) must be greater than zero"))) } else { Ok(size) }
}

fn misplaced_name() -> Error {
    Error::new(SqlState::SYNTAX_ERROR, "invalid sequence option SEQUENCE NAME")
}

/// The edits that store a sequence and perhaps set its next value.
fn put_sequence(
    ctx: &StatementContext<'_>,
    sequence: Sequence,
    restart: Option<i64>,
) -> Result<Vec<CatalogEdit>> {
    if let Some(value) = restart.filter(|value| !(sequence.min..=sequence.max).contains(value)) {
        return Err(invalid(format!("RESTART value ({value}) is out of bounds")));
    }
    let (database, id) = (ctx.session.database_id, sequence.id);
    let mut edits = vec![CatalogEdit::PutSequence(database, Arc::new(sequence))];
    edits.extend(restart.map(|value| CatalogEdit::RestartSequence(database, id, Some(value))));
    Ok(edits)
}

/// CREATE SEQUENCE.
pub(super) async fn create_sequence(
    ctx: &mut StatementContext<'_>,
    create: &CreateSequence,
) -> Result<Outcome> {
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?;
    if is_taken(&ctx.txn.database(), schema.id, &name.name) {
        let message = format!("relation \"{}\" already exists", name.name);
        if create.if_not_exists {
            skipping(ctx, SqlState::DUPLICATE_TABLE, format!("{message}, skipping"));
            return done("CREATE SEQUENCE");
        }
        return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
    }
    let (mut ty, mut owned_by) = (SqlType::Int8, None);
    for option in &create.options {
        match option {
            SequenceOption::AsType(given) => ty = sequence_type(given)?,
            SequenceOption::OwnedBy(Some(column)) => owned_by = owner(ctx, column)?,
            SequenceOption::Name(_) => return Err(misplaced_name()),
            _ => {}
        }
    }
    let (id, spec) = (TableId(ctx.txn.new_oid()), SequenceSpec::from_options(&create.options)?);
    let sequence = Sequence { owned_by, ..spec.build(id, schema.id, &name.name, ctx.current_role(), &ty)? };
    let edits = spec.edits(ctx, sequence)?;
    ctx.txn.edit(edits).await?;
    done("CREATE SEQUENCE")
}

fn sequence_type(ty: &DataType) -> Result<SqlType> {
    match sql_type(ty)? {
        ty @ (SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => Ok(ty),
        _ => Err(invalid("sequence type must be smallint, integer, or bigint".to_owned())),
    }
}

/// `table.column` of OWNED BY.
fn owner(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Option<(TableId, ColumnId)>> {
    let parts: Vec<_> = name.0.iter().filter_map(|part| part.as_ident()).collect();
    let Some((column, of)) = parts.split_last() else { return Ok(None) };
    if of.is_empty() {
        if folded(column) == "none" {
            return Ok(None);
        }
        return Err(Error::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
            .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
    }
    let of = ObjectName::from(of.iter().map(|ident| (*ident).clone()).collect::<Vec<_>>());
    let table = table(ctx, &split(ctx, &of)?)?;
    let column = folded(column);
    let found = table.columns.iter().find(|found| !found.dropped && found.name == column);
    let found = found.ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{}\" does not exist", table.name),
        )
    })?;
    Ok(Some((table.id, found.id)))
}

/// The sequence with another type; 22023 if a bound does not fit.
pub(super) fn retyped(sequence: &Sequence, ty: &SqlType) -> Result<Sequence> {
    let changed = with_type(sequence, ty);
    check_limits(&changed).map(|()| changed)
}

/// A bound that was the limit of the old type becomes the limit of the new one.
fn with_type(sequence: &Sequence, ty: &SqlType) -> Sequence {
    let ((old_low, old_high), (low, high)) = (limits(&sequence.ty), limits(ty));
    let mut changed = sequence.clone();
    changed.ty = ty.clone();
    if sequence.max == old_high {
        changed.max = high;
    }
    if sequence.min == old_low {
        changed.min = low;
    }
    changed
}

fn check_limits(sequence: &Sequence) -> Result<()> {
    let (low, high) = limits(&sequence.ty);
    let outside = |what: &str, bound: i64| {
        invalid(format!("{what} ({bound}) is out of range for sequence data type {}", sequence.ty))
    };
    if sequence.max > high {
        return Err(outside("MAXVALUE", sequence.max));
    }
    if sequence.min < low {
        return Err(outside("MINVALUE", sequence.min));
    }
    Ok(())
}

/// ALTER SEQUENCE.
pub(super) async fn alter_sequence(ctx: &mut StatementContext<'_>, alter: &AlterSequence) -> Result<Outcome> {
    let found = match split(ctx, &alter.name) {
        Ok(name) => sequence(ctx, &name).ok_or_else(|| super::relation::is_no(ctx, &name, "sequence")),
        Err(error) => Err(error),
    };
    let found = match found {
        Err(error) if alter.if_exists && is_missing(&error) => {
            let message = format!("relation \"{}\" does not exist, skipping", last_part(&alter.name));
            skipping(ctx, SqlState::UNDEFINED_TABLE, message);
            return done("ALTER SEQUENCE");
        }
        found => found?,
    };
    let edits = altered(ctx, &found, &alter.changes)?;
    ctx.txn.edit(edits).await?;
    done("ALTER SEQUENCE")
}

/// The edits that apply changes to a sequence.
pub(super) fn altered(
    ctx: &StatementContext<'_>,
    found: &Sequence,
    changes: &[SequenceOption],
) -> Result<Vec<CatalogEdit>> {
    let mut changed = found.clone();
    let (mut restart, mut min, mut max) = (None, None, None);
    for change in changes {
        match change {
            SequenceOption::RenameTo(ident) => {
                let new = folded(ident);
                if is_taken(&ctx.txn.database(), changed.schema, &new) {
                    return Err(Error::new(
                        SqlState::DUPLICATE_TABLE,
                        format!("relation \"{new}\" already exists"),
                    ));
                }
                changed.name = new;
            }
            SequenceOption::SetSchema(ident) => {
                let moved = new_schema(&ctx.txn.database(), changed.schema, ident, &[&changed.name])?;
                changed.schema = moved.unwrap_or(changed.schema);
            }
            SequenceOption::OwnerTo(owner) => changed.owner = super::names::new_owner(ctx, owner)?,
            SequenceOption::Cache(size) => changed.cache = Some(check_cache(*size)?),
            SequenceOption::Name(_) => return Err(misplaced_name()),
            SequenceOption::Restart(value) => restart = Some(*value),
            SequenceOption::Start(value) => changed.start = *value,
            SequenceOption::Increment(0) => return Err(invalid("INCREMENT must not be zero".to_owned())),
            SequenceOption::Increment(value) => changed.increment = *value,
            SequenceOption::Min(value) => min = Some(*value),
            SequenceOption::Max(value) => max = Some(*value),
            SequenceOption::Cycle(cycle) => changed.cycle = *cycle,
            SequenceOption::OwnedBy(column) => {
                changed.owned_by = match column {
                    Some(column) => owner(ctx, column)?,
                    None => None,
                };
                let table = found.owned_by.and_then(|(id, _)| ctx.txn.database().tables.get(&id).cloned());
                let mut identities = table.iter().flat_map(|it| &it.columns).filter_map(|it| it.identity);
                if changed.owned_by != found.owned_by && identities.any(|it| it.sequence == found.id) {
                    let message = "cannot change ownership of identity sequence";
                    return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
            }
            SequenceOption::AsType(ty) => changed = with_type(&changed, &sequence_type(ty)?),
        }
    }
    // NO MINVALUE and NO MAXVALUE depend on the type and the direction, which a later option may have changed.
    let (low, high) = limits(&changed.ty);
    let (low, high) = if changed.increment > 0 { (1, high) } else { (low, -1) };
    changed.min = min.map_or(changed.min, |value| value.unwrap_or(low));
    changed.max = max.map_or(changed.max, |value| value.unwrap_or(high));
    check_limits(&changed)?;
    if changed.min >= changed.max {
        return Err(invalid(format!(
            "MINVALUE ({}) must be less than MAXVALUE ({})",
            changed.min, changed.max
        )));
    }
    let restart = restart.map(|value| value.unwrap_or(changed.start));
    put_sequence(ctx, changed, restart)
}
