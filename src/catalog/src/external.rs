//! Models and subscriptions: the objects of a database that stand for a service outside the server. They belong to no schema.

use super::Database;
use quiver_base::{DatabaseId, Secret, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A model or a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct External {
    /// The object's oid.
    pub oid: u32,
    /// The object's name, unique among those of its kind in the database.
    pub name: String,
    /// The owning role's oid.
    pub owner: u32,
    /// Its definition.
    pub kind: ExternalKind,
}

/// The definition of an [`External`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExternalKind {
    /// CREATE MODEL.
    Model(Model),
    /// CREATE SUBSCRIPTION.
    Subscription(Subscription),
}

/// A model that embeds or ranks texts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Model {
    /// The options as given, without the key.
    pub options: BTreeMap<String, String>,
    /// The option `api_key`.
    pub key: Option<Secret<String>>,
    /// The roles that have been granted USAGE. PUBLIC is among them as [`PUBLIC_ROLE`](super::PUBLIC_ROLE).
    pub users: BTreeSet<u32>,
}

/// A subscription to publications of a PostgreSQL server. How far it has got is in a table, so that it commits with the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The connection string of the publisher.
    pub connection: Secret<String>,
    /// The names of the publications.
    pub publications: Vec<String>,
    /// The replication slot on the publisher.
    pub slot: Option<String>,
    /// Whether it was enabled in its `home`.
    pub is_enabled: bool,
    /// The cluster and the database in which it was created or last enabled. A clone or a restored backup must leave the slot
    /// alone.
    pub home: (u64, DatabaseId),
    /// The options that only its worker reads.
    pub options: BTreeMap<String, String>,
    /// The position of the commit of a transaction that is not applied.
    pub skip: Option<u64>,
    /// The tables that it fills.
    pub tables: Vec<SubscribedTable>,
}

/// A table of a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscribedTable {
    /// An oid that names its row in the table of progress. A table that is to be copied again gets a new one.
    pub id: u32,
    /// The local table.
    pub table: TableId,
    /// The oid, the schema and the name that the table had on the publisher at the last refresh.
    pub source: (u32, String, String),
    /// Whether the existing rows of the publisher are copied first.
    pub copies: bool,
    /// Whether the local rows are deleted before that.
    pub replaces: bool,
}

impl External {
    /// The definition, if this is a model.
    pub fn model(&self) -> Option<&Model> {
        if let ExternalKind::Model(model) = &self.kind { Some(model) } else { None }
    }

    /// The definition, if this is a subscription.
    pub fn subscription(&self) -> Option<&Subscription> {
        if let ExternalKind::Subscription(subscription) = &self.kind { Some(subscription) } else { None }
    }

    /// The word for its kind in messages.
    pub fn noun(&self) -> &'static str {
        if self.model().is_some() { "model" } else { "subscription" }
    }
}

impl Model {
    /// Whether a role may call the model.
    pub fn is_usable_by(&self, access: &super::Access) -> bool {
        access.is_superuser()
            || self.users.iter().any(|role| *role == super::PUBLIC_ROLE || access.has_privileges_of(*role))
    }
}

impl Subscription {
    /// Whether a Boolean option is on.
    pub fn is_on(&self, option: &str) -> bool {
        self.options.get(option).is_some_and(|value| value == "true")
    }

    /// Whether it is enabled in this database of this cluster.
    pub fn runs_in(&self, cluster: u64, database: DatabaseId) -> bool {
        self.is_enabled && self.home == (cluster, database)
    }
}

impl Database {
    /// The model with this name.
    pub fn model(&self, name: &str) -> Option<(&Arc<External>, &Model)> {
        self.externals.values().filter(|it| it.name == name).find_map(|it| Some((it, it.model()?)))
    }

    /// All subscriptions.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&Arc<External>, &Subscription)> {
        self.externals.values().filter_map(|it| Some((it, it.subscription()?)))
    }
}
