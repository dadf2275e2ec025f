//! Checks the options of CREATE MODEL, and fills in their defaults.

use quiver_base::{Error, Result, Secret, SqlState};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

/// The options that decide which vector a text gets. They cannot change while a column holds such vectors.
pub const FIXED_OPTIONS: [&str; 9] = [
    "provider",
    "model",
    "revision",
    "file",
    "dimensions",
    "pooling",
    "normalize",
    "max_tokens",
    "document_prefix",
];

const OF_ALL: [&str; 5] = ["provider", "model", "endpoint", "query_prefix", "document_prefix"];
const OF_REMOTE: [&str; 2] = ["dimensions", "batch_size"];
const OF_LOCAL: [&str; 5] = ["revision", "file", "pooling", "normalize", "max_tokens"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    OpenAi,
    Cohere,
    Local,
}

/// How the vectors of a text's tokens become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pooling {
    Mean,
    FirstToken,
}

/// A model as CREATE MODEL has defined it.
#[derive(Clone, Debug)]
pub struct Definition {
    pub(crate) name: String,
    pub(crate) provider: Provider,
    /// The provider's name for it, a repository on Hugging Face, or an absolute directory.
    pub(crate) model: String,
    pub(crate) endpoint: String,
    pub(crate) key: Option<Secret<String>>,
    pub(crate) dimensions: Option<usize>,
    pub(crate) batch_size: usize,
    pub(crate) query_prefix: String,
    pub(crate) document_prefix: String,
    pub(crate) revision: Option<String>,
    pub(crate) file: Option<String>,
    pub(crate) pooling: Option<Pooling>,
    pub(crate) normalizes: bool,
    pub(crate) max_tokens: Option<usize>,
}

impl Definition {
    /// Checks the options of a model; 22023 for a wrong one.
    pub fn new(
        name: &str,
        options: &BTreeMap<String, String>,
        key: Option<Secret<String>>,
    ) -> Result<Definition> {
        let get = |option: &str| options.get(option).map(String::as_str);
        let required =
            |option| get(option).ok_or_else(|| invalid(format!("option \"{option}\" is required")));
        let (provider, endpoint, batch_size, own) = match required("provider")? {
            // OpenAI takes 2,048 texts, but such a response can have more than 100 MB.
            "openai" => (Provider::OpenAi, "https://api.openai.com/v1", 512, &OF_REMOTE[..]),
            "cohere" => (Provider::Cohere, "https://api.cohere.com/v2", 96, &OF_REMOTE[..]),
            "local" => (Provider::Local, "https://huggingface.co", 32, &OF_LOCAL[..]),
            other => {
                return Err(wrong("provider", other).with_hint("The providers are openai, cohere and local."));
            }
        };
        if let Some(unknown) = options.keys().find(|it| !OF_ALL.iter().chain(own).any(|known| known == it)) {
            let hint =
                format!("The options of this provider are api_key, {}.", [&OF_ALL, own].concat().join(", "));
            return Err(invalid(format!("unrecognized model option \"{unknown}\"")).with_hint(hint));
        }
        let number = |option, range: std::ops::RangeInclusive<usize>| {
            let parse = |text: &str| {
                text.parse().ok().filter(|it| range.contains(it)).ok_or_else(|| wrong(option, text))
            };
            get(option).map(parse).transpose()
        };
        let path = |option| match get(option) {
            Some(text) if !is_plain_path(text) => Err(wrong(option, text)),
            text => Ok(text.map(str::to_owned)),
        };
        let model = required("model")?.to_owned();
        if provider == Provider::Local && !model.starts_with('/') && !is_plain_path(&model) {
            return Err(
                wrong("model", &model).with_hint("Name a repository on Hugging Face, or an absolute path.")
            );
        }
        if key.as_ref().is_some_and(|key| !key.expose().bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(invalid("option \"api_key\" must consist of printable ASCII characters".to_owned()));
        }
        Ok(Definition {
            name: name.to_owned(),
            provider,
            model,
            endpoint: get("endpoint").unwrap_or(endpoint).trim_end_matches('/').to_owned(),
            key,
            dimensions: number("dimensions", 1..=crate::DIMENSIONS_MAX)?,
            batch_size: number("batch_size", 1..=2_048)?.unwrap_or(batch_size),
            query_prefix: get("query_prefix").unwrap_or_default().to_owned(),
            document_prefix: get("document_prefix").unwrap_or_default().to_owned(),
            revision: path("revision")?,
            file: path("file")?,
            pooling: match get("pooling") {
                None => None,
                Some("mean") => Some(Pooling::Mean),
                Some("cls") => Some(Pooling::FirstToken),
                Some(other) => {
                    return Err(wrong("pooling", other).with_hint("Valid values are mean and cls."));
                }
            },
            normalizes: match get("normalize") {
                None | Some("true" | "on") => true,
                Some("false" | "off") => false,
                Some(other) => return Err(wrong("normalize", other)),
            },
            max_tokens: number("max_tokens", 8..=8_192)?,
        })
    }

    /// How many texts one request or one run of the model takes.
    pub fn batch_size(&self) -> usize {
        self.batch_size
    }

    /// A hash of a text and of everything else that its vector depends on.
    pub fn key_of(&self, text: &str) -> u128 {
        xxh3_128_with_seed(text.as_bytes(), self.identity())
    }

    /// Equal for definitions that give the same results.
    pub(crate) fn identity(&self) -> u64 {
        let Definition { provider, model, endpoint, dimensions, revision, file, pooling, .. } = self;
        let text = (&self.query_prefix, &self.document_prefix, self.normalizes, self.max_tokens);
        xxh3_64(
            format!("{:?}", (provider, model, endpoint, dimensions, revision, file, pooling, text))
                .as_bytes(),
        )
    }

    pub(crate) fn at_revision(&self, revision: Option<String>) -> Definition {
        Definition { revision: revision.or_else(|| self.revision.clone()), ..self.clone() }
    }
}

/// Whether a text can be appended to a URL or a directory without leaving it.
pub(crate) fn is_plain_path(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    text.split('/').all(|part| !part.is_empty() && !part.starts_with('.') && part.chars().all(is_plain))
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn wrong(option: &str, value: &str) -> Error {
    invalid(format!("invalid value for model option \"{option}\": \"{value}\""))
}
