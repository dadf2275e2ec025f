//! Turns texts into vectors and scores, with a provider's API or with an ONNX model in this process. Knows no SQL and no catalog.
//!
//! Every method blocks, and ends with 57014 soon after the statement of its thread is cancelled.
//!
//! | file | job |
//! |---|---|
//! | `definition.rs` | Checks the options of CREATE MODEL |
//! | `allowed.rs` | The endpoints and directories that the operator has allowed |
//! | `http.rs` | Sends requests, and repeats those that fail for a while |
//! | `provider.rs` | OpenAI's and Cohere's formats, and the search for the text that a provider refuses |
//! | `files.rs` | Finds or downloads the files of a local model |
//! | `local.rs` | Runs a local model |

mod allowed;
mod definition;
mod files;
mod http;
mod local;
mod provider;

pub use allowed::Allowed;
pub use definition::{Definition, FIXED_OPTIONS};

use definition::Provider;
use http::Http;
use local::LocalModel;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use quiver_base::{Error, MemoryBudget, Result, SqlState, check_interrupts};
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

/// The bytes of the vectors that are kept for recent queries.
const QUERY_CACHE_BYTES: u64 = 8 << 20;
/// The number of recent scores that are kept.
const SCORES_KEPT: usize = 65_536;
/// pgvector's limit.
const DIMENSIONS_MAX: usize = 16_000;
/// How often a waiting thread checks whether its statement has been cancelled.
const POLL: Duration = Duration::from_millis(20);

/// The result of a model for one text.
pub type Embedding = Arc<[f32]>;

/// What a text is. Many models treat the two differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A text that is stored and searched.
    Document,
    /// A text that is searched for.
    Query,
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<u128, Embedding> for ByBytes {
    fn weight(&self, _: &u128, vector: &Embedding) -> u64 {
        size_of_val(&**vector) as u64 + 64
    }
}

type Slot = Arc<Mutex<Option<Arc<LocalModel>>>>;

/// The models of a server.
pub struct Models {
    http: Http,
    /// Where downloaded models are kept.
    directory: PathBuf,
    memory: Arc<MemoryBudget>,
    /// By the identity of their definitions.
    loaded: Mutex<HashMap<u64, Slot>>,
    queries: Cache<u128, Embedding, ByBytes>,
    /// A sort computes its keys more than once, and must get the same scores without further requests.
    scores: Cache<(u128, u128), f64>,
}

quiver_base::opaque_debug!(Models);

impl Models {
    /// Nothing is loaded or contacted until a statement needs it.
    pub fn new(allowed: Allowed, directory: PathBuf, memory: Arc<MemoryBudget>) -> Models {
        let queries = Cache::with_weighter(2_048, QUERY_CACHE_BYTES, ByBytes);
        let scores = Cache::new(SCORES_KEPT);
        Models { http: Http::new(allowed), directory, memory, loaded: Mutex::default(), queries, scores }
    }

    /// Checks that a new model may be used, and loads it if it is local. Returns the commit of a model from Hugging Face, which makes
    /// every node load the same weights.
    pub fn prepare(&self, model: &Definition) -> Result<Option<String>> {
        if model.provider != Provider::Local {
            return self.http.allowed.url(&model.endpoint).map(|_| None);
        }
        let revision = files::commit_of(&self.http, model)?;
        self.local(&model.at_revision(revision.clone())).map(|_| revision)
    }

    /// Embeds texts, none of which is empty. The outer error concerns the model, and an inner one a single text.
    pub fn embed(
        &self,
        model: &Definition,
        purpose: Purpose,
        texts: &[&str],
    ) -> Result<Vec<Result<Embedding>>> {
        let is_query = purpose == Purpose::Query;
        let cached = |text: &&str| is_query.then(|| self.queries.get(&model.key_of(text))).flatten();
        let known: Vec<Option<Embedding>> = texts.iter().map(cached).collect();
        let (mut places, mut inputs) = (HashMap::new(), Vec::new());
        let prefix = if is_query { &model.query_prefix } else { &model.document_prefix };
        for (text, _) in texts.iter().zip(&known).filter(|(_, known)| known.is_none()) {
            places.entry(*text).or_insert_with(|| {
                inputs.push(format!("{prefix}{text}"));
                inputs.len() - 1
            });
        }
        let made = match model.provider {
            _ if inputs.is_empty() => Vec::new(),
            Provider::Local => self.local(model)?.embed(model, &inputs)?.into_iter().map(Ok).collect(),
            _ => provider::embed(&self.http, model, purpose, &inputs)?,
        };
        let made: Vec<Result<Embedding>> = made.into_iter().map(|it| checked(model, it?)).collect();
        for (text, at) in places.iter().filter(|_| is_query) {
            made[*at].iter().for_each(|vector| self.queries.insert(model.key_of(text), vector.clone()));
        }
        let result =
            |(text, known): (&&str, Option<Embedding>)| known.map_or_else(|| made[places[text]].clone(), Ok);
        Ok(texts.iter().zip(known).map(result).collect())
    }

    /// The relevance of each text for a query. A higher score is better.
    pub fn rerank(&self, model: &Definition, query: &str, texts: &[&str]) -> Result<Vec<f64>> {
        let of_query = model.key_of(query);
        let key = |text: &str| (of_query, xxh3_128(text.as_bytes()));
        let mut scores: HashMap<&str, f64> =
            texts.iter().filter_map(|&text| Some((text, self.scores.get(&key(text))?))).collect();
        let mut seen: HashSet<&str> = scores.keys().copied().collect();
        let new: Vec<&str> = texts.iter().copied().filter(|&text| seen.insert(text)).collect();
        let found = match model.provider {
            _ if new.is_empty() => Vec::new(),
            Provider::Local => self.local(model)?.rerank(model, query, &new)?,
            _ => provider::rerank(&self.http, model, query, &new)?,
        };
        for (text, score) in new.into_iter().zip(found) {
            self.scores.insert(key(text), score);
            scores.insert(text, score);
        }
        Ok(texts.iter().map(|&text| scores[text]).collect())
    }

    /// Frees the memory of all local models but these.
    pub fn retain(&self, models: &[Definition]) {
        self.loaded.lock().retain(|identity, _| models.iter().any(|it| it.identity() == *identity));
    }

    fn local(&self, model: &Definition) -> Result<Arc<LocalModel>> {
        let slot = self.loaded.lock().entry(model.identity()).or_default().clone();
        let mut slot = loop {
            match slot.try_lock_for(POLL) {
                Some(slot) => break slot,
                None => check_interrupts()?,
            }
        };
        if let Some(loaded) = &*slot {
            return Ok(loaded.clone());
        }
        let directory = files::directory_of(&self.http, &self.directory, model)?;
        Ok(slot.insert(Arc::new(LocalModel::load(&directory, model, &self.memory)?)).clone())
    }
}

/// Refuses a result that is no valid vector.
fn checked(model: &Definition, vector: Vec<f32>) -> Result<Embedding> {
    let is_sized =
        model.dimensions.map_or((1..=DIMENSIONS_MAX).contains(&vector.len()), |it| it == vector.len());
    match (is_sized, vector.iter().all(|it| it.is_finite())) {
        (true, true) => Ok(vector.into()),
        (false, _) => Err(failed(model, format!("it returned a vector of {} dimensions", vector.len()))),
        (_, false) => Err(failed(model, "it returned a value that is not finite")),
    }
}

/// The error of a model that has given no usable answer.
fn failed(model: &Definition, why: impl std::fmt::Display) -> Error {
    Error::new(
        SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
        format!("model \"{}\" failed: {why}", model.name),
    )
}
