//! Exposes system relations as tables, and maps each relation to the source of its rows.

pub(crate) mod indexed;
pub(crate) mod keywords;

use super::context::CatalogContext;
use super::{information_schema as standard, privileges};
use crate::context::fixed_rows::FixedRows;
use crate::context::rows::Rows;
use crate::definitions::{enum_types, schema_objects, table_views, text_search};
use crate::definitions::{objects, relations, row_types, shared, views};
use crate::dependency_views::usage;
use crate::extensions;
use crate::information_schema::{elements, routines, types};
use crate::monitoring::{metric_views, models, storage_views, subscriptions};
use crate::monitoring::{nodes, plans, sessions, settings, stat_statements, statistics};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::datasource::memory::{DataSourceExec, MemorySourceConfig};
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use indexed::{IndexedRelation, keys_of};
use quiver_base::{Error, Result, SqlType, TableId};
use quiver_exec::WorkTable;
use quiver_types::catalog::{FixedColumn, PG_CATALOG, fixed};
use std::sync::{Arc, LazyLock};

/// The system relation with this name: in `schema`, or in pg_catalog if none is given. `Err` (0A000) for a view that PostgreSQL
/// would fill and Quiver cannot.
pub fn table(
    schema: Option<&str>,
    name: &str,
    context: &Arc<CatalogContext>,
) -> Result<Option<Arc<dyn TableProvider>>> {
    let schema = match schema {
        Some("quiver") => {
            let (columns, source): (&'static [FixedColumn], Source) = match name {
                "plan_cache" => (&plans::PLAN_CACHE, Source::Made(plans::plan_cache)),
                "nodes" => (&nodes::NODES, Source::Made(nodes::nodes)),
                "groups" => (&nodes::GROUPS, Source::Made(nodes::groups)),
                "metrics" => (&metric_views::METRICS, Source::Awaited(metric_views::metrics)),
                "caches" => (&metric_views::CACHES, Source::Awaited(metric_views::caches)),
                "tables" => (&storage_views::TABLES, Source::Tried(storage_views::tables)),
                "segments" => (&storage_views::SEGMENTS, Source::Tried(storage_views::segments)),
                "indexes" => (&storage_views::INDEXES, Source::Awaited(storage_views::indexes)),
                "subscriptions" => {
                    (&subscriptions::SUBSCRIPTIONS, Source::Tried(subscriptions::subscriptions))
                }
                "models" => (&models::MODELS, Source::Made(models::models)),
                "embeddings" => (&models::EMBEDDINGS, Source::Tried(models::embeddings)),
                "embedding_failures" => (&models::FAILURES, Source::Tried(models::failures)),
                "jobs" => (&storage_views::JOBS, Source::Tried(storage_views::jobs)),
                _ => return Ok(None),
            };
            return Ok(Some(made(columns, source, context)));
        }
        None | Some("pg_catalog") => PG_CATALOG,
        Some("information_schema") => quiver_base::INFORMATION_SCHEMA,
        Some(_) => return Ok(None),
    };
    let Some(((schema, name), columns)) = fixed().relations.get_key_value(&(schema, name.to_owned())) else {
        return Ok(None);
    };
    let Some(source) = source(*schema == PG_CATALOG, name) else {
        return Err(Error::unsupported(format!("system view \"{name}\"")));
    };
    let (is_standard, is_leaders) = (
        *schema != PG_CATALOG,
        name.starts_with("pg_stat_") || name == "pg_locks" || name == "pg_subscription_rel",
    );
    let (schema, context) = (Rows::schema(columns), context.clone());
    let (fixed, generated) = match (source, keys_of(!is_standard, name)) {
        (Source::Empty, _) if !is_leaders => (None, None),
        (Source::Fixed, _) => (FixedRows::of(name), None),
        (Source::Extended(fill), keys) => (FixedRows::of(name), Some((fill, keys.unwrap_or_default()))),
        (Source::Made(fill), Some(keys)) => (None, Some((fill, keys))),
        _ => {
            return Ok(Some(Arc::new(SystemTable {
                columns,
                schema,
                source,
                standard: is_standard,
                is_leaders,
                context,
            })));
        }
    };
    let relation = IndexedRelation { name, columns, schema, fixed, generated, is_standard, context };
    Ok(Some(Arc::new(WorkTable::system(Arc::new(relation)))))
}

/// Functions that return what a system view of pg_catalog shows.
const VIEWED: [(&str, &str); 6] = [
    ("pg_show_all_settings", "pg_settings"),
    ("pg_timezone_names", "pg_timezone_names"),
    ("pg_prepared_statement", "pg_prepared_statements"),
    ("pg_cursor", "pg_cursors"),
    ("pg_lock_status", "pg_locks"),
    ("pg_hba_file_rules", "pg_hba_file_rules"),
];

type Fill = fn(&CatalogContext, &mut Rows<'_>);

/// Functions of the extension pg_stat_statements.
static OF_STAT_STATEMENTS: [(&str, &LazyLock<Vec<FixedColumn>>, Fill); 2] = [
    ("pg_stat_statements", &stat_statements::STATEMENTS, stat_statements::statements),
    ("pg_stat_statements_info", &stat_statements::INFO, stat_statements::info),
];

/// Creates the table for a relation that PostgreSQL's catalogs do not have.
fn made(
    columns: &'static [FixedColumn],
    source: Source,
    context: &Arc<CatalogContext>,
) -> Arc<dyn TableProvider> {
    Arc::new(SystemTable {
        columns,
        schema: Rows::schema(columns),
        source,
        standard: false,
        is_leaders: false,
        context: context.clone(),
    })
}

/// A sequence as a relation with one row.
pub fn sequence_row(sequence: TableId, context: &Arc<CatalogContext>) -> Arc<dyn TableProvider> {
    static COLUMNS: LazyLock<[FixedColumn; 3]> = LazyLock::new(|| {
        let columns =
            [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];
        columns.map(|(name, ty)| FixedColumn { name: name.to_owned(), ty })
    });
    made(&*COLUMNS, Source::Sequence(sequence), context)
}

/// Whether a function in FROM has rows like a system relation's.
pub fn is_table_function(name: &str) -> bool {
    let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
    name == "pg_get_keywords"
        || OF_STAT_STATEMENTS.iter().any(|(function, ..)| *function == name)
        || VIEWED.iter().any(|(function, _)| *function == name)
}

/// The rows of such a function.
pub fn table_function(name: &str, context: &Arc<CatalogContext>) -> Option<Result<Arc<dyn TableProvider>>> {
    let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
    if name == "pg_get_keywords" {
        return Some(keywords::keywords());
    }
    if let Some((_, columns, fill)) = OF_STAT_STATEMENTS.iter().find(|(function, ..)| *function == name) {
        let is_there = context.database.extensions.contains_key("pg_stat_statements");
        return is_there.then(|| Ok(made(columns, Source::Made(*fill), context)));
    }
    let (_, view) = VIEWED.iter().find(|(function, _)| *function == name)?;
    table(None, view, context).transpose()
}

/// The source of a relation's rows.
#[derive(Clone, Copy)]
enum Source {
    /// The state of a sequence.
    Sequence(TableId),
    /// PostgreSQL's fixed rows only.
    Fixed,
    /// PostgreSQL's fixed rows, followed by generated rows.
    Extended(Fill),
    /// No rows, because Quiver has no objects of this kind.
    Empty,
    Made(Fill),
    Tried(fn(&CatalogContext, &mut Rows<'_>) -> Result<()>),
    /// Rows that are fetched asynchronously from other parts of the server.
    Awaited(for<'a> fn(&'a CatalogContext, Rows<'a>) -> BoxFuture<'a, Result<Rows<'a>>>),
}

fn source(is_pg_catalog: bool, name: &str) -> Option<Source> {
    if !is_pg_catalog {
        return standard_source(name);
    }
    Some(match name {
        "pg_class" => Source::Extended(relations::pg_class),
        "pg_attribute" => Source::Extended(relations::pg_attribute),
        "pg_attrdef" => Source::Made(relations::pg_attrdef),
        "pg_index" => Source::Made(relations::pg_index),
        "pg_constraint" => Source::Made(crate::definitions::constraints::pg_constraint),
        "pg_inherits" => Source::Made(crate::definitions::partitions::pg_inherits),
        "pg_partitioned_table" => Source::Made(crate::definitions::partitions::pg_partitioned_table),
        "pg_sequence" => Source::Made(relations::pg_sequence),
        "pg_depend" => Source::Extended(crate::dependency_views::pg_depend::pg_depend),
        "pg_indexes" => Source::Made(table_views::pg_indexes),
        "pg_tables" => Source::Made(table_views::pg_tables),
        "pg_type" => Source::Extended(row_types::pg_type),
        "pg_enum" => Source::Made(enum_types::pg_enum),
        "pg_namespace" => Source::Made(objects::pg_namespace),
        "pg_default_acl" => Source::Made(privileges::pg_default_acl),
        "pg_shdepend" => Source::Made(privileges::pg_shdepend),
        "pg_init_privs" => Source::Made(privileges::pg_init_privs),
        "pg_database" => Source::Made(shared::pg_database),
        "pg_authid" => Source::Tried(shared::pg_authid),
        "pg_roles" => Source::Made(shared::pg_roles),
        "pg_user" => Source::Made(shared::pg_user),
        "pg_shadow" => Source::Made(shared::pg_shadow),
        "pg_group" => Source::Made(shared::pg_group),
        "pg_auth_members" => Source::Tried(shared::pg_auth_members),
        "pg_db_role_setting" => Source::Made(shared::pg_db_role_setting),
        "pg_hba_file_rules" => Source::Made(shared::pg_hba_file_rules),
        "pg_am" => Source::Extended(extensions::pg_am),
        "pg_opclass" => Source::Extended(extensions::operator_classes::pg_opclass),
        "pg_extension" => Source::Made(extensions::pg_extension),
        "pg_available_extensions" => Source::Made(extensions::pg_available_extensions),
        "pg_description" => Source::Extended(objects::pg_description),
        "pg_settings" => Source::Made(settings::pg_settings),
        "pg_stat_progress_basebackup" => Source::Made(statistics::progress_basebackup),
        "pg_stat_progress_create_index" => Source::Made(statistics::progress_create_index),
        "pg_stat_user_tables" | "pg_stat_all_tables" => Source::Made(statistics::tables),
        "pg_stat_user_indexes" | "pg_stat_all_indexes" => Source::Made(statistics::indexes),
        "pg_stat_activity" => Source::Made(shared::activity),
        "pg_locks" => Source::Made(sessions::pg_locks),
        "pg_prepared_statements" => Source::Made(sessions::pg_prepared_statements),
        "pg_cursors" => Source::Made(sessions::pg_cursors),
        "pg_stat_ssl" => Source::Made(shared::ssl),
        "pg_stat_gssapi" => Source::Made(shared::gssapi),
        "pg_stat_database" => Source::Made(statistics::databases),
        "pg_statio_user_tables" | "pg_statio_all_tables" => Source::Made(statistics::table_io),
        "pg_statio_user_indexes" | "pg_statio_all_indexes" => Source::Made(statistics::index_io),
        "pg_stat_archiver" => Source::Made(statistics::archiver),
        "pg_stat_database_conflicts" => Source::Made(statistics::conflicts),
        "pg_stat_bgwriter" => Source::Made(statistics::background_writer),
        "pg_stat_wal" => Source::Made(statistics::one_row),
        "pg_policy" => Source::Made(crate::definitions::policies::pg_policy),
        "pg_policies" => Source::Made(crate::definitions::policies::pg_policies),
        "pg_matviews" => Source::Made(views::materialized_views),
        "pg_views" => Source::Made(views::views),
        "pg_rewrite" => Source::Made(views::rules),
        "pg_sequences" => Source::Awaited(views::sequences),
        "pg_available_extension_versions" => Source::Made(extensions::extension_versions),
        "pg_ts_config" => Source::Extended(text_search::pg_ts_config),
        "pg_ts_config_map" => Source::Tried(text_search::pg_ts_config_map),
        "pg_ts_dict" => Source::Made(text_search::pg_ts_dict),
        "pg_ts_parser" => Source::Made(text_search::pg_ts_parser),
        "pg_ts_template" => Source::Made(text_search::pg_ts_template),
        "pg_timezone_names" => Source::Made(views::time_zones),
        "pg_proc" => Source::Extended(crate::definitions::user_routines::pg_proc),
        "pg_aggregate" => Source::Extended(crate::definitions::user_routines::pg_aggregate),
        "pg_subscription" => Source::Made(subscriptions::pg_subscription),
        "pg_subscription_rel" => Source::Made(subscriptions::pg_subscription_rel),
        "pg_stat_subscription" => Source::Made(subscriptions::pg_stat_subscription),
        "pg_stat_subscription_stats" => Source::Made(subscriptions::pg_stat_subscription_stats),
        "pg_range" => Source::Extended(enum_types::pg_range),
        "pg_trigger" => Source::Made(crate::definitions::triggers::pg_trigger),
        "pg_collation" => Source::Extended(schema_objects::pg_collation),
        "pg_operator" => Source::Extended(schema_objects::pg_operator),
        "pg_statistic_ext" => Source::Made(schema_objects::pg_statistic_ext),
        "pg_cast" => Source::Extended(schema_objects::pg_cast),
        "pg_opfamily"
        | "pg_amop" | "pg_amproc" | "pg_language"
        | "pg_tablespace" | "pg_conversion" => FixedRows::of(name).map(|_| Source::Fixed)?,
        // Objects that cannot be created in Quiver, or of which there are none.
        "pg_rules"
        | "pg_event_trigger"
        | "pg_foreign_data_wrapper"
        | "pg_foreign_server"
        | "pg_foreign_table"
        | "pg_user_mapping"
        | "pg_user_mappings"
        | "pg_publication"
        | "pg_publication_rel"
        | "pg_publication_namespace"
        | "pg_publication_tables"
        | "pg_statistic_ext_data"
        | "pg_stats_ext"
        | "pg_seclabel"
        | "pg_seclabels"
        | "pg_shseclabel"
        | "pg_shdescription"
        | "pg_largeobject"
        | "pg_largeobject_metadata"
        | "pg_transform"
        | "pg_replication_slots"
        | "pg_prepared_xacts"
        | "pg_parameter_acl"
        | "pg_stat_replication"
        | "pg_replication_origin"
        // Statistics that ANALYZE would gather, and the progress of operations that Quiver runs differently.
        | "pg_statistic"
        | "pg_stats"
        | "pg_stats_ext_exprs"
        | "pg_stat_progress_analyze"
        | "pg_stat_progress_cluster"
        | "pg_stat_progress_copy"
        | "pg_stat_progress_vacuum"
        | "pg_stat_sys_tables"
        | "pg_stat_sys_indexes"
        | "pg_statio_sys_tables"
        | "pg_statio_sys_indexes"
        | "pg_statio_all_sequences"
        | "pg_statio_sys_sequences"
        | "pg_statio_user_sequences"
        | "pg_stat_io"
        | "pg_stat_slru"
        | "pg_stat_user_functions"
        | "pg_stat_wal_receiver"
        | "pg_stat_replication_slots"
        | "pg_replication_origin_status" => Source::Empty,
        _ => return None,
    })
}

fn standard_source(name: &str) -> Option<Source> {
    Some(match name {
        "schemata" => Source::Made(standard::schemata),
        "tables" => Source::Made(standard::tables),
        "columns" => Source::Made(standard::columns),
        "table_constraints" => Source::Made(standard::table_constraints),
        "key_column_usage" => Source::Made(standard::key_column_usage),
        "constraint_column_usage" => Source::Made(standard::constraint_column_usage),
        "constraint_table_usage" => Source::Made(standard::constraint_table_usage),
        "referential_constraints" => Source::Made(standard::referential_constraints),
        "sequences" => Source::Made(standard::sequences),
        "triggers" => Source::Made(crate::definitions::triggers::triggers),
        "triggered_update_columns" => Source::Made(crate::definitions::triggers::update_columns),
        "routines" => Source::Made(routines::routines),
        "parameters" => Source::Made(routines::parameters),
        "check_constraints" => Source::Made(routines::check_constraints),
        "information_schema_catalog_name" => Source::Made(routines::catalog_name),
        "collations" => Source::Made(routines::collations),
        "element_types" => Source::Made(elements::element_types),
        "character_sets" => Source::Made(routines::character_sets),
        "enabled_roles" => Source::Made(privileges::enabled_roles),
        "applicable_roles" => Source::Made(privileges::applicable_roles::<false>),
        "administrable_role_authorizations" => Source::Made(privileges::applicable_roles::<true>),
        "table_privileges" => Source::Made(privileges::table_privileges::<true>),
        "role_table_grants" => Source::Made(privileges::table_privileges::<false>),
        "column_privileges" => Source::Made(privileges::column_privileges::<true>),
        "role_column_grants" => Source::Made(privileges::column_privileges::<false>),
        "usage_privileges" => Source::Made(privileges::usage_privileges::<true>),
        "role_usage_grants" => Source::Made(privileges::usage_privileges::<false>),
        "udt_privileges" => Source::Made(privileges::udt_privileges::<true>),
        "role_udt_grants" => Source::Made(privileges::udt_privileges::<false>),
        "routine_privileges" => Source::Made(privileges::routine_privileges::<true>),
        "role_routine_grants" => Source::Made(privileges::routine_privileges::<false>),
        "views" => Source::Made(views::standard_views),
        "view_table_usage" => Source::Made(usage::view_table_usage),
        "view_column_usage" => Source::Made(usage::view_column_usage),
        "view_routine_usage" => Source::Made(usage::view_routine_usage),
        "routine_table_usage" => Source::Made(usage::routine_table_usage),
        "routine_column_usage" => Source::Made(usage::routine_column_usage),
        "column_column_usage" => Source::Made(usage::column_column_usage),
        "domains" => Source::Made(types::domains),
        "domain_constraints" => Source::Made(types::domain_constraints),
        "domain_udt_usage" => Source::Made(types::domain_udt_usage),
        "column_domain_usage" => Source::Made(types::column_domain_usage),
        "column_udt_usage" => Source::Made(types::column_udt_usage),
        "user_defined_types" => Source::Made(types::user_defined_types),
        "attributes" => Source::Made(types::attributes),
        // Objects that cannot be created in Quiver.
        "foreign_tables"
        | "foreign_servers"
        | "foreign_data_wrappers"
        | "transforms"
        | "column_options"
        | "foreign_table_options"
        | "foreign_server_options"
        | "foreign_data_wrapper_options"
        | "user_mapping_options"
        | "user_mappings" => Source::Empty,
        _ => return None,
    })
}

/// A relation that describes the state of the server. All its rows are made when a scan is planned, so the plan is never cached.
struct SystemTable {
    columns: &'static [FixedColumn],
    schema: SchemaRef,
    source: Source,
    /// Whether the relation is in `information_schema`.
    standard: bool,
    /// Whether the relation shows state that only the leader has.
    is_leaders: bool,
    context: Arc<CatalogContext>,
}

impl std::fmt::Debug for SystemTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemTable").field("columns", &self.columns.len()).finish_non_exhaustive()
    }
}

impl SystemTable {
    async fn batch(&self) -> Result<arrow::record_batch::RecordBatch> {
        if self.is_leaders {
            self.context.cluster().leadership().require_leader()?;
        }
        let mut rows = if self.standard { Rows::with_nulls(self.columns) } else { Rows::new(self.columns) };
        match self.source {
            Source::Empty => {}
            Source::Sequence(sequence) => {
                let CatalogContext { session, database, .. } = &*self.context;
                let (last, is_called) =
                    self.context.cluster().sequences().state(session.owner(), database.id, sequence).await?;
                rows.push([("last_value", last.into()), ("is_called", is_called.into())]);
            }
            Source::Fixed | Source::Extended(_) => {
                return Err(Error::internal("fixed rows without their indexes"));
            }
            Source::Made(fill) => fill(&self.context, &mut rows),
            Source::Tried(fill) => fill(&self.context, &mut rows)?,
            Source::Awaited(fill) => rows = fill(&self.context, rows).await?,
        }
        rows.finish()
    }
}

impl TableProvider for SystemTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    // This is written without `async_trait`, like the scan of `quiver_exec::CollectionTable`.
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        state: &'life1 dyn Session,
        projection: Option<&'life2 Vec<usize>>,
        _filters: &'life3 [Expr],
        _limit: Option<usize>,
    ) -> BoxFuture<'async_trait, DataFusionResult<Arc<dyn ExecutionPlan>>>
    where
        Self: 'async_trait,
        'life0: 'async_trait,
        'life1: 'async_trait,
        'life2: 'async_trait,
        'life3: 'async_trait,
    {
        self.plan_scan(state, projection)
    }
}

impl SystemTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
    ) -> BoxFuture<'a, DataFusionResult<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            let batch = self.batch().await.map_err(|error| DataFusionError::External(Box::new(error)))?;
            let rows = MemorySourceConfig::try_new(&[vec![batch]], self.schema.clone(), projection.cloned())?;
            let show_sizes = state.config_options().explain.show_sizes;
            let plan: Arc<dyn ExecutionPlan> =
                DataSourceExec::from_data_source(rows.with_show_sizes(show_sizes));
            Ok(plan)
        })
    }
}
