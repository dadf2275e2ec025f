//! Domain constraints, which are checked for written rows and for casts.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::contains;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{filter, is_not_null, take};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::physical_plan::PhysicalExpr;
use quiver_base::{Error, MultiArrays, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Domain, Table};
use quiver_functions::Function;
use quiver_parser::parse_expression;
use quiver_types::from_datafusion;
use quiver_types::oids::relation_of_row_type;
use std::sync::Arc;

/// The conditions of all domains in a type, ready to evaluate.
#[derive(Debug)]
pub struct DomainChecks {
    ty: SqlType,
    own: Option<Conditions>,
    /// The checks of an array's items, or those of attributes with their positions.
    parts: Vec<(usize, DomainChecks)>,
}

impl DomainChecks {
    /// Compiles the conditions of a domain, without those of its items and attributes.
    pub fn new(binder: &Binder, domain: &Arc<Domain>) -> Result<DomainChecks> {
        Ok(DomainChecks {
            ty: domain.base.clone(),
            own: Some(Conditions::new(binder, domain)?),
            parts: Vec::new(),
        })
    }

    /// Compiles the conditions of a type, if it has domains. `declared` is its oid if it is a domain or an array of one.
    ///
    /// The row type of a table has none here. Its values mostly come from the table, whose rows need not fulfil a condition that
    /// is NOT VALID or that depends on the time. Casts check the rows that they build.
    pub fn of(binder: &Binder, ty: &SqlType, declared: Option<u32>) -> Result<Option<DomainChecks>> {
        let (database, mut parts) = (&binder.database, Vec::new());
        match ty {
            _ if database.domains.is_empty() => {}
            _ if ty.is_array() => {
                parts.extend(Self::of(binder, ty.leaf(), database.item_domain(declared))?.map(|it| (0, it)));
            }
            SqlType::Record(row)
                if let Some(composite) = row.oid.and_then(|oid| database.composites.get(&oid)) =>
            {
                for (at, (name, ty)) in row.fields.iter().enumerate() {
                    parts.extend(
                        Self::of(binder, ty, composite.domains.get(name).copied())?.map(|it| (at, it)),
                    );
                }
            }
            _ => {}
        }
        let own = database.domain_chain(declared).next().map(|it| Conditions::new(binder, it)).transpose()?;
        Ok((own.is_some() || !parts.is_empty()).then(|| DomainChecks { ty: ty.clone(), own, parts }))
    }

    /// Compiles the conditions of the columns of a table's row type, or of an array of such rows. Other types have those of
    /// [`Self::of`].
    pub(in crate::bind) fn of_new_value(
        binder: &Binder,
        ty: &SqlType,
        declared: Option<u32>,
    ) -> Result<Option<DomainChecks>> {
        let (SqlType::Record(row), Some(table)) = (ty.leaf(), table_of(binder, ty)) else {
            return Self::of(binder, ty, declared);
        };
        let mut parts = Vec::new();
        if ty.is_array() {
            parts.extend(Self::of_new_value(binder, ty.leaf(), None)?.map(|it| (0, it)));
        } else {
            for (at, (name, ty)) in row.fields.iter().enumerate() {
                let column = table.columns.iter().find(|it| !it.dropped && it.name == *name);
                parts.extend(Self::of(binder, ty, column.and_then(|it| it.domain))?.map(|it| (at, it)));
            }
        }
        Ok((!parts.is_empty()).then(|| DomainChecks { ty: ty.clone(), own: None, parts }))
    }

    /// Compiles the conditions that the columns of every stored row of a table fulfil, if `ty` is its row type. A variable can be
    /// checked against these wherever its values come from. The others are NOT VALID, or may have changed their result since a
    /// row was stored.
    pub fn of_stored_row(binder: &Binder, ty: &SqlType) -> Result<Option<DomainChecks>> {
        if ty.is_array() || table_of(binder, ty).is_none() {
            return Ok(None);
        }
        Ok(Self::of_new_value(binder, ty, None)?.and_then(Self::lasting))
    }

    /// As [`Self::of_stored_row`], for any row that a `record` variable can hold. If the row type has no name, `domains` has
    /// the domain of each of its first fields.
    pub fn of_record(binder: &Binder, ty: &SqlType, domains: &[Option<u32>]) -> Result<Option<DomainChecks>> {
        let fields = match ty {
            SqlType::Record(row) if row.oid.is_none() => &row.fields,
            _ => return Ok(Self::of_new_value(binder, ty, None)?.and_then(Self::lasting)),
        };
        let mut parts = Vec::new();
        for (at, (_, field)) in fields.iter().enumerate() {
            // A query can return a value in another Arrow type than its domain has, and only numerics are converted.
            let is_readable = |oid: &u32| {
                binder.database.domains.get(oid).is_none_or(|domain| {
                    matches!(field, SqlType::Numeric(_)) || domain.base.arrow_type() == field.arrow_type()
                })
            };
            let declared = domains.get(at).copied().flatten().filter(is_readable);
            parts.extend(Self::of(binder, field, declared)?.map(|it| (at, it)));
        }
        Ok(DomainChecks { ty: ty.clone(), own: None, parts }.lasting())
    }

    fn lasting(self) -> Option<DomainChecks> {
        let own = self.own.and_then(|mut own| {
            own.checks.retain(|check| check.is_lasting);
            // An outer join can put NULL into a column of any domain.
            (!own.checks.is_empty()).then_some(Conditions { not_null: false, ..own })
        });
        let parts: Vec<_> = self.parts.into_iter().filter_map(|(at, it)| Some((at, it.lasting()?))).collect();
        (own.is_some() || !parts.is_empty()).then_some(DomainChecks { ty: self.ty, own, parts })
    }

    /// Fails unless a new condition for a domain can be evaluated.
    pub fn validate(binder: &Binder, domain: &Domain, sql: &str) -> Result<()> {
        compiled(binder, domain, sql, false).map(drop)
    }

    /// The checks of a row's field at a position.
    pub fn of_field(&self, at: usize) -> Option<&DomainChecks> {
        self.parts.iter().find(|(place, _)| *place == at).map(|(_, checks)| checks)
    }

    /// The highest volatility among the conditions.
    fn volatility(&self) -> Volatility {
        let own = self.own.iter().map(|own| own.volatility);
        own.chain(self.parts.iter().map(|(_, part)| part.volatility())).max().unwrap_or(Volatility::Immutable)
    }

    /// Raises 23502 or 23514 for values that violate the constraints of the type.
    pub fn check(&self, values: &ArrayRef) -> Result<()> {
        self.check_with(values, Self::check)
    }

    /// As [`Self::check`], for a variable. Its attributes and items are assigned one by one, and are NULL until then.
    pub fn check_assigned(&self, values: &ArrayRef) -> Result<()> {
        self.check_with(values, |checks, part| checks.check_assigned(&filter(part, &is_not_null(part)?)?))
    }

    fn check_with(&self, values: &ArrayRef, check_part: fn(&Self, &ArrayRef) -> Result<()>) -> Result<()> {
        for (at, checks) in &self.parts {
            let part = match values.as_struct_opt() {
                Some(rows) if !self.ty.is_array() => filter(rows.column(*at), &is_not_null(rows)?)?,
                _ => {
                    let arrays = MultiArrays::of(values, &self.ty)?;
                    let places = (0..values.len()).flat_map(|row| arrays.places(row)).map(|it| it as u32);
                    take(arrays.values(), &places.collect::<UInt32Array>(), None)?
                }
            };
            check_part(checks, &quiver_base::numeric::convert(&part, &checks.ty.arrow_type())?)?;
        }
        self.own.iter().try_for_each(|own| own.check(values))
    }
}

/// The conditions of one domain and of those over which it is defined.
#[derive(Debug)]
struct Conditions {
    domain: Arc<Domain>,
    not_null: bool,
    /// A schema with the single column that the conditions call VALUE.
    schema: SchemaRef,
    checks: Vec<Condition>,
    volatility: Volatility,
}

#[derive(Debug)]
struct Condition {
    name: String,
    expr: Arc<dyn PhysicalExpr>,
    /// Whether all stored values of the domain fulfil it.
    is_lasting: bool,
}

impl Conditions {
    fn new(binder: &Binder, domain: &Arc<Domain>) -> Result<Conditions> {
        let chain: Vec<_> =
            std::iter::once(domain).chain(binder.database.domain_chain(domain.parent)).collect();
        let (mut checks, mut volatility) = (Vec::new(), Volatility::Immutable);
        // PostgreSQL checks those of the innermost domain first, and those of one domain in the order of their names.
        for level in chain.iter().rev() {
            let first = checks.len();
            for check in &level.checks {
                let (expr, own) = compiled(binder, domain, &check.sql, true)?;
                let is_lasting = own == Volatility::Immutable && !check.is_unvalidated;
                checks.push(Condition { name: check.name.clone(), expr, is_lasting });
                volatility = volatility.max(own);
            }
            checks[first..].sort_by(|a, b| a.name.cmp(&b.name));
        }
        let not_null = chain.iter().any(|it| it.not_null);
        Ok(Conditions {
            domain: domain.clone(),
            not_null,
            schema: Arc::new(value_schema(domain)),
            checks,
            volatility,
        })
    }

    fn check(&self, values: &ArrayRef) -> Result<()> {
        let name = &self.domain.name;
        if self.not_null && values.null_count() > 0 {
            let message = format!("domain {name} does not allow null values");
            return Err(Error::new(SqlState::NOT_NULL_VIOLATION, message).with_data_type(name));
        }
        if self.checks.is_empty() {
            return Ok(());
        }
        let column = quiver_base::numeric::convert(values, self.schema.field(0).data_type())?;
        let batch = RecordBatch::try_new(self.schema.clone(), vec![column])?;
        for Condition { name: constraint, expr, .. } in &self.checks {
            let passes = expr.evaluate(&batch).and_then(|it| it.into_array(values.len()));
            if passes.map_err(from_datafusion)?.as_boolean().iter().any(|passes| passes == Some(false)) {
                let message = format!("value for domain {name} violates check constraint \"{constraint}\"");
                return Err(Error::new(SqlState::CHECK_VIOLATION, message)
                    .with_data_type(name)
                    .with_constraint(constraint));
            }
        }
        Ok(())
    }
}

fn value_schema(domain: &Domain) -> Schema {
    Schema::new(vec![domain.base.field("value", true)])
}

fn compiled(
    binder: &Binder,
    domain: &Domain,
    sql: &str,
    is_stored: bool,
) -> Result<(Arc<dyn PhysicalExpr>, Volatility)> {
    let schema = DFSchema::try_from(value_schema(domain)).map_err(from_datafusion)?;
    // As in PostgreSQL, VALUE has the collation of the base type, not that of the domain.
    let mut analyzer = Analyzer { is_stored, ..Analyzer::over(binder, &schema) };
    // A condition can cast to its own domain, or to a type that contains it.
    const DEPTH_MAX: u8 = 16;
    let (condition, depth) = (parse_expression(sql)?, &binder.reads.domain_depth);
    if *depth.lock() >= DEPTH_MAX {
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    *depth.lock() += 1;
    let expr = analyzer.expression(&condition, Clause::Check);
    *depth.lock() -= 1;
    let expr = binder.boolean(expr?, &schema, "CHECK")?;
    let varies = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable);
    // PostgreSQL takes no check for volatile.
    let volatility = if contains(&expr, varies) { Volatility::Stable } else { Volatility::Immutable };
    Ok((binder.engine.bind_expr(&binder.state, expr, &schema)?, volatility))
}

/// The first word in the names of the functions that [`checked`] calls.
const CHECK_PREFIX: &str = "domain ";

/// A value that has been cast to a type, with the checks of the type's domains. See [`DomainChecks::of`] for `declared`.
pub(in crate::bind) fn checked(
    binder: &Binder,
    value: Expr,
    ty: &SqlType,
    declared: Option<u32>,
) -> Result<Expr> {
    if binder.database.domains.is_empty() || binder.is_resolving() {
        return Ok(value);
    }
    let calls = binder.reads.calls.lock().len();
    let Some(checks) = DomainChecks::of_new_value(binder, ty, declared)? else { return Ok(value) };
    // A check that calls the interpreter must stay out of the filter cache and of storage's threads.
    let has_call = binder.reads.calls.lock().len() > calls;
    let volatility = if has_call { Volatility::Volatile } else { checks.volatility() };
    let name = format!("{CHECK_PREFIX}{}", declared.unwrap_or_else(|| quiver_types::oids::told_oid(ty)));
    let function = Function::new(&name, volatility, ty.clone(), move |args| {
        let values = args.array(0).clone();
        checks.check(&values).map(|()| values)
    });
    Ok(function.udf().call(vec![value]))
}

/// The table that has this type, or the type of its items, as its row type.
pub(in crate::bind) fn table_of<'a>(binder: &'a Binder, ty: &SqlType) -> Option<&'a Arc<Table>> {
    let SqlType::Record(row) = ty.leaf() else { return None };
    binder.database.tables.get(&TableId(relation_of_row_type(row.oid?)?.0))
}

/// The oid of the type whose domains an expression checks, if it is the result of a cast to that type.
pub fn checked_type(value: &Expr) -> Option<u32> {
    let Expr::ScalarFunction(call) = value else { return None };
    call.name().strip_prefix(CHECK_PREFIX)?.parse().ok()
}
