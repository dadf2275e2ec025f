//! Parses CREATE AGGREGATE.

use crate::cursor::Cursor;
use crate::ddl::{AggregateClauses, CreateRoutine, ParameterDefinition, RoutineOption, RoutineStatement};
use quiver_base::{Error, Result};
use quiver_catalog::ParameterMode;

/// The options that only offer PostgreSQL faster ways to the same result.
const HINTS: [&str; 16] = [
    "combinefunc",
    "deserialfunc",
    "finalfunc_modify",
    "mfinalfunc",
    "mfinalfunc_extra",
    "mfinalfunc_modify",
    "minitcond",
    "minvfunc",
    "msfunc",
    "msspace",
    "mstype",
    "parallel",
    "serialfunc",
    "sortop",
    "sspace",
    "hypothetical",
];

impl Cursor<'_> {
    /// The rest of CREATE, if it is about an aggregate.
    pub(super) fn create_aggregate(&mut self) -> Result<Option<RoutineStatement>> {
        let Some(or_replace) = self.choose(&[("aggregate", false), ("or replace aggregate", true)]) else {
            return Ok(None);
        };
        let name = self.object_name()?;
        // The form of PostgreSQL 8.1 names its one input among the options.
        if self.is_ahead(2, "=") && !(0..self.remaining()).any(|ahead| self.is_ahead(ahead, "basetype =")) {
            let message = "aggregate input type must be specified";
            return Err(Error::new(quiver_base::SqlState::INVALID_FUNCTION_DEFINITION, message));
        }
        let mut parameters =
            if self.is_ahead(2, "=") || self.take("( * )") { Vec::new() } else { self.aggregate_inputs()? };
        let mut clauses = AggregateClauses::default();
        self.parenthesized(|cursor| cursor.aggregate_option(&mut clauses, &mut parameters))?;
        Ok(Some(RoutineStatement::Create(CreateRoutine {
            name,
            or_replace,
            is_procedure: false,
            parameters,
            result: None,
            returns_set: false,
            options: vec![RoutineOption::Aggregate(Box::new(clauses))],
        })))
    }

    fn aggregate_inputs(&mut self) -> Result<Vec<ParameterDefinition>> {
        self.expect("(")?;
        let inputs = if self.is("order by") { Vec::new() } else { self.list(Self::parameter_definition)? };
        if self.is("order by") {
            return Err(Error::unsupported("a user-defined ordered-set aggregate"));
        }
        self.expect(")").map(|()| inputs)
    }

    fn aggregate_option(
        &mut self,
        clauses: &mut AggregateClauses,
        inputs: &mut Vec<ParameterDefinition>,
    ) -> Result<()> {
        let (start, name) = (self.at, self.name()?);
        let has_value = self.take("=");
        match name.trim_end_matches('1') {
            "sfunc" => clauses.transition = Some(self.function_option()?),
            "finalfunc" => clauses.finish = Some(self.function_option()?),
            "stype" => clauses.state = Some(self.type_reference()?),
            "initcond" => clauses.initial = Some(self.value()?),
            "finalfunc_extra" => {
                clauses.finish_takes_inputs = !has_value
                    || !matches!(self.value()?.to_ascii_lowercase().as_str(), "false" | "off" | "0");
            }
            "parallel" if has_value => {
                let word = self.value()?.to_ascii_lowercase();
                if !matches!(word.as_str(), "safe" | "restricted" | "unsafe") {
                    let message = "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE";
                    return Err(self.invalid_at(start, message));
                }
                clauses.parallel = (word != "unsafe").then_some(word);
            }
            "basetype" if self.is("any") || self.is_quoted_any() => self.at += 1,
            "basetype" => {
                let ty = self.type_reference()?;
                inputs.push(ParameterDefinition {
                    name: String::new(),
                    mode: ParameterMode::In,
                    ty,
                    default: None,
                });
            }
            hint if HINTS.contains(&hint) => {
                while !self.at_end() && !self.is_any(&[",", ")"]) {
                    if self.is("(") { self.skip_parentheses()? } else { self.at += 1 }
                }
            }
            _ => return Err(self.invalid_at(start, format!("aggregate attribute \"{name}\" not recognized"))),
        }
        Ok(())
    }

    /// Whether the next name or string is `any`, which stands for no input.
    fn is_quoted_any(&mut self) -> bool {
        let start = self.at;
        let is_any = self.name_or_string().is_ok_and(|it| it.eq_ignore_ascii_case("any"));
        self.at = start;
        is_any
    }

    /// The name of a function, which may be followed by a list of types without meaning.
    fn function_option(&mut self) -> Result<datafusion::sql::sqlparser::ast::ObjectName> {
        let name = self.object_name()?;
        if self.is("(") { self.skip_parentheses() } else { Ok(()) }.map(|()| name)
    }
}
