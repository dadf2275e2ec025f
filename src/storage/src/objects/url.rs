//! Parses the URL of an object store and builds the client for it.

use super::profiles::{of_aws_profile, of_azure_connection_string};
use super::{RemoteObjects, has_credentials, redact_url};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, RetryConfig};
use quiver_base::{Error, Result, SqlState};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The retries that the client library makes within one request. The caller retries whole requests on top of that.
const REQUEST_RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Location {
    Local(PathBuf),
    Remote { store: Arc<dyn RemoteObjects>, prefix: String },
}

pub(super) fn parse(url: &str) -> Result<Location> {
    let invalid = |why: &str| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid object store URL \"{}\"", redact_url(url)),
        )
        .with_detail(why.to_owned())
        .with_hint("Use file:///path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix.")
    };
    let (scheme, rest) = url.split_once("://").ok_or_else(|| invalid("It has no scheme."))?;
    if scheme == "file" {
        if !rest.starts_with('/') {
            return Err(invalid("The path must be absolute."));
        }
        return Ok(Location::Local(PathBuf::from(rest)));
    }
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if bucket.is_empty() {
        return Err(invalid("It names no bucket."));
    }
    if has_credentials(url) && bucket.contains([':', '@', '?']) {
        return Err(credentials_refused(url));
    }
    let unusable = |detail: String| {
        Error::new(SqlState::CONFIG_FILE_ERROR, "the credentials in the environment cannot be used")
            .with_detail(detail)
    };
    let store = match scheme {
        "s3" | "s3a" => s3(bucket, of_aws_profile().map_err(unusable)?),
        "gs" => gcs(bucket),
        "az" => azure(bucket, of_azure_connection_string().map_err(unusable)?),
        _ => return Err(invalid("Its scheme is not known.")),
    };
    let store = store.map_err(|e| invalid(&e.to_string()).with_source(e))?;
    Ok(Location::Remote { store, prefix: prefix.trim_matches('/').to_owned() })
}

/// The error for a URL with user information or a query. It does not repeat them.
pub(super) fn credentials_refused(url: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid object store URL \"{}\"", redact_url(url)))
        .with_detail("It contains user information or a query.")
        .with_hint("Set credentials and the endpoint in the environment of the server, as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL.")
}

fn s3(
    bucket: &str,
    profile: Vec<(AmazonS3ConfigKey, String)>,
) -> object_store::Result<Arc<dyn RemoteObjects>> {
    use AmazonS3ConfigKey::{Client, Endpoint, S3Endpoint};
    let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry());
    for (key, value) in profile {
        if builder.get_config_value(&key).is_none() {
            builder = builder.with_config(key, value);
        }
    }
    let endpoint = builder.get_config_value(&S3Endpoint).or_else(|| builder.get_config_value(&Endpoint));
    let settings = client("AWS", endpoint).into_iter();
    Ok(Arc::new(
        settings.fold(builder, |builder, (key, value)| builder.with_config(Client(key), value)).build()?,
    ))
}

fn gcs(bucket: &str) -> object_store::Result<Arc<dyn RemoteObjects>> {
    use GoogleConfigKey::{BaseUrl, Client};
    let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket).with_retry(retry());
    let settings = client("GOOGLE", builder.get_config_value(&BaseUrl)).into_iter();
    Ok(Arc::new(
        settings.fold(builder, |builder, (key, value)| builder.with_config(Client(key), value)).build()?,
    ))
}

fn azure(
    container: &str,
    connection: Vec<(AzureConfigKey, String)>,
) -> object_store::Result<Arc<dyn RemoteObjects>> {
    use AzureConfigKey::{Client, Endpoint};
    let builder = MicrosoftAzureBuilder::from_env().with_container_name(container).with_retry(retry());
    let builder =
        connection.into_iter().fold(builder, |builder, (key, value)| builder.with_config(key, value));
    let settings = client("AZURE", builder.get_config_value(&Endpoint)).into_iter();
    Ok(Arc::new(
        settings.fold(builder, |builder, (key, value)| builder.with_config(Client(key), value)).build()?,
    ))
}

/// The client settings to apply unless the environment sets them. The names of those variables begin with `cloud`.
fn client(cloud: &str, endpoint: Option<String>) -> Vec<(ClientConfigKey, &'static str)> {
    let is_free = |name: &str| std::env::var_os(format!("{cloud}_{name}")).is_none();
    let mut settings = Vec::new();
    // Whole requests have a deadline of their own, which allows for their size.
    if is_free("TIMEOUT") {
        settings.push((ClientConfigKey::Timeout, "1day"));
    }
    // Plain HTTP is meant for test servers. An operator who configures an `http://` endpoint has chosen to allow it.
    if is_free("ALLOW_HTTP") && endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")) {
        settings.push((ClientConfigKey::AllowHttp, "true"));
    }
    settings
}

fn retry() -> RetryConfig {
    RetryConfig { max_retries: REQUEST_RETRIES, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() }
}
