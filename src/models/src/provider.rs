//! Calls endpoints in OpenAI's and Cohere's formats. A batch that a provider refuses is split until the texts at fault are found.

use crate::definition::Provider;
use crate::http::Http;
use crate::{Definition, Purpose, failed};
use quiver_base::{Error, Result, SqlState};
use reqwest::Method;
use serde_json::{Value, json};

/// The bytes of the texts in one request. OpenAI takes 300,000 tokens, and few tokens are shorter than two bytes.
const REQUEST_BYTES_MAX: usize = 600_000;
const RESPONSE_BYTES_MAX: u64 = 256 << 20;
/// The documents in one request for scores, as Cohere recommends.
const RERANKED_MAX: usize = 1_000;
const MESSAGE_CHARS_MAX: usize = 300;

pub(crate) fn embed(
    http: &Http,
    model: &Definition,
    purpose: Purpose,
    texts: &[String],
) -> Result<Vec<Result<Vec<f32>>>> {
    let (mut vectors, mut is_model_sound) = (Vec::new(), false);
    let mut left: Vec<&[String]> = batches(texts, model.batch_size).into_iter().rev().collect();
    while let Some(batch) = left.pop() {
        match embed_batch(http, model, purpose, batch) {
            Ok(made) => vectors.extend(made.into_iter().map(Ok)),
            Err(error) if error.state() == SqlState::DATA_EXCEPTION => {
                // A wrong option gets the same status as a bad text, and would make every text look bad.
                if !std::mem::replace(&mut is_model_sound, true) {
                    embed_batch(http, model, purpose, &["test".to_owned()])?;
                }
                match batch.split_at(batch.len() / 2) {
                    ([], _) => vectors.push(Err(error)),
                    (first, second) => left.extend([second, first]),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(vectors)
}

fn embed_batch(http: &Http, model: &Definition, purpose: Purpose, texts: &[String]) -> Result<Vec<Vec<f32>>> {
    let is_cohere = model.provider == Provider::Cohere;
    let kind = if purpose == Purpose::Query { "search_query" } else { "search_document" };
    let mut request = match is_cohere {
        true => {
            json!({"model": model.model, "texts": texts, "input_type": kind, "embedding_types": ["float"]})
        }
        false => json!({"model": model.model, "input": texts}),
    };
    if let Some(dimensions) = model.dimensions {
        request[if is_cohere { "output_dimension" } else { "dimensions" }] = dimensions.into();
    }
    let response = post(http, model, if is_cohere { "embed" } else { "embeddings" }, &request)?;
    let vector = |value: &Value| value.as_array()?.iter().map(|it| Some(it.as_f64()? as f32)).collect();
    let vectors = match is_cohere {
        true => {
            let all = response["embeddings"].as_array().or(response["embeddings"]["float"].as_array());
            all.filter(|all| all.len() == texts.len()).and_then(|all| all.iter().map(vector).collect())
        }
        false => by_index(&response["data"], texts.len(), |item| vector(&item["embedding"])),
    };
    vectors.ok_or_else(|| failed(model, "its response does not have one vector for each text"))
}

pub(crate) fn rerank(http: &Http, model: &Definition, query: &str, texts: &[&str]) -> Result<Vec<f64>> {
    let mut scores = Vec::new();
    for batch in batches(texts, RERANKED_MAX) {
        let request = json!({"model": model.model, "query": query, "documents": batch});
        let response = post(http, model, "rerank", &request)?;
        let results = response.get("results").unwrap_or(&response["data"]);
        let found = by_index(results, batch.len(), |item| item["relevance_score"].as_f64());
        scores.extend(
            found.ok_or_else(|| failed(model, "its response does not have one score for each text"))?,
        );
    }
    Ok(scores)
}

/// The values of a list whose items say by their `index` to which text they belong.
fn by_index<T: Clone>(list: &Value, count: usize, value: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    let mut values = vec![None; count];
    for (at, item) in list.as_array()?.iter().enumerate() {
        *values.get_mut(item["index"].as_u64().map_or(at, |index| index as usize))? = value(item);
    }
    values.into_iter().collect()
}

fn batches<T: AsRef<str>>(mut texts: &[T], count_max: usize) -> Vec<&[T]> {
    let mut batches = Vec::new();
    while !texts.is_empty() {
        let mut bytes = 0;
        let fits = |text: &&T| {
            bytes += text.as_ref().len();
            bytes <= REQUEST_BYTES_MAX
        };
        let (batch, rest) = texts.split_at(texts.iter().take(count_max).take_while(fits).count().max(1));
        batches.push(batch);
        texts = rest;
    }
    batches
}

/// Returns the JSON of a response. A request that is refused for its content gives 22000.
fn post(http: &Http, model: &Definition, path: &str, request: &Value) -> Result<Value> {
    let url = format!("{}/{path}", model.endpoint);
    let answer = http.send(model, &Method::POST, &url, Some(request.to_string().into()))?;
    let (status, mut body) = (answer.status, Vec::new());
    http.read(model, answer, RESPONSE_BYTES_MAX, |bytes| {
        body.extend_from_slice(bytes);
        Ok(())
    })?;
    let response = serde_json::from_slice::<Value>(&body).ok();
    if status.is_success() {
        return response.ok_or_else(|| failed(model, "its response is not JSON"));
    }
    // Providers quote parts of a key that they refuse.
    if [401, 403].contains(&status.as_u16()) {
        let hint = "Set a valid key with ALTER MODEL ... SET (api_key = '...').";
        return Err(failed(model, format!("it answered with status {status}")).with_hint(hint));
    }
    let response = response.unwrap_or_default();
    let said = [&response["error"]["message"], &response["message"], &response["detail"], &response["error"]];
    let mut said = said.into_iter().find_map(Value::as_str).unwrap_or("no message").to_owned();
    if let Some(key) = model.key.as_ref().filter(|key| !key.expose().is_empty()) {
        said = said.replace(key.expose(), "********");
    }
    let said: String = said.chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX).collect();
    Err(match status.as_u16() {
        400 | 413 | 422 => Error::new(
            SqlState::DATA_EXCEPTION,
            format!("model \"{}\" refused the input: {said}", model.name),
        ),
        404 => failed(model, format!("it answered with status {status}: {said}")).with_hint(format!(
            "Check the options \"model\" and \"endpoint\". The server appends /{path} to the endpoint."
        )),
        _ => failed(model, format!("it answered with status {status}: {said}")),
    })
}
