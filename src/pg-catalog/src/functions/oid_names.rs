//! Looks up names and oids for the input and output functions of `regclass` and the other reg types.

use crate::{CatalogContext, object_name, object_oid};
use quiver_base::{Result, SqlType};
use quiver_types::OidLookup;
use quiver_types::encode::ObjectNames;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Looks names up in one version of the catalog.
#[derive(Debug)]
pub struct CatalogNames {
    /// The catalog in which names are looked up.
    pub system: Arc<CatalogContext>,
    /// Set by any look-up: a plan that was bound with one depends on the whole catalog.
    pub is_used: Arc<AtomicBool>,
}

impl OidLookup for CatalogNames {
    fn oid(&self, ty: &SqlType, name: &str) -> Result<i64> {
        self.note_use();
        object_oid(&self.system, ty, name)
    }

    fn note_use(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }
}

impl ObjectNames for CatalogNames {
    fn name(&self, ty: &SqlType, oid: i64) -> Option<String> {
        self.note_use();
        object_name(&self.system, ty, oid)
    }
}
