//! Reads the credentials that `object_store` does not find itself: AWS profiles and Azure connection strings.
//!
//! No error message contains a value, because the values are secrets.

use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use std::collections::HashMap;
use std::path::PathBuf;

/// Keys of a profile that obtain credentials in ways which only AWS's own libraries implement.
const UNSUPPORTED_KEYS: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];

/// The settings of the profile that `AWS_PROFILE` names. As in the AWS CLI, keys in the environment take precedence over the
/// profile's.
pub(super) fn of_aws_profile() -> Result<Vec<(AmazonS3ConfigKey, String)>, String> {
    let Some(name) = variable("AWS_PROFILE") else { return Ok(Vec::new()) };
    let read = |path_variable: &str, default: &str| {
        let at_home = || Some(PathBuf::from(variable("HOME")?).join(".aws").join(default));
        let path = variable(path_variable).map(PathBuf::from).or_else(at_home);
        path.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default()
    };
    let (config, credentials) =
        (read("AWS_CONFIG_FILE", "config"), read("AWS_SHARED_CREDENTIALS_FILE", "credentials"));
    profile_settings(&name, &config, &credentials, variable("AWS_ACCESS_KEY_ID").is_some())
}

fn profile_settings(
    name: &str,
    config: &str,
    credentials: &str,
    has_keys: bool,
) -> Result<Vec<(AmazonS3ConfigKey, String)>, String> {
    use AmazonS3ConfigKey::{AccessKeyId, Endpoint, Region, SecretAccessKey, Token};
    let mut profile = section(config, &format!("profile {name}"));
    if name == "default" {
        profile.extend(section(config, name));
    }
    profile.extend(section(credentials, name));
    let mut wanted = vec![("region", Region), ("endpoint_url", Endpoint)];
    if !has_keys {
        if profile.is_empty() {
            return Err(format!("AWS_PROFILE names the profile \"{name}\", which was not found."));
        }
        if let Some(key) = UNSUPPORTED_KEYS.iter().find(|key| profile.contains_key(**key)) {
            return Err(format!(
                "The AWS profile \"{name}\" uses {key}, which is not supported. Export its keys with \"aws \
                 configure export-credentials --format env\"."
            ));
        }
        wanted.extend([
            ("aws_access_key_id", AccessKeyId),
            ("aws_secret_access_key", SecretAccessKey),
            ("aws_session_token", Token),
        ]);
    }
    Ok(wanted.into_iter().filter_map(|(name, key)| Some((key, profile.remove(name)?))).collect())
}

/// The keys and values of one section of an INI file. Indented lines belong to a subsection, and are left out.
fn section(text: &str, name: &str) -> HashMap<String, String> {
    let (mut found, mut is_inside, mut is_nested) = (HashMap::new(), false, false);
    for line in text.lines() {
        let trimmed = line.trim_start_matches('\u{feff}').trim();
        is_nested &= line.starts_with([' ', '\t']) || trimmed.is_empty();
        if let Some((header, _)) = trimmed.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = header.split_whitespace().eq(name.split_whitespace());
        } else if let Some((key, value)) = trimmed.split_once('=')
            && is_inside
            && !is_nested
            && !key.starts_with(['#', ';'])
        {
            is_nested = value.trim().is_empty();
            found.insert(key.trim().to_lowercase(), value.trim().to_owned());
        }
    }
    found.retain(|_, value| !value.is_empty());
    found
}

/// The settings in `AZURE_STORAGE_CONNECTION_STRING`, unless the environment names an account.
pub(super) fn of_azure_connection_string() -> Result<Vec<(AzureConfigKey, String)>, String> {
    match variable("AZURE_STORAGE_CONNECTION_STRING") {
        Some(text) if variable("AZURE_STORAGE_ACCOUNT_NAME").is_none() => connection_settings(&text),
        _ => Ok(Vec::new()),
    }
}

fn connection_settings(text: &str) -> Result<Vec<(AzureConfigKey, String)>, String> {
    use AzureConfigKey::{AccessKey, AccountName, Endpoint, SasKey, UseEmulator};
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    let parts: HashMap<String, &str> =
        pairs.map(|(key, value)| (key.trim().to_lowercase(), value.trim())).collect();
    let part = |key: &str| parts.get(key).copied();
    if part("usedevelopmentstorage").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(vec![(UseEmulator, "true".to_owned())]);
    }
    let in_endpoint = || part("blobendpoint")?.split_once("://")?.1.split('.').next();
    let Some(account) = part("accountname").or_else(in_endpoint) else {
        return Err("AZURE_STORAGE_CONNECTION_STRING has neither AccountName nor BlobEndpoint.".to_owned());
    };
    let endpoint = match part("blobendpoint") {
        Some(given) => given.trim_end_matches('/').to_owned(),
        None => format!(
            "{}://{account}.blob.{}",
            part("defaultendpointsprotocol").unwrap_or("https"),
            part("endpointsuffix").unwrap_or("core.windows.net")
        ),
    };
    let mut settings = vec![(AccountName, account.to_owned()), (Endpoint, endpoint)];
    settings.extend(part("accountkey").map(|key| (AccessKey, key.to_owned())));
    settings.extend(part("sharedaccesssignature").map(|signature| (SasKey, signature.to_owned())));
    Ok(settings)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    fn values<K>(settings: Vec<(K, String)>) -> Vec<String> {
        settings.into_iter().map(|(_, value)| value).collect()
    }

    #[test]
    fn a_profile_is_read_from_both_files() {
        let config = "[default]\nregion = a\n[profile  work]\ns3 =\n  region = nested\n# region = old\nregion=b\n\
                      [profile sso]\nsso_session = company\n";
        let credentials = "[work]\r\naws_access_key_id = id\r\nAWS_SECRET_ACCESS_KEY = se=cret\r\n";
        let settings = |name, has_keys| profile_settings(name, config, credentials, has_keys).map(values);
        assert_eq!(settings("work", false).unwrap(), ["b", "id", "se=cret"]);
        assert_eq!(settings("work", true).unwrap(), ["b"]);
        assert_eq!(settings("default", false).unwrap(), ["a"]);
        assert!(settings("sso", false).unwrap_err().contains("sso_session"));
        assert!(settings("absent", false).is_err() && settings("absent", true).is_ok());
    }

    #[test]
    fn a_connection_string_gives_the_account_and_its_endpoint() {
        let settings = |text| connection_settings(text).map(values);
        assert_eq!(
            settings("AccountName=shop;AccountKey=a2V5==;EndpointSuffix=example.org;").unwrap(),
            ["shop", "https://shop.blob.example.org", "a2V5=="]
        );
        assert_eq!(
            settings("BlobEndpoint=https://shop.example.org/;SharedAccessSignature=sv=1&sig=x").unwrap(),
            ["shop", "https://shop.example.org", "sv=1&sig=x"]
        );
        assert!(!settings("AccountKey=secret").unwrap_err().contains("secret"));
    }
}
