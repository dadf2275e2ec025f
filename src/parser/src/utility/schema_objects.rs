//! Parses the statements about collations, statistics objects, operators and casts.

use crate::cursor::{Cursor, is_operator};
use crate::ddl::{CreateStatistics, Ddl, ObjectChange, ObjectOption, ObjectReference, ObjectStatement};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::CastUse;
use quiver_catalog::SchemaObjectKind::{self, Cast, Collation, Operator, Statistics};

impl Cursor<'_> {
    /// The rest of a statement that begins with `verb`, if it is about such an object.
    pub(super) fn schema_object(&mut self, verb: &str) -> Result<Option<Ddl>> {
        if self.is_any(&["operator class", "operator family"]) || verb == "alter" && self.is("cast") {
            return Ok(None);
        }
        let kinds =
            [("collation", Collation), ("statistics", Statistics), ("operator", Operator), ("cast", Cast)];
        let Some(kind) = self.choose(&kinds) else { return Ok(None) };
        let statement = match (verb, kind) {
            ("create", Collation) => {
                let (if_not_exists, name) = (self.take("if not exists"), self.object_name()?);
                let options = match self.clause("from", Self::object_name)? {
                    None => self.parenthesized(Self::object_option)?,
                    source => vec![("from".to_owned(), source)],
                };
                ObjectStatement::CreateCollation { name, if_not_exists, options }
            }
            ("create", Statistics) => self.create_statistics()?,
            ("create", Operator) => self.create_operator()?,
            ("create", Cast) => self.create_cast()?,
            ("alter", _) => self.alter_object(kind)?,
            ("drop", _) => {
                let (if_exists, objects) =
                    (self.take("if exists"), self.list(|it| it.object_reference(kind))?);
                ObjectStatement::Drop { kind, objects, if_exists, cascade: self.cascade() }
            }
            _ => {
                let object = self.object_reference(kind)?;
                self.expect("is")?;
                ObjectStatement::Comment(object, (!self.take("null")).then(|| self.string()).transpose()?)
            }
        };
        Ok(Some(Ddl::SchemaObject(statement)))
    }

    fn create_statistics(&mut self) -> Result<ObjectStatement> {
        let if_not_exists = self.take("if not exists");
        let name = (if_not_exists || !self.is_any(&["on", "("])).then(|| self.object_name()).transpose()?;
        let kinds = self.optional_names()?.iter().map(crate::folded).collect();
        self.expect("on")?;
        let keys = self.list(|cursor| match cursor.key()? {
            (key, None) => Ok(key),
            _ => Err(cursor.syntax_error()),
        })?;
        self.expect("from")?;
        let table = (!self.is("(")).then(|| self.relation()).transpose()?.filter(|_| self.at_end());
        let (table, _) = table.ok_or_else(|| {
            Error::unsupported("CREATE STATISTICS from anything but the name of one relation")
        })?;
        Ok(ObjectStatement::CreateStatistics(CreateStatistics { name, if_not_exists, kinds, keys, table }))
    }

    fn create_operator(&mut self) -> Result<ObjectStatement> {
        let (name, mut operands, mut options) = (self.operator_name()?, [None, None], Vec::new());
        // An expression would be read with the first token of such a symbol, followed by a prefix operator.
        let is_split = self.token_range(self.at - 1..self.at).len() > 1
            || crate::idents(&name).last().is_some_and(|it| it.value != self.previous());
        let is_misread = is_split && !self.previous().ends_with(['=', '<', '>', '*']);
        self.parenthesized(|cursor| match cursor.choose(&[("leftarg =", 0), ("rightarg =", 1)]) {
            Some(_) if cursor.is("setof") => Err(Error::new(
                SqlState::INVALID_FUNCTION_DEFINITION,
                "SETOF type not allowed for operator argument",
            )),
            Some(side) => cursor.type_reference().map(|ty| operands[side] = Some(ty)),
            None => cursor.object_option().map(|option| options.push(option)),
        })?;
        if is_misread && operands.iter().all(Option::is_some) {
            return Err(Error::unsupported(format!("an operator with the symbol {name}")));
        }
        Ok(ObjectStatement::CreateOperator {
            operator: ObjectReference { kind: Operator, name, operands },
            options,
        })
    }

    fn create_cast(&mut self) -> Result<ObjectStatement> {
        let cast = self.object_reference(Cast)?;
        let function = match self.expect_any(&["with function", "with inout", "without function"])? {
            "with function" => Some(self.routine()?),
            "with inout" => None,
            _ => return Err(Error::unsupported("a cast WITHOUT FUNCTION")),
        };
        let context =
            self.choose(&[("as implicit", CastUse::Implicit), ("as assignment", CastUse::Assignment)]);
        Ok(ObjectStatement::CreateCast { cast, function, context: context.unwrap_or(CastUse::Explicit) })
    }

    fn alter_object(&mut self, kind: SchemaObjectKind) -> Result<ObjectStatement> {
        let (if_exists, object) =
            (kind == Statistics && self.take("if exists"), self.object_reference(kind)?);
        let actions: &[&str] = match kind {
            Statistics if if_exists => &["set statistics"],
            Statistics => &["owner to", "set schema", "rename to", "set statistics"],
            Collation => &["owner to", "set schema", "rename to", "refresh version"],
            Operator => &["owner to", "set schema", "set"],
            Cast => &[],
        };
        let change = match self.expect_any(actions)? {
            "owner to" => ObjectChange::Owner(self.role_spec()?),
            "set schema" => ObjectChange::SetSchema(self.name()?),
            "rename to" => ObjectChange::Rename(self.name()?),
            "set statistics" => ObjectChange::SetStatistics(self.integer()?),
            "refresh version" => ObjectChange::RefreshVersion,
            _ => ObjectChange::SetOptions(self.parenthesized(Self::object_option)?),
        };
        Ok(ObjectStatement::Alter { object, if_exists, change })
    }

    fn object_reference(&mut self, kind: SchemaObjectKind) -> Result<ObjectReference> {
        if kind == Cast {
            let mut type_after =
                |word: &str| self.expect(word).and_then(|()| self.type_reference()).map(Some);
            let operands = [type_after("(")?, type_after("as")?];
            return self.expect(")").map(|()| ObjectReference {
                kind,
                name: ObjectName(Vec::new()),
                operands,
            });
        }
        if kind != Operator {
            return Ok(ObjectReference { kind, name: self.object_name()?, operands: [None, None] });
        }
        let name = self.operator_name()?;
        self.expect("(")?;
        let left = (!self.take("none")).then(|| self.type_reference()).transpose()?;
        if self.is(")") {
            return Err(self
                .invalid_at(self.at, "missing argument")
                .with_hint("Use NONE to denote the missing argument of a unary operator."));
        }
        self.expect(",")?;
        let right = (left.is_none() || !self.take("none")).then(|| self.type_reference()).transpose()?;
        self.expect(")").map(|()| ObjectReference { kind, name, operands: [left, right] })
    }

    /// A symbol that may have a schema.
    fn operator_name(&mut self) -> Result<ObjectName> {
        let (mut parts, mut symbol) = (Vec::new(), String::new());
        while self.is_name(0) {
            parts.push(self.ident()?);
            self.expect(".")?;
        }
        // A sign is always a lexeme of its own.
        while is_operator(self.keyword(0)) && !self.is("=>") {
            symbol.push_str(self.keyword(0));
            self.at += 1;
        }
        if symbol.is_empty() {
            return Err(self.syntax_error());
        }
        parts.push(Ident::with_quote('"', symbol));
        Ok(parts.into())
    }

    fn object_option(&mut self) -> Result<ObjectOption> {
        let name = self.name()?;
        let value = self.clause("=", |cursor| match cursor.clause("operator (", Self::operator_name)? {
            Some(operator) => cursor.expect(")").map(|()| operator),
            None if cursor.is_name(0) => cursor.object_name(),
            None if is_operator(cursor.keyword(0)) => cursor.operator_name(),
            None => Ok(vec![Ident::with_quote('"', cursor.value()?)].into()),
        })?;
        Ok((name, value))
    }
}
