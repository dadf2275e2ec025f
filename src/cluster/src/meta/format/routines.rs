//! The format versions of routines and triggers. As in the parent module, every pattern names all fields.

use super::{Stored, Version, newest};
use quiver_catalog::{Routine, RoutineParameter, Trigger};

impl Stored for Routine {
    fn format(&self) -> Version {
        let Routine {
            parameters,
            oid: _,
            schema: _,
            name: _,
            owner: _,
            is_procedure: _,
            result: _,
            returns_set: _,
            language: _,
            body: _,
            volatility: _,
            is_strict: _,
            is_definer: _,
            settings: _,
            is_leakproof: _,
            parallel: _,
            cost: _,
            rows: _,
            reads: _,
            calls: _,
            resolved: _,
            is_standard: _,
            aggregate,
        } = self;
        Version::Eighth.max(newest(parameters)).max(Version::Ninth.when(aggregate.is_some()))
    }
}

impl Stored for RoutineParameter {
    fn format(&self) -> Version {
        let RoutineParameter { name: _, mode: _, ty: _, default: _ } = self;
        Version::Eighth
    }
}

impl Stored for Trigger {
    fn format(&self) -> Version {
        let Trigger {
            oid: _,
            name: _,
            function: _,
            arguments: _,
            is_before: _,
            is_instead: _,
            constraint: _,
            is_per_row: _,
            events: _,
            columns: _,
            condition: _,
            transition_tables: _,
            firing: _,
        } = self;
        Version::Eighth
    }
}
