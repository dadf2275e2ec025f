//! The environment in which a statement is analysed: the catalog, the session's names and functions, and the parameter types.

use crate::bind::access::Viewpoint;
use crate::bind::definitions::notes::Notes;
use crate::bind::names::relations::{RelationName, find_sequence, no_relation};
use crate::bind::names::types::TypeNames;
use crate::bind::reads::{Reads, Relation};
use crate::bind::types::params::Params;
use crate::context::{CallSite, StatementContext, Variables};
use arrow::datatypes::Schema;
use datafusion::catalog::TableProvider;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::ScalarUDF;
use parking_lot::Mutex;
use quiver_backends::functions::{FunctionContext, FunctionSet};
use quiver_backends::{SessionInfo, StatementInputs};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Access, Catalog, Database, Table, TextSearchCopy, View};
use quiver_cluster::{Cluster, ReadView};
use quiver_exec::{CollectionTable, Engine, GeneratedRows, Methods, QueryContext, RuleSet, SearchSettings};
use quiver_parser::Extensions;
use quiver_pg_catalog::{CatalogContext, CatalogNames};
use quiver_settings::Settings;
use quiver_types::decode::InputStyle;
use quiver_types::encode::OutputStyle;
use quiver_types::{CastStyle, Clock};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A relation that a statement can read by its name.
pub(super) enum Stored {
    Table(Arc<Table>, Arc<dyn TableProvider>),
    View(Arc<View>),
    System(Arc<dyn TableProvider>),
    Intermediate(Intermediate),
}

/// The schema of the names that stand for `Intermediate` rows. No schema that begins with `pg_` can be created.
pub const INTERMEDIATE_SCHEMA: &str = "pg_intermediate";

/// Rows that one part of a statement makes for the rest: those that a WITH query returns.
#[derive(Clone)]
pub(super) struct Intermediate {
    name: String,
    pub rows: Arc<dyn TableProvider>,
    /// The names of the columns, which need not differ.
    pub columns: Vec<String>,
}

/// Plans one statement. Cheap to clone; clones share the types of parameters.
#[derive(Clone)]
pub struct Binder {
    /// The query engine, which plans and executes statements.
    pub engine: Arc<Engine>,
    /// DataFusion's session state.
    pub state: Arc<SessionState>,
    /// The session's database.
    pub database: Arc<Database>,
    /// The schemas in which unqualified names are looked up, in order.
    pub search_path: Vec<String>,
    /// Parameter types found so far.
    pub params: Arc<Params>,
    /// The settings for converting values to and from text.
    pub style: Arc<CastStyle>,
    /// How the statement's literals are read, if the session's settings have changed since it was prepared.
    pub literal_style: Option<Arc<CastStyle>>,
    /// Session functions by name.
    pub functions: Arc<FunctionSet>,
    pub(super) system: Arc<CatalogContext>,
    /// Tells the WITH queries of one use of a view or a function from those of another.
    pub(super) text_id: u64,
    /// Whether the statement has parts that are analysed separately, and reads a WITH query more than once.
    pub(super) shares_with_queries: bool,
    intermediates: Vec<Intermediate>,
    /// The clauses of the statement that the syntax tree cannot represent.
    pub extensions: Arc<Extensions>,
    /// The catalog objects that the analysis has looked up.
    pub reads: Arc<Reads>,
    /// Whether a subquery's column of bare NULLs or parameters takes its type from its use.
    pub(super) keeps_untyped_columns: bool,
    /// The privileges of the current role.
    pub(super) access: Arc<Access>,
    pub(super) viewpoint: Viewpoint,
    /// How many calls of functions that run a query enclose this statement.
    pub(super) nesting: u8,
    /// The site through which plans call user-defined functions. A binder without a session cannot call them.
    pub(super) site: Option<Arc<CallSite>>,
    /// The variables in scope, if the statement is part of such a function.
    pub variables: Option<Arc<Variables>>,
    /// The objects that the names refer to, if a definition is being resolved.
    pub(super) notes: Option<Arc<Mutex<Notes>>>,
}

impl Binder {
    /// A binder over the statement's snapshot.
    pub fn new(ctx: &StatementContext<'_>, declared: &[Option<SqlType>]) -> Binder {
        Binder::of_view(ctx, Binder::view_of(ctx), declared)
    }

    /// This binder, reading literals as they were read when the statement was prepared.
    pub fn reading_literals(self, prepared: Option<InputStyle>) -> Binder {
        let literal_style = prepared.map(|input| Arc::new(CastStyle { input, ..(*self.style).clone() }));
        Binder { literal_style, ..self }
    }

    /// A binder for a statement whose parameters stand for its constants.
    pub fn for_constants(ctx: &StatementContext<'_>, declared: &[Option<SqlType>]) -> Binder {
        Binder { params: Arc::new(Params::for_constants(declared)), ..Binder::new(ctx, &[]) }
    }

    /// Makes the expressions call routines through another site than that of the statement.
    pub fn calling_through(self, site: Arc<CallSite>) -> Binder {
        Binder { site: Some(site), ..self }
    }

    /// Returns the read snapshot of the statement.
    pub fn view_of(ctx: &StatementContext<'_>) -> ReadView {
        let within = ctx.modifying_cte.as_ref().map(|modifying_cte| modifying_cte.view.clone());
        within.unwrap_or_else(|| ctx.txn.read_view())
    }

    /// Creates a binder over the latest committed data, regardless of the statement's snapshot. It is for callers that hold a
    /// lock against other writers and must not miss a row.
    pub fn of_newest(ctx: &StatementContext<'_>) -> Binder {
        Binder::of_view(ctx, ctx.txn.newest_view(), &[])
    }

    fn of_view(ctx: &StatementContext<'_>, view: ReadView, declared: &[Option<SqlType>]) -> Binder {
        let state = ctx.engine.state(Arc::new(Self::query_context(ctx, view)));
        let (system, reads) = (catalog_context(ctx), Arc::new(Reads::default()));
        let style = Arc::new(style_over(ctx, &system, &reads));
        let binder = Binder::over(system, ctx.engine, state, style, declared);
        Binder {
            reads,
            extensions: ctx.extensions.clone(),
            site: Some(ctx.calls.site.clone()),
            variables: ctx.variables.clone(),
            ..binder
        }
    }

    /// Builds the per-statement state that a plan needs while it runs.
    pub fn query_context(ctx: &StatementContext<'_>, view: ReadView) -> QueryContext {
        let query_nodes = ctx.cluster.workers().query_nodes();
        QueryContext {
            view,
            search: SearchSettings {
                ef_search: ctx.settings.ef_search(),
                probes: ctx.settings.probes(),
                use_index: ctx.settings.is_on("enable_indexscan"),
                is_for_cursor: ctx.extensions.is_cursor,
            },
            methods: Binder::methods(ctx.settings),
            filter_encoder: query_nodes.as_ref().map(|_| ctx.engine.clone() as _),
            query_nodes,
            session_inputs: Arc::new(StatementInputs {
                session: ctx.session.clone(),
                settings: ctx.settings.clone(),
            }),
            cancel: ctx.cancel.clone(),
            given: Vec::new(),
            intermediate: ctx.modifying_cte.as_ref().map(|it| it.returned.clone()).unwrap_or_default(),
            shared: ctx.modifying_cte.as_ref().map(|it| it.shared.clone()).unwrap_or_default(),
            cursor: ctx.cursor.clone(),
            generated: GeneratedRows::default(),
        }
    }

    /// The ways of planning and executing that a session's settings allow.
    pub fn methods(settings: &Settings) -> Methods {
        Methods {
            rules: if settings.is_on("quiver.enable_optional_rules") { RuleSet::All } else { RuleSet::Basic },
            inline_execution: settings.is_on("quiver.enable_inline_execution"),
        }
    }

    /// Creates a binder without a statement or rows, for SQL text that the catalog stores. It has the given text search objects,
    /// and all extensions, because the text was checked against those of its own database. Query and data nodes have no
    /// `cluster`.
    pub fn of_server(
        cluster: Option<Arc<Cluster>>,
        engine: &Arc<Engine>,
        text_search: &TextSearchCopy,
    ) -> Result<Binder> {
        let initial = || Arc::new(Catalog::default().with_edits(&quiver_catalog::first_edits(1, true)));
        let catalog = cluster.as_ref().map_or_else(initial, |cluster| cluster.catalog());
        let database = catalog.databases.values().next().cloned();
        let database = database.ok_or_else(|| Error::internal("there is no database"))?;
        let mut database = database.with_text_search(text_search);
        for extension in &quiver_pg_catalog::EXTENSIONS {
            database.extensions.entry(extension.name.to_owned()).or_insert(quiver_catalog::PUBLIC_SCHEMA);
        }
        let (database, settings) = (Arc::new(database), Settings::new("postgres"));
        let system = Arc::new(CatalogContext {
            cluster,
            catalog,
            settings: settings.clone(),
            session: Arc::new(SessionInfo::of_server(&database)),
            database,
            resolver: super::resolver(engine),
        });
        Ok(Binder::without_rows(system, engine))
    }

    /// A binder over a catalog, but over no snapshot.
    pub(super) fn without_rows(system: Arc<CatalogContext>, engine: &Arc<Engine>) -> Binder {
        let settings = &system.settings;
        let style = Arc::new(CastStyle {
            input: settings.input_style(0),
            output: settings.output_style(),
            oids: Some(Arc::new(CatalogNames { system: system.clone(), is_used: Arc::default() })),
            session: None,
        });
        Binder::over(system, engine, engine.bare_state(), style, &[])
    }

    pub(super) fn over(
        system: Arc<CatalogContext>,
        engine: &Arc<Engine>,
        state: SessionState,
        style: Arc<CastStyle>,
        declared: &[Option<SqlType>],
    ) -> Binder {
        let search_path = system.settings.search_path();
        let context = Arc::new(FunctionContext {
            cluster: system.cluster.clone(),
            session: system.session.clone(),
            settings: system.settings.clone(),
            database: system.database.clone(),
            search_path: search_path.clone(),
            style: style.clone(),
        });
        let state = Arc::new(state);
        let functions = Arc::new(FunctionSet::new(context, engine.functions().clone()));
        let params = Arc::new(Params::new(declared));
        let role = quiver_backends::current_role(&system.catalog, &system.settings);
        Binder {
            access: Arc::new(Access::new(system.catalog.clone(), system.database.clone(), role)),
            viewpoint: Viewpoint::default(),
            nesting: 0,
            site: None,
            notes: None,
            variables: None,
            engine: engine.clone(),
            state,
            database: system.database.clone(),
            search_path,
            params,
            style,
            literal_style: None,
            functions,
            system,
            text_id: 0,
            shares_with_queries: false,
            intermediates: Vec::new(),
            extensions: Arc::default(),
            reads: Arc::default(),
            keeps_untyped_columns: false,
        }
    }

    /// Creates a binder over the same snapshot with its own parameters and search path, such as a view's query needs.
    pub(super) fn inside(&self, params: Params, search_path: Vec<String>) -> Binder {
        Binder {
            search_path,
            params: Arc::new(params),
            variables: None,
            notes: None,
            text_id: Binder::unique_id(),
            shares_with_queries: false,
            intermediates: Vec::new(),
            keeps_untyped_columns: false,
            ..self.clone()
        }
    }

    /// This binder with the names of another version of its database, also in literals such as `'name'::regconfig`.
    pub fn with_database(self, database: Arc<Database>) -> Binder {
        let system =
            Arc::new(CatalogContext { database: database.clone(), ..CatalogContext::clone(&self.system) });
        let names = Arc::new(CatalogNames { system: system.clone(), is_used: Arc::default() });
        let style = Arc::new(CastStyle { oids: Some(names), ..CastStyle::clone(&self.style) });
        Binder { database, system, style, ..self }
    }

    /// A binder over the same snapshot for a query that a function runs. It acts as the current role, also if a view calls the
    /// function.
    pub(super) fn for_inner_query(&self) -> Binder {
        let state = SessionState::clone(&self.state);
        let binder = Binder::over(self.system.clone(), &self.engine, state, self.style.clone(), &[]);
        Binder { nesting: self.nesting + 1, site: self.site.clone(), ..binder }
    }

    pub(super) fn session(&self) -> &Arc<SessionInfo> {
        &self.system.session
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.system.settings
    }

    /// Returns the resolver for type names.
    pub fn type_names(&self) -> TypeNames {
        TypeNames::new(self.database.clone(), self.search_path.clone())
    }

    /// A number that no other call returns.
    pub(super) fn unique_id() -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }

    /// Lets a name in [`INTERMEDIATE_SCHEMA`] stand for rows, whose columns the statement knows by the names of `columns`.
    pub fn add_intermediate(&mut self, name: String, rows: Arc<dyn TableProvider>, columns: &Schema) {
        let columns = columns.fields().iter().map(|field| field.name().clone()).collect();
        self.intermediates.push(Intermediate { name, rows, columns });
    }

    /// Finds a table or a view by its name in a statement. Raises 42P01 if there is none.
    pub(super) fn relation(&self, name: &RelationName) -> Result<Relation> {
        self.use_schema_of(name)?;
        let defined = self.as_defined(name);
        let name = defined.as_ref().unwrap_or(name);
        let found = Relation::find(&self.database, &self.search_path, name);
        let found = found.ok_or_else(|| no_relation(&self.database, name))?;
        self.reads.note(name, &self.search_path, &found);
        Ok(found)
    }

    /// Finds the table that COPY TO names. Raises 42P01 if there is none, and 42809 for a view.
    pub fn table(&self, name: &RelationName) -> Result<Arc<Table>> {
        match self.relation(name)? {
            Relation::Table(table) => Ok(table),
            Relation::View(view) => Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot copy from view \"{}\"", view.name),
            )
            .with_hint("Try the COPY (SELECT ...) TO variant.")),
        }
    }

    /// Returns the rows of a table function that exposes a system relation.
    pub(super) fn system_function(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let rows = quiver_pg_catalog::table_function(name, &self.system).transpose()?;
        if rows.is_some() {
            self.reads.note_all();
            self.use_function(name.strip_prefix("pg_catalog.").unwrap_or(name), None);
        }
        Ok(rows)
    }

    /// Resolves a name in FROM, or raises 42P01. If `is_locked`, the scan of a table also returns the locations of its rows.
    pub(super) fn stored(&self, name: &RelationName, is_locked: bool) -> Result<Stored> {
        if name.schema.as_deref() == Some(INTERMEDIATE_SCHEMA)
            && let Some(found) = self.intermediates.iter().find(|rows| rows.name == name.name)
        {
            return Ok(Stored::Intermediate(found.clone()));
        }
        if let Some(system) = quiver_pg_catalog::table(name.schema.as_deref(), &name.name, &self.system)? {
            self.reads.note_all();
            self.use_system_relation(name);
            return Ok(Stored::System(system));
        }
        let defined = self.as_defined(name);
        if let Some(sequence) =
            find_sequence(&self.database, &self.search_path, defined.as_ref().unwrap_or(name))
        {
            self.reads.note_all();
            self.use_schema_of(name)?;
            self.use_sequence_row(sequence.id)?;
            return Ok(Stored::System(quiver_pg_catalog::sequence_row(sequence.id, &self.system)));
        }
        Ok(match self.relation(name)? {
            Relation::Table(table) => {
                let rows =
                    CollectionTable::in_query(table.clone(), self.extensions.names_row_place || is_locked);
                Stored::Table(table, rows)
            }
            Relation::View(view) => Stored::View(view),
        })
    }

    /// Finds the scalar function with this name.
    pub(super) fn function(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        if let ("pg_trigger_depth", Some(site)) = (name, &self.site) {
            return Some(super::routines::trigger_depth(site.clone()));
        }
        self.reads.note_function(name);
        let of_catalog = quiver_pg_catalog::function(name, &self.system);
        // These functions look up relations at call time, in the catalog version that they were bound with.
        if of_catalog.is_some() || matches!(name, "nextval" | "currval" | "setval") {
            self.reads.note_all();
        }
        of_catalog.or_else(|| self.functions.get(name))
    }
}

/// Builds the context that system relations and catalog functions read.
pub fn catalog_context(ctx: &StatementContext<'_>) -> Arc<CatalogContext> {
    Arc::new(CatalogContext {
        cluster: Some(ctx.cluster.clone()),
        catalog: ctx.txn.catalog(),
        database: ctx.txn.database(),
        settings: ctx.settings.clone(),
        session: ctx.session.clone(),
        resolver: super::resolver(ctx.engine),
    })
}

/// Returns the session's settings for converting values to and from text.
pub fn cast_style(ctx: &StatementContext<'_>) -> CastStyle {
    style_over(ctx, &catalog_context(ctx), &Arc::default())
}

fn style_over(ctx: &StatementContext<'_>, system: &Arc<CatalogContext>, reads: &Arc<Reads>) -> CastStyle {
    let names = Arc::new(CatalogNames { system: system.clone(), is_used: reads.is_all.clone() });
    CastStyle {
        input: ctx.settings.input_style(ctx.session.transaction_start_us()),
        output: OutputStyle { names: Some(names.clone()), ..ctx.settings.output_style() },
        oids: Some(names),
        session: Some(ctx.session.clone()),
    }
}
