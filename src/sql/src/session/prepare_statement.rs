//! The statements PREPARE and EXECUTE.

use super::Session;
use super::extended::already_prepared;
use super::prepared::Prepared;
use super::rows::RowSource;
use super::run::{Executed, Step};
use crate::nested_execute::check_argument_count;
use crate::outcome::Outcome;
use crate::plan_cache::Usage;
use crate::statement::Analyzed;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::{TypeNames, can_assign};
use quiver_analyzer::context::ParamValue;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::domain_of;
use quiver_functions::quote_ident;
use quiver_parser::{Parsed, parse_type};
use quiver_types::decode::{InputStyle, value_from_text};
use quiver_types::encode::ColumnEncoder;
use quiver_types::{Clock, without_modifier};
use quiver_wire::backend;
use quiver_wire::connection::Connection;
use std::sync::Arc;

impl Session {
    pub(super) async fn prepare_named(
        &mut self,
        conn: &mut Connection,
        name: String,
        types: &[String],
        statement: Parsed,
        step: &Step,
    ) -> Result<()> {
        if self.statements.has(&name) {
            return Err(already_prepared(&name));
        }
        let mut declared = Vec::new();
        for ty in types {
            declared.push(self.type_named(conn, ty).await?);
        }
        let query = step.query.to_string();
        let prepared = self.prepare(conn, Arc::new(statement), &declared, query, true).await?;
        let names = TypeNames::new(self.names()?.system.database.clone(), self.settings.search_path());
        let domain = |(at, ty): (usize, &String)| Some((at, names.declared_domain(&parse_type(ty).ok()?)?));
        let domains = types.iter().enumerate().filter_map(domain).collect();
        self.statements.put(name, Prepared { domains, ..prepared });
        Ok(())
    }

    /// Analyses the statement of PREPARE, or takes over the analysis and the plans of a deallocated one with the same text. Statements
    /// that exist at the same time share nothing, so that each has its own counts in `pg_prepared_statements`.
    pub(super) async fn analyze_for_prepare(
        &mut self,
        conn: &mut Connection,
        parsed: Arc<Parsed>,
        declared: &[Option<SqlType>],
    ) -> Result<Analyzed> {
        let usage = Usage::Prepared(declared.to_vec());
        let Some(mut known) = self.recall(conn, &parsed.sql, &usage).await? else {
            let analyzed = self.analyze(conn, parsed, declared).await?;
            self.remember(&analyzed.parsed.sql, &usage, &analyzed);
            return Ok(analyzed);
        };
        if self.statements.uses(&known) {
            return self.analyze(conn, parsed, declared).await;
        }
        known.restart_counts();
        // The position of the text in its query string may be another one.
        known.parsed = parsed;
        Ok(known)
    }

    /// Checks the arguments of EXECUTE against the domains of their parameters. A query does that, because a check may call functions.
    async fn check_domains(
        &mut self,
        conn: &mut Connection,
        domains: &[(usize, u32)],
        (params, types): (&[ParamValue], &[SqlType]),
        step: &Step,
    ) -> Result<()> {
        let database = self.names()?.system.database.clone();
        let cast = |&(at, oid): &(usize, u32)| {
            let domain = database.domains.get(&domain_of(oid))?;
            let (schema, brackets) =
                (database.schemas.get(&domain.schema)?, if domain.oid == oid { "" } else { "[]" });
            Some(format!(
                "CAST(${} AS {}.{}{brackets})",
                at + 1,
                quote_ident(&schema.name),
                quote_ident(&domain.name)
            ))
        };
        let casts: Vec<String> = domains.iter().filter_map(cast).collect();
        let types: Vec<_> = types.iter().cloned().map(Some).collect();
        let analyzed = self.analyze_text(conn, &format!("SELECT {}", casts.join(", ")), &types).await?;
        self.first_row(conn, &analyzed, params, step).await.map(drop)
    }

    /// Runs a query that has been made of the arguments of EXECUTE.
    async fn first_row(
        &mut self,
        conn: &mut Connection,
        query: &Analyzed,
        params: &[ParamValue],
        step: &Step,
    ) -> Result<(SchemaRef, RecordBatch)> {
        let executed = self.execute(conn, query, params, step, None).await?;
        let Executed { outcome: Outcome::Rows { schema, rows, .. }, watch } = executed else {
            return Err(Error::internal("arguments gave no row"));
        };
        let mut source = RowSource::new(schema.clone(), rows, watch);
        let row = source.next_guarded(&mut conn.input, &self.info, 1).await?;
        Ok((schema, row.ok_or_else(|| Error::internal("arguments gave no row"))?))
    }

    /// Resolves a type name by analysing a cast of NULL to it.
    async fn type_named(&mut self, conn: &mut Connection, text: &str) -> Result<Option<SqlType>> {
        if text.eq_ignore_ascii_case("unknown") {
            return Ok(None);
        }
        let analyzed = self.analyze_text(conn, &format!("SELECT CAST(NULL AS {text})"), &[]).await?;
        let field = analyzed.columns.as_ref().and_then(|columns| columns.fields().first().cloned());
        // PostgreSQL ignores the precision of a parameter, and the operators of `numeric` expect none.
        let plain =
            |ty: SqlType| if matches!(ty.leaf(), SqlType::Numeric(_)) { without_modifier(&ty) } else { ty };
        Ok(field.and_then(|field| SqlType::of_field(&field)).map(plain))
    }

    async fn analyze_text(
        &mut self,
        conn: &mut Connection,
        sql: &str,
        params: &[Option<SqlType>],
    ) -> Result<Analyzed> {
        let parsed = quiver_parser::parse(sql)?.pop().ok_or_else(|| Error::internal("nothing to analyse"))?;
        self.ensure_transaction()?;
        self.analyze_given(conn, Arc::new(parsed), params).await
    }

    pub(super) async fn execute_named(
        &mut self,
        conn: &mut Connection,
        name: &str,
        arguments: &[String],
        step: &Step,
    ) -> Result<Executed> {
        let prepared = self.find_prepared(name)?;
        let types = &prepared.analyzed.params;
        check_argument_count(name, types.len(), arguments.len())?;
        let mut given = types.clone();
        let params = self.evaluate(conn, arguments, &mut given, step).await?;
        if !prepared.domains.is_empty() {
            self.check_domains(conn, &prepared.domains, (&params, &given), step).await?;
        }
        let widened = (given != *types).then(|| prepared.analyzed.with_parameter_types(given));
        if !matches!(
            prepared.analyzed.parsed.statement,
            quiver_parser::Statement::Plannable(_) | quiver_parser::Statement::Historical(_)
        ) {
            return Err(Error::unsupported("EXECUTE of a statement of the session"));
        }
        // Do not measure the query that evaluated the arguments.
        self.forget_run();
        self.execute(conn, widened.as_ref().unwrap_or(&prepared.analyzed), &params, step, None).await
    }

    /// Values of expressions, as parameters of these types. The type of an array of several dimensions is replaced.
    async fn evaluate(
        &mut self,
        conn: &mut Connection,
        arguments: &[String],
        types: &mut [SqlType],
        step: &Step,
    ) -> Result<Vec<ParamValue>> {
        self.ensure_transaction()?;
        let input = self.settings.input_style(self.info.transaction_start_us());
        if let Some(values) = literal_values(arguments, types, &input) {
            return Ok(values);
        }
        let mut analyzed = self.analyze_text(conn, &format!("SELECT {}", arguments.join(", ")), &[]).await?;
        if let Some(converted) = converted_numbers(&analyzed, arguments, types) {
            analyzed = self.analyze_text(conn, &format!("SELECT {}", converted.join(", ")), &[]).await?;
        }
        let (schema, row) = self.first_row(conn, &analyzed, &[], step).await?;
        let found = backend::column_types(&schema)?;
        let output = self.settings.output_style().portable();
        let mut params = Vec::with_capacity(types.len());
        for ((array, found), ty) in row.columns().iter().zip(&found).zip(types) {
            let encoder = ColumnEncoder::new(found, array, &output)?;
            if encoder.is_null(0) {
                params.push(ScalarValue::try_from(&ty.arrow_type()).map_err(quiver_types::from_datafusion)?);
                continue;
            }
            // Through the text form, as an assignment cast does.
            let mut text = Vec::new();
            encoder.text(0, &mut text)?;
            let (text, is_name) = (quiver_types::decode::utf8(&text)?, quiver_types::oids::shows_name(ty));
            params.push(
                if is_name {
                    self.named_value(ty, text, &input)
                } else {
                    parameter_value(&ty.clone(), |ty| value_from_text(ty, text, &input), |wider| *ty = wider)
                }
                .map_err(|error| match *found == SqlType::Text || can_assign(found, ty) {
                    true => error,
                    false => {
                        let number = params.len() + 1;
                        let message = format!(
                            "parameter ${number} of type {found} cannot be coerced to the expected type {ty}"
                        );
                        Error::new(SqlState::DATATYPE_MISMATCH, message)
                    }
                })?,
            );
        }
        Ok(params)
    }
}

/// The values of the arguments of EXECUTE, if all are plain strings or integers and so need no query. `None` also for an invalid value,
/// whose error the query reports.
fn literal_values(arguments: &[String], types: &[SqlType], input: &InputStyle) -> Option<Vec<ParamValue>> {
    let value = |(argument, ty): (&String, &SqlType)| {
        let (text, is_plain) = match argument.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
            Some(text) => (text, !text.contains(['\'', '\\']) && !quiver_types::oids::shows_name(ty)),
            None => {
                let is_integer = matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
                (argument.as_str(), is_integer && argument.bytes().all(|byte| byte.is_ascii_digit()))
            }
        };
        if is_plain { value_from_text(ty, text, input).ok() } else { None }
    };
    arguments.iter().zip(types).map(value).collect()
}

/// The value of a parameter. An array that has too many dimensions for `ty` is read as a [`SqlType::MultiArray`], which is passed to `widen`.
pub(super) fn parameter_value(
    ty: &SqlType,
    read: impl Fn(&SqlType) -> Result<ParamValue>,
    widen: impl FnOnce(SqlType),
) -> Result<ParamValue> {
    read(ty).or_else(|error| {
        let is_refused = error.state() == SqlState::FEATURE_NOT_SUPPORTED;
        let wider = ty.with_any_dimensions().filter(|_| is_refused).ok_or(error)?;
        read(&wider).inspect(|_| widen(wider))
    })
}

/// Adds casts to the numeric arguments of EXECUTE whose types differ from their parameters'. Returns `None` if none needs a cast.
fn converted_numbers(analyzed: &Analyzed, arguments: &[String], types: &[SqlType]) -> Option<Vec<String>> {
    let is_number = |ty: &SqlType| {
        use SqlType::{Float4, Float8, Int2, Int4, Int8, Numeric};
        matches!(ty, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric(..))
    };
    let columns = analyzed.columns.as_ref()?;
    let found = columns.fields().iter().map(|field| SqlType::of_field(field));
    let differs = |(found, ty): (Option<SqlType>, &SqlType)| {
        found.is_some_and(|found| found != *ty && is_number(&found) && is_number(ty))
    };
    let differs: Vec<bool> = found.zip(types).map(differs).collect();
    if !differs.contains(&true) {
        return None;
    }
    let converted = arguments.iter().zip(types).zip(differs).map(|((argument, ty), differs)| match differs {
        true => format!("CAST(({argument}) AS {ty})"),
        false => argument.clone(),
    });
    Some(converted.collect())
}
