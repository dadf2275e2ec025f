//! The format versions of views and policies. As in the parent module, every pattern names all fields.

use super::{Stored, Version, newest};
use quiver_catalog::View;

impl Stored for View {
    fn format(&self) -> Version {
        let View {
            id: _,
            schema: _,
            name: _,
            owner: _,
            columns,
            computed: _,
            collations: _,
            domains: _,
            defaults,
            sql: _,
            search_path: _,
            reads: _,
            options,
            triggers,
            calls,
            resolved: _,
        } = self;
        newest(columns.iter().map(|(_, ty)| ty))
            .max(options.format())
            .max(newest(triggers))
            .max(Version::Ninth.when(!defaults.is_empty()))
            .max(Version::Eighth.when(!calls.is_empty()))
    }
}

impl Stored for quiver_catalog::RowSecurity {
    fn format(&self) -> Version {
        let quiver_catalog::RowSecurity { enabled, forced, policies } = self;
        Version::Sixth.when(*enabled || *forced).max(newest(policies))
    }
}

impl Stored for quiver_catalog::Policy {
    fn format(&self) -> Version {
        let quiver_catalog::Policy {
            id: _,
            name: _,
            command: _,
            permissive: _,
            roles: _,
            using: _,
            check: _,
        } = self;
        Version::Sixth
    }
}

impl Stored for quiver_catalog::ViewOptions {
    fn format(&self) -> Version {
        let quiver_catalog::ViewOptions { security_barrier, security_invoker, check_option } = self;
        Version::Sixth
            .when(security_barrier.is_some() || security_invoker.is_some())
            .max(Version::Eighth.when(check_option.is_some()))
    }
}
