//! Parses the statements about models and subscriptions.

use crate::admin::{AdminCommand, ModelCommand, Options, SubscriptionCommand};
use crate::cursor::Cursor;
use quiver_base::{Result, Secret};

impl Cursor<'_> {
    /// The rest of a statement that begins with CREATE, ALTER or DROP, if it is about a model or a subscription.
    pub(super) fn external(&mut self, verb: &str) -> Result<Option<AdminCommand>> {
        let Some(kind) = self.take_any(&["model", "subscription"]) else { return Ok(None) };
        let is_conditional = match verb {
            "create" => kind == "model" && self.take("if not exists"),
            "drop" => self.take("if exists"),
            _ => false,
        };
        let name = self.name()?;
        if kind == "subscription" {
            let command = match verb {
                "create" => {
                    let connection = Secret::new(self.expect("connection").and_then(|()| self.string())?);
                    let publications = self.expect("publication").and_then(|()| self.list(Self::name))?;
                    SubscriptionCommand::Create { connection, publications, options: self.with_options()? }
                }
                "alter" => self.alter_subscription()?,
                _ => {
                    self.cascade();
                    SubscriptionCommand::Drop { if_exists: is_conditional }
                }
            };
            return Ok(Some(AdminCommand::Subscription(name, command)));
        }
        let command = match verb {
            "create" => {
                self.take("with");
                ModelCommand::Create { options: self.external_options()?, if_not_exists: is_conditional }
            }
            "alter" => match self.expect_any(&["set", "reset", "owner to"])? {
                "set" => ModelCommand::Set(self.external_options()?),
                "reset" => ModelCommand::Reset(self.parenthesized(Self::name)?),
                _ => ModelCommand::Owner(self.role_spec()?),
            },
            _ => ModelCommand::Drop { if_exists: is_conditional, cascade: self.cascade() },
        };
        Ok(Some(AdminCommand::Model(name, command)))
    }

    fn alter_subscription(&mut self) -> Result<SubscriptionCommand> {
        use SubscriptionCommand as Command;
        let verbs = [
            "connection",
            "enable",
            "disable",
            "skip",
            "owner to",
            "rename to",
            "set",
            "add",
            "drop",
            "refresh",
        ];
        Ok(match self.expect_any(&verbs)? {
            "connection" => Command::Connection(Secret::new(self.string()?)),
            verb @ ("enable" | "disable") => Command::Enable(verb == "enable"),
            "skip" => Command::Skip(self.external_options()?),
            "owner to" => Command::Owner(self.role_spec()?),
            "rename to" => Command::Rename(self.name()?),
            "set" if self.is("(") => Command::Set(self.external_options()?),
            verb => {
                self.expect("publication")?;
                let names = if verb == "refresh" { Vec::new() } else { self.list(Self::name)? };
                Command::Publications { verb, names, options: self.with_options()? }
            }
        })
    }

    /// GRANT or REVOKE of USAGE ON MODEL, if that comes next. A sequence may be called `model`, too.
    pub(super) fn model_usage(&mut self, revokes: bool) -> Result<Option<AdminCommand>> {
        let preposition = if revokes { "from" } else { "to" };
        if !(self.is_name(3) && self.is_ahead(4, preposition) && self.take("usage on model")) {
            return Ok(None);
        }
        let name = self.name()?;
        self.expect(preposition)?;
        let roles = self.list(|it| (!it.take("public")).then(|| it.role_spec()).transpose())?;
        Ok(Some(AdminCommand::Model(name, ModelCommand::Usage { is_granted: !revokes, roles })))
    }

    fn with_options(&mut self) -> Result<Options> {
        Ok(self.clause("with", Self::external_options)?.unwrap_or_default())
    }

    fn external_options(&mut self) -> Result<Options> {
        let mut names = Vec::new();
        let option = |cursor: &mut Self| {
            let (start, name) = (cursor.at, cursor.name()?);
            if names.contains(&name) {
                return Err(cursor.invalid_at(start, "conflicting or redundant options"));
            }
            names.push(name.clone());
            if name == "api_key" {
                // A name would be folded or cut, and a syntax error would quote the key.
                let key = cursor.expect("=").and_then(|()| cursor.string());
                let key = key.map_err(|_| cursor.invalid_at(start, "write the key as api_key = '...'"))?;
                return Ok((name, key));
            }
            Ok((name, cursor.clause("=", Self::value)?.unwrap_or_else(|| "true".to_owned())))
        };
        self.parenthesized(option).map(Secret::new)
    }
}
