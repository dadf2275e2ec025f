//! Parses CALL, and CREATE, ALTER and DROP of functions and procedures.

use crate::Statement;
use crate::cursor::Cursor;
use crate::ddl::{
    CreateRoutine, GrantKind, ParameterDefinition, RoutineOption, RoutineStatement, TypeReference,
};
use datafusion::sql::sqlparser::ast::{self, DataType};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Language, ParameterMode, RoutineVolatility};
use std::mem::discriminant;

const MODES: [(&str, ParameterMode); 5] = [
    ("in out", ParameterMode::InOut),
    ("inout", ParameterMode::InOut),
    ("in", ParameterMode::In),
    ("out", ParameterMode::Out),
    ("variadic", ParameterMode::Variadic),
];

const FLAGS: [(&str, RoutineOption); 12] = [
    ("immutable", RoutineOption::Volatility(RoutineVolatility::Immutable)),
    ("stable", RoutineOption::Volatility(RoutineVolatility::Stable)),
    ("volatile", RoutineOption::Volatility(RoutineVolatility::Volatile)),
    ("strict", RoutineOption::Strict(true)),
    ("returns null on null input", RoutineOption::Strict(true)),
    ("called on null input", RoutineOption::Strict(false)),
    ("security definer", RoutineOption::Definer(true)),
    ("security invoker", RoutineOption::Definer(false)),
    ("external security definer", RoutineOption::Definer(true)),
    ("external security invoker", RoutineOption::Definer(false)),
    ("leakproof", RoutineOption::Leakproof(true)),
    ("not leakproof", RoutineOption::Leakproof(false)),
];

impl Cursor<'_> {
    pub(super) fn call_statement(&mut self) -> Result<Statement> {
        let start = self.at;
        self.object_name()?;
        self.skip_parentheses()?;
        match crate::query::expression(self.since(start))? {
            ast::Expr::Function(call) => Ok(Statement::Plannable(Box::new(ast::Statement::Call(call)))),
            _ => Err(self.invalid_at(start, "CALL needs the name of a procedure")),
        }
    }

    pub(super) fn routine_kind(&mut self) -> Option<GrantKind> {
        self.choose(&[
            ("function", GrantKind::Function),
            ("procedure", GrantKind::Procedure),
            ("routine", GrantKind::Routine),
            ("aggregate", GrantKind::Aggregate),
        ])
    }

    /// The rest of CREATE, if it is about a routine.
    pub(super) fn create_routine(&mut self) -> Result<Option<RoutineStatement>> {
        let or_replace = self.is("or replace");
        let kinds = [
            ("function", false),
            ("or replace function", false),
            ("procedure", true),
            ("or replace procedure", true),
        ];
        let Some(is_procedure) = self.choose(&kinds) else { return Ok(None) };
        let name = self.object_name()?;
        let mut parameters =
            if self.take("( )") { Vec::new() } else { self.parenthesized(Self::parameter_definition)? };
        let (mut result, mut returns_set) = (None, false);
        if !is_procedure && self.take("returns table") {
            if parameters.iter().any(|it| it.mode.is_output()) {
                return Err(Error::new(
                    SqlState::SYNTAX_ERROR,
                    "OUT and INOUT arguments aren't allowed in TABLE functions",
                ));
            }
            returns_set = true;
            parameters.extend(self.parenthesized(|cursor| {
                let (name, ty) = (cursor.name()?, cursor.type_reference()?);
                Ok(ParameterDefinition { name, mode: ParameterMode::Table, ty, default: None })
            })?);
        } else if !is_procedure && !self.is("returns null") && self.take("returns") {
            returns_set = self.take("setof");
            result = Some(self.type_reference()?);
        }
        let options = self.routine_options(Self::definition_clause)?;
        Ok(Some(RoutineStatement::Create(CreateRoutine {
            name,
            or_replace,
            is_procedure,
            parameters,
            result,
            returns_set,
            options,
        })))
    }

    pub(super) fn parameter_definition(&mut self) -> Result<ParameterDefinition> {
        let (mut mode, mut name) = (self.choose(&MODES), String::new());
        let start = self.at;
        let is_unnamed =
            self.skip_type().is_ok() && self.is_any(&[",", ")", "%", "default", "=", "order by"]);
        self.at = start;
        if !is_unnamed {
            name = self.name()?;
            mode = mode.or_else(|| self.choose(&MODES));
        }
        let ty = self.type_reference()?;
        let default = self.take_any(&["default", "="]).map(|_| self.expression()).transpose()?;
        Ok(ParameterDefinition { name, mode: mode.unwrap_or(ParameterMode::In), ty, default })
    }

    pub(crate) fn type_reference(&mut self) -> Result<TypeReference> {
        let start = self.at;
        match self.object_name() {
            Ok(name) if self.take("% type") => Ok(TypeReference::Of(name)),
            Ok(name) if self.take("% rowtype") => {
                Ok(TypeReference::Named(DataType::Custom(name, Vec::new())))
            }
            _ => {
                self.at = start;
                self.data_type().map(TypeReference::Named)
            }
        }
    }

    fn routine_options(
        &mut self,
        clause: fn(&mut Self) -> Result<RoutineOption>,
    ) -> Result<Vec<RoutineOption>> {
        let mut options = Vec::new();
        while !self.at_end() && !self.is("restrict") {
            let (start, option) = (self.at, clause(self)?);
            if !matches!(option, RoutineOption::Setting(_))
                && options.iter().any(|it| discriminant(it) == discriminant(&option))
            {
                return Err(self.invalid_at(start, "conflicting or redundant options"));
            }
            options.push(option);
        }
        Ok(options)
    }

    fn definition_clause(&mut self) -> Result<RoutineOption> {
        self.refuse_clauses("CREATE FUNCTION", &["window", "transform", "support"])?;
        match self.take_any(&["as", "return", "begin atomic", "language"]) {
            Some("as") if self.is_ahead(1, ",") => Err(Error::unsupported("a function in language c")),
            Some("as") => self.string().map(RoutineOption::Body),
            Some("return") => Ok(RoutineOption::StandardBody(vec![format!(
                "SELECT {}",
                crate::text_of(&self.last_expression()?)
            )])),
            Some("begin atomic") => self.atomic_body().map(RoutineOption::StandardBody),
            Some(_) => match self.name_or_string()?.as_str() {
                "sql" => Ok(RoutineOption::Language(Language::Sql)),
                "plpgsql" => Ok(RoutineOption::Language(Language::Plpgsql)),
                other => Err(Error::unsupported(format!("a function in language {other}"))),
            },
            None => self.routine_property(),
        }
    }

    fn atomic_body(&mut self) -> Result<Vec<String>> {
        let mut statements = Vec::new();
        while !self.take("end") {
            let (verb, start) = (if self.take("return") { "SELECT " } else { "" }, self.at);
            while !self.at_end() && !self.is(";") {
                self.at += 1;
            }
            statements.extend((self.at > start).then(|| format!("{verb}{}", self.since(start).sql().1)));
            self.expect(";")?;
        }
        self.expect_end().map(|()| statements)
    }

    /// A clause that CREATE and ALTER share.
    fn routine_property(&mut self) -> Result<RoutineOption> {
        self.refuse_clauses(
            "ALTER FUNCTION",
            &["support", "depends on extension", "no depends on extension"],
        )?;
        if let Some((_, flag)) = FLAGS.into_iter().find(|(phrase, _)| self.take(phrase)) {
            return Ok(flag);
        }
        if let Some(change) = self.setting_change()? {
            return Ok(RoutineOption::Setting(change));
        }
        match self.expect_any(&["parallel", "cost", "rows"])? {
            "parallel" => self.expect_any(&["safe", "restricted", "unsafe"]).map(RoutineOption::Parallel),
            word => match self.number()?.parse::<f64>() {
                Ok(number) if number > 0.0 => {
                    Ok(if word == "cost" { RoutineOption::Cost(number) } else { RoutineOption::Rows(number) })
                }
                _ => Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("{} must be positive", word.to_uppercase()),
                )),
            },
        }
    }

    /// The rest of ALTER, if it is about a routine.
    pub(super) fn alter_routine(&mut self) -> Result<Option<RoutineStatement>> {
        let Some(kind) = self.routine_kind() else { return Ok(None) };
        let routine = self.routine()?;
        let options = match self.take_any(&["rename to", "owner to", "set schema"]) {
            Some("rename to") => vec![RoutineOption::Rename(self.name()?)],
            Some("owner to") => vec![RoutineOption::Owner(self.role_spec()?)],
            Some(_) => vec![RoutineOption::Schema(self.name()?)],
            None if self.at_end() || self.is("restrict") => return Err(self.syntax_error()),
            None => {
                let options = self.routine_options(Self::routine_property)?;
                self.take("restrict");
                options
            }
        };
        Ok(Some(RoutineStatement::Alter { kind, routine, options }))
    }

    /// The rest of DROP, if it is about routines.
    pub(super) fn drop_routine(&mut self) -> Result<Option<RoutineStatement>> {
        let Some(kind) = self.routine_kind() else { return Ok(None) };
        let (if_exists, routines) = (self.take("if exists"), self.list(Self::routine)?);
        Ok(Some(RoutineStatement::Drop { kind, routines, if_exists, cascade: self.cascade() }))
    }
}
