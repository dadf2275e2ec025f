//! Finds the files of a local model in an allowed directory, or downloads them from Hugging Face into the data directory.

use crate::definition::is_plain_path;
use crate::http::Http;
use crate::{Definition, failed};
use quiver_base::{Error, Result, SqlState};
use reqwest::{Method, StatusCode};
use std::io::Write;
use std::path::{Path, PathBuf};

pub(crate) const TOKENIZER: &str = "tokenizer.json";
pub(crate) const CONFIG: &str = "config.json";
/// The files in which sentence-transformers keeps the pooling and the longest input.
pub(crate) const POOLING_CONFIG: &str = "1_Pooling/config.json";
pub(crate) const SENTENCE_CONFIG: &str = "sentence_bert_config.json";
/// The limit of the ONNX format.
const FILE_BYTES_MAX: u64 = 2 << 30;

/// The names under which the graph is looked for.
pub(crate) fn graph_names(model: &Definition) -> Vec<&str> {
    model.file.as_deref().map_or(vec!["onnx/model.onnx", "model.onnx"], |file| vec![file])
}

/// The commit that the revision of a model stands for. It is `None` for a directory, and for a mirror that does not tell.
pub(crate) fn commit_of(http: &Http, model: &Definition) -> Result<Option<String>> {
    if model.model.starts_with('/') {
        return Ok(None);
    }
    let answer = http.send(model, &Method::HEAD, &url_of(model, TOKENIZER), None)?;
    if !answer.status.is_success() {
        return Err(
            missing(model, TOKENIZER).with_detail(format!("The hub answered with status {}.", answer.status))
        );
    }
    Ok(answer.commit.filter(|commit| is_plain_path(commit)))
}

/// The directory that has the files of a model. `downloads` is where those of the hub are kept.
pub(crate) fn directory_of(http: &Http, downloads: &Path, model: &Definition) -> Result<PathBuf> {
    if model.model.starts_with('/') {
        return http.allowed.directory(Path::new(&model.model));
    }
    let directory = downloads.join(&model.model).join(model.revision.as_deref().unwrap_or("main"));
    let names = graph_names(model);
    if names.iter().any(|name| directory.join(name).exists()) {
        return Ok(directory);
    }
    // The graph comes last, so that it shows that the others are complete.
    for name in [TOKENIZER, CONFIG, POOLING_CONFIG, SENTENCE_CONFIG] {
        download(http, model, name, &directory)?;
    }
    for name in &names {
        if download(http, model, name, &directory)? {
            break;
        }
    }
    Ok(directory)
}

/// Returns false if the repository has no such file.
fn download(http: &Http, model: &Definition, name: &str, directory: &Path) -> Result<bool> {
    let answer = http.send(model, &Method::GET, &url_of(model, name), None)?;
    match answer.status {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND => return Ok(false),
        status => return Err(failed(model, format!("the hub answered with status {status} for \"{name}\""))),
    }
    let path = directory.join(name);
    let (parent, io) = (path.parent().unwrap_or(directory), |cause| Error::io(path.display(), cause));
    let mut file =
        std::fs::create_dir_all(parent).and_then(|()| tempfile::NamedTempFile::new_in(parent)).map_err(io)?;
    http.read(model, answer, FILE_BYTES_MAX, |bytes| file.write_all(bytes).map_err(io))?;
    file.as_file().sync_all().map_err(io)?;
    file.persist(&path).map(|_| true).map_err(|cause| io(cause.error))
}

fn url_of(model: &Definition, name: &str) -> String {
    format!(
        "{}/{}/resolve/{}/{name}",
        model.endpoint,
        model.model,
        model.revision.as_deref().unwrap_or("main")
    )
}

pub(crate) fn missing(model: &Definition, name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_FILE, format!("\"{}\" has no file \"{name}\"", model.model)).with_hint(
        "A local model needs tokenizer.json and an ONNX graph. The option \"file\" names the graph.",
    )
}
