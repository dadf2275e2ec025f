//! Session defaults: ALTER ROLE … SET and ALTER DATABASE … SET.

use super::{actor, denied, name_of, put, role_named};
use crate::privileges::shared_objects::database_named;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result};
use quiver_catalog::{CatalogEdit, Database, DefaultSetting};
use quiver_parser::admin::{RoleSpec, SettingChange};
use quiver_settings::{Holder, SetScope, Settings, check_quota, is_for_superusers};
use std::sync::Arc;

/// ALTER ROLE.
pub(super) async fn of_role(
    ctx: &mut StatementContext<'_>,
    role: Option<&RoleSpec>,
    database: Option<&str>,
    change: &SettingChange,
) -> Result<&'static str> {
    let Some(spec) = role else {
        let Some(database) = database else { return Err(Error::unsupported("ALTER ROLE ALL SET")) };
        of_database(ctx, database, change).await?;
        return Ok("ALTER ROLE");
    };
    let name = name_of(ctx, spec);
    let database = match database {
        Some(name) => database_named(ctx, name)?.id.0,
        None => 0,
    };
    let mut role = role_named(ctx, &name)?;
    let actor = actor(ctx);
    let manages = !role.superuser && actor.create_role && ctx.txn.catalog().is_admin_of(actor.id, role.id);
    if !actor.superuser && actor.id != role.id && !manages {
        return Err(denied("permission denied to alter role"));
    }
    apply(ctx, Holder::Role, &mut role.settings, database, change)?;
    put(ctx, role).await?;
    Ok("ALTER ROLE")
}

/// ALTER DATABASE.
pub(super) async fn of_database(
    ctx: &mut StatementContext<'_>,
    name: &str,
    change: &SettingChange,
) -> Result<&'static str> {
    let found = database_named(ctx, name)?;
    super::database::require_owner(ctx, &found)?;
    let mut changed = Database::clone(&found);
    apply(ctx, Holder::Database, &mut changed.settings, 0, change)?;
    ctx.txn.edit(vec![CatalogEdit::PutDatabase(Arc::new(changed))]).await?;
    Ok("ALTER DATABASE")
}

fn apply(
    ctx: &StatementContext<'_>,
    holder: Holder,
    settings: &mut Vec<DefaultSetting>,
    database: u32,
    change: &SettingChange,
) -> Result<()> {
    let is_superuser = actor(ctx).superuser;
    let (name, mut value) = match change {
        SettingChange::ResetAll => {
            let stays = |setting: &DefaultSetting| {
                !is_superuser
                    && (Holder::of_setting(&setting.name).is_some() || is_for_superusers(&setting.name))
            };
            settings.retain(|setting| setting.database != database || stays(setting));
            return Ok(());
        }
        SettingChange::Set(name, value) => (name, value.clone()),
        SettingChange::FromCurrent(name) => (name, Some(ctx.settings.show(name)?)),
        SettingChange::Reset(name) => (name, None),
    };
    let known = quiver_settings::definition(name).map_or(name.as_str(), |definition| definition.name);
    if !is_superuser && (Holder::of_setting(name).is_some() || is_for_superusers(name)) {
        return Err(denied(format!("permission denied to set parameter \"{known}\"")));
    }
    if let Some(of_quota) = Holder::of_setting(name) {
        if of_quota != holder || database != 0 {
            return Err(of_quota.misplaced(known));
        }
        value = value.map(|value| check_quota(name, &value)).transpose()?;
    } else if let Some(value) = value.as_ref().filter(|_| known != "role") {
        // Validate the value with the current user's rights. Whether a session may assume a role is known only at login.
        let settings = Settings::new("");
        settings.set_fixed("is_superuser", if is_superuser { "on" } else { "off" });
        settings.set(name, value, SetScope::Session)?;
    }
    let same =
        |setting: &DefaultSetting| setting.database == database && setting.name.eq_ignore_ascii_case(known);
    let at = settings.iter().position(same);
    match (at, value) {
        (Some(at), Some(value)) => settings[at].value = value,
        (Some(at), None) => drop(settings.remove(at)),
        (None, Some(value)) => settings.push(DefaultSetting { database, name: known.to_owned(), value }),
        (None, None) => {}
    }
    Ok(())
}
