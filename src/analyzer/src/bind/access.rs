//! Access control of a statement: the privileges that it needs, and the policies that restrict its rows.
//!
//! The analyser only records privileges (`requirements`). They are checked when the statement runs, and again whenever the role
//! or the catalog has changed, so that a plan outlives SET ROLE. Policies become part of the plan, which is therefore valid only
//! for roles to which the same policies apply.
//!
//! | file | job |
//! |---|---|
//! | `requirements.rs` | The recorded privileges and policies, and their check |
//! | `tables.rs` | Tables and views in a FROM clause |
//! | `target.rs` | Resolves the target of a write, through any views |
//! | `writes.rs` | The privileges and policies of that target |
//! | `policies.rs` | Chooses the policies of a table and analyses their conditions |

mod policies;
pub(super) mod requirements;
pub(super) mod tables;
pub(super) mod target;
pub(super) mod writes;

use super::context::Binder;
use quiver_base::TableId;
use quiver_catalog::Access;
use std::borrow::Cow;

/// The role and the circumstances under which a binder reads relations.
#[derive(Clone, Debug, Default)]
pub(super) struct Viewpoint {
    /// The owner of the view that is being analysed; `None` for the current role.
    role: Option<u32>,
    /// Whether the text comes from the catalog. Its names need no USAGE on their schemas.
    is_stored_text: bool,
    /// Whether the query is only being defined, so that neither privileges nor policies apply.
    is_definition: bool,
    /// The relations that the view that is being analysed read when it was defined.
    defined_reads: Vec<TableId>,
    /// The tables whose policies are being analysed.
    within_policies: Vec<TableId>,
}

impl Binder {
    /// Whether the text that is being analysed comes from the catalog.
    pub(super) fn reads_stored_text(&self) -> bool {
        self.viewpoint.is_stored_text
    }

    /// This binder for a query that is stored instead of being run, as that of CREATE VIEW is.
    pub fn for_definition(mut self) -> Binder {
        self.viewpoint.is_definition = true;
        self
    }

    pub(super) fn is_for_definition(&self) -> bool {
        self.viewpoint.is_definition
    }

    /// A binder for the body of a function that is inlined. It reads as the current role with the current search path, even
    /// inside a view.
    pub(super) fn for_function_body(&self) -> Binder {
        let mut binder = self.inside(Default::default(), self.settings().search_path());
        (binder.viewpoint, binder.params, binder.nesting) =
            (Viewpoint::default(), self.params.clone(), self.nesting + 1);
        binder
    }

    /// The owner of the view that is being analysed, unless the view reads as the current role.
    pub(super) fn view_owner(&self) -> Option<u32> {
        self.viewpoint.role
    }

    /// The privileges of the role as which relations are read here.
    fn reader(&self) -> Cow<'_, Access> {
        acting_as(&self.access, self.viewpoint.role)
    }
}

fn acting_as(current: &Access, role: Option<u32>) -> Cow<'_, Access> {
    role.map_or(Cow::Borrowed(current), |role| Cow::Owned(current.of(role)))
}
