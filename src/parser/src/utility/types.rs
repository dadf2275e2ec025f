//! Parses the statements that create or alter enum types, composite types, range types and domains.

use crate::cursor::Cursor;
use crate::ddl::{
    AttributeChange, ColumnConstraint, ConstraintDefinition, CreateDomain, CreateRange, Ddl, DomainChange,
    LabelPosition, TableConstraint, TypeChange,
};
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, ObjectName};
use quiver_base::{Error, Result, SqlState};

impl Cursor<'_> {
    pub(super) fn create_type(&mut self) -> Result<Ddl> {
        let name = self.object_name()?;
        if self.is("as (") {
            self.expect("as")?;
            let attribute = |this: &mut Self| Ok((this.ident()?, this.attribute_type()?));
            let attributes = if self.take("( )") { Vec::new() } else { self.parenthesized(attribute)? };
            return Ok(Ddl::CreateComposite { name, attributes });
        }
        if self.take("as range") {
            return self.create_range(name);
        }
        let missing = self.is("(").then_some("a base type");
        if let Some(kind) = missing.or(self.at_end().then_some("a shell type")) {
            return Err(Error::unsupported(format!("CREATE TYPE of {kind}")));
        }
        self.expect("as enum")?;
        let labels = if self.take("( )") { Vec::new() } else { self.parenthesized(Self::string)? };
        Ok(Ddl::CreateEnum { name, labels })
    }

    fn create_range(&mut self, name: ObjectName) -> Result<Ddl> {
        let invalid = |message: &str| Error::new(SqlState::SYNTAX_ERROR, message);
        let (mut subtype, mut collation, mut difference, mut multirange) = (None, None, None, None);
        self.parenthesized(|this| {
            let option = if this.take("collation") { "collation".to_owned() } else { this.name()? };
            this.expect("=")?;
            let is_repeated = match option.as_str() {
                "subtype" => subtype.replace(this.data_type()?).is_some(),
                "collation" => collation.replace(this.object_name()?).is_some(),
                "subtype_diff" => difference.replace(this.object_name()?).is_some(),
                "multirange_type_name" => match this.data_type()? {
                    DataType::Custom(name, _) => multirange.replace(name).is_some(),
                    built_in => {
                        let message = format!("type \"{}\" already exists", crate::sql_type(&built_in)?);
                        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
                    }
                },
                "canonical" | "subtype_opclass" => {
                    return Err(Error::unsupported(format!("{option} of a range type")));
                }
                _ => return Err(invalid(&format!("type attribute \"{option}\" not recognized"))),
            };
            if is_repeated { Err(invalid("conflicting or redundant options")) } else { Ok(()) }
        })?;
        let subtype = subtype.ok_or_else(|| invalid("type attribute \"subtype\" is required"))?;
        Ok(Ddl::CreateRange(CreateRange { name, subtype, collation, difference, multirange }))
    }

    pub(super) fn alter_type(&mut self) -> Result<Ddl> {
        let name = self.object_name()?;
        if self.is_ahead(1, "attribute") {
            return Ok(Ddl::AlterType(name, TypeChange::Attributes(self.list(Self::attribute_change)?)));
        }
        self.refuse_clauses("ALTER TYPE", &["drop value", "set ("])?;
        let change = match self.expect_any(&["rename", "add", "owner", "set"])? {
            "rename" if self.take("value") => {
                let from = self.string()?;
                self.expect("to")?;
                TypeChange::RenameValue { from, to: self.string()? }
            }
            "rename" => TypeChange::Rename(self.expect("to").and_then(|()| self.ident())?),
            "add" => {
                self.expect("value")?;
                let (if_not_exists, label) = (self.take("if not exists"), self.string()?);
                let position = match self.take_any(&["before", "after"]) {
                    Some("before") => Some(LabelPosition::Before(self.string()?)),
                    Some(_) => Some(LabelPosition::After(self.string()?)),
                    None => None,
                };
                TypeChange::AddValue { label, if_not_exists, position }
            }
            "owner" => TypeChange::Owner(self.expect("to").and_then(|()| self.role_spec())?),
            _ => TypeChange::SetSchema(self.expect("schema").and_then(|()| self.ident())?),
        };
        Ok(Ddl::AlterType(name, change))
    }

    fn attribute_change(&mut self) -> Result<AttributeChange> {
        let verb = self.expect_any(&["add", "drop", "alter", "rename"])?;
        self.expect("attribute")?;
        let (if_exists, name) = (verb == "drop" && self.take("if exists"), self.ident()?);
        Ok(match verb {
            "add" => AttributeChange::Add(name, self.attribute_type()?, self.cascade()),
            "drop" => AttributeChange::Drop { name, if_exists, cascade: self.cascade() },
            "alter" => {
                self.expect_any(&["type", "set data type"])?;
                AttributeChange::Type(name, self.attribute_type()?, self.cascade())
            }
            _ => {
                AttributeChange::Rename(name, self.expect("to").and_then(|()| self.ident())?, self.cascade())
            }
        })
    }

    fn attribute_type(&mut self) -> Result<DataType> {
        let ty = self.data_type()?;
        if self.is("collate") { Err(Error::unsupported("COLLATE in a composite type")) } else { Ok(ty) }
    }

    pub(super) fn create_domain(&mut self) -> Result<Ddl> {
        let name = self.object_name()?;
        self.take("as");
        let mut domain = CreateDomain {
            name,
            base: self.data_type()?,
            collation: None,
            default: None,
            not_null: false,
            checks: Vec::new(),
        };
        for constraint in self.column_constraints(&Ident::new("value"))? {
            match constraint {
                ColumnConstraint::Null => {}
                ColumnConstraint::Collate(collation) => domain.collation = Some(collation),
                ColumnConstraint::NotNull => domain.not_null = true,
                ColumnConstraint::Default(default) => domain.default = Some(default),
                ColumnConstraint::Table(constraint) => domain.checks.push(domain_check(constraint)?),
                ColumnConstraint::Generated(_) | ColumnConstraint::Identity { .. } => {
                    return Err(Error::unsupported("GENERATED in a domain"));
                }
            }
        }
        Ok(Ddl::CreateDomain(domain))
    }

    pub(super) fn alter_domain(&mut self) -> Result<Ddl> {
        let name = self.object_name()?;
        let change = match self.expect_any(&["set", "drop", "add", "rename", "validate", "owner"])? {
            "set" if self.take("schema") => DomainChange::Schema(self.ident()?),
            "set" if self.take("default") => DomainChange::Default(Some(self.last_expression()?)),
            "drop" if self.take("default") => DomainChange::Default(None),
            "drop" if self.take("constraint") => {
                let (if_exists, constraint, _) = (self.take("if exists"), self.ident()?, self.cascade());
                DomainChange::DropConstraint(constraint, if_exists)
            }
            verb @ ("set" | "drop") => {
                self.expect("not null").map(|()| DomainChange::NotNull(verb == "set"))?
            }
            "add" => {
                let constraint = self.table_constraint()?;
                let is_valid = !constraint.not_valid;
                let (name, condition) = domain_check(constraint)?;
                DomainChange::AddCheck(name, condition, is_valid)
            }
            "rename" if self.take("constraint") => {
                let old = self.ident()?;
                DomainChange::RenameConstraint(old, self.expect("to").and_then(|()| self.ident())?)
            }
            "rename" => DomainChange::Rename(self.expect("to").and_then(|()| self.ident())?),
            "validate" => DomainChange::Validate(self.expect("constraint").and_then(|()| self.ident())?),
            _ => DomainChange::Owner(self.expect("to").and_then(|()| self.role_spec())?),
        };
        Ok(Ddl::AlterDomain(name, change))
    }
}

/// The name and the condition of a domain's constraint, which must be a CHECK.
fn domain_check(constraint: TableConstraint) -> Result<(Option<Ident>, Expr)> {
    let kind = match constraint.definition {
        ConstraintDefinition::Check(_) if constraint.no_inherit => {
            let message = "check constraints for domains cannot be marked NO INHERIT";
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        ConstraintDefinition::Check(condition) => return Ok((constraint.name, *condition)),
        ConstraintDefinition::ForeignKey(_) => "foreign key",
        ConstraintDefinition::Exclusion(_) => "exclusion",
        ConstraintDefinition::Key(key) if key.primary => "primary key",
        ConstraintDefinition::Key(_) | ConstraintDefinition::KeyOfIndex { .. } => "unique",
    };
    Err(Error::new(SqlState::SYNTAX_ERROR, format!("{kind} constraints not possible for domains")))
}
