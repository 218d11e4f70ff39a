//! Makes a store of a URL and the environment.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;

use super::Store;
use super::http::Connector;
use super::key_file::{self, KeyFile};
use super::policy::{self, Retries};
use crate::config::tiering::STORE_FORMS;

/// With the value `instance`, the cloud's services may be asked for credentials.
pub(crate) const CREDENTIALS_VARIABLE: &str = "HELIX_REMOTE_CREDENTIALS";

impl Store {
    pub(crate) fn simulated(url: &str, objects: Arc<dyn ObjectStore>) -> Self {
        Self { url: url.to_owned(), objects, folder: None, retries: Retries::default() }
    }

    /// Sends no request.
    pub(crate) fn open(url: &str) -> Result<Self, String> {
        let (objects, folder): (Arc<dyn ObjectStore>, _) = match url.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => {
                check_folder(path.as_ref())?;
                let files = LocalFileSystem::new_with_prefix(path).map_err(|error| error.to_string())?;
                (Arc::new(files.with_fsync(true)), Some(PathBuf::from(path)))
            }
            Some(("s3", path)) if !path.contains(['@', '?']) => {
                let asks_cloud = std::env::var(CREDENTIALS_VARIABLE).is_ok_and(|it| it == "instance");
                (bucket(path, builder_from_env(), asks_cloud)?, None)
            }
            _ => return Err(STORE_FORMS.to_owned()),
        };
        Ok(Self { url: url.to_owned(), objects, folder, retries: Retries::default() })
    }

    /// The same store, whose requests outlast an outage.
    pub(crate) fn patient(mut self, warn: fn(&str)) -> Self {
        self.retries.warn = Some(warn);
        self
    }
}

pub(super) fn check_folder(path: &Path) -> Result<(), String> {
    let advice = |error| format!("can't open the folder {}: {error}; create or mount it", path.display());
    path.read_dir().map(drop).map_err(advice)
}

/// Uploads have a checksum unless `AWS_CHECKSUM_ALGORITHM` is `none`. Their signature needs SHA-256 anyway.
fn builder_from_env() -> AmazonS3Builder {
    let (mut builder, mut has_checksums) = (AmazonS3Builder::new(), true);
    for (name, value) in std::env::vars_os() {
        let key =
            name.to_str().filter(|it| it.starts_with("AWS_")).and_then(|it| it.to_lowercase().parse().ok());
        match key.zip(value.to_str()) {
            Some((Key::Checksum, value)) if value.eq_ignore_ascii_case("none") => has_checksums = false,
            Some((key, value)) => builder = builder.with_config(key, value),
            None => {}
        }
    }
    let is_default = has_checksums && builder.get_config_value(&Key::Checksum).is_none();
    if is_default { builder.with_checksum_algorithm(Checksum::SHA256) } else { builder }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}

/// The library panics at values that don't fit in a request.
fn check_variables(builder: &AmazonS3Builder) -> Result<(), String> {
    let is_endpoint = |text: &str| {
        let is_url = url::Url::parse(text).is_ok_and(|it| matches!(it.scheme(), "http" | "https"));
        is_url
            && text.contains("://")
            && text.parse::<hyper::Uri>().is_ok()
            && !text.contains(['@', '?', '#'])
    };
    for key in
        [Key::Endpoint, Key::S3Endpoint, Key::Region, Key::AccessKeyId, Key::SecretAccessKey, Key::Token]
    {
        let Some(value) = builder.get_config_value(&key) else { continue };
        let advice = match key {
            Key::Endpoint | Key::S3Endpoint if !is_endpoint(&value) => "write it as https://HOST:PORT",
            Key::Region if !is_name(&value) => "write a region such as us-east-1",
            _ if value.chars().any(char::is_control) => "remove its line break",
            _ => continue,
        };
        return Err(format!("{} is not valid: {advice}", key.as_ref().to_uppercase()));
    }
    Ok(())
}

fn bucket(
    path: &str,
    mut builder: AmazonS3Builder,
    asks_cloud: bool,
) -> Result<Arc<dyn ObjectStore>, String> {
    let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
    let prefix = object_store::path::Path::parse(prefix).ok().filter(|_| is_name(name)).ok_or(STORE_FORMS)?;
    let has = |key| builder.get_config_value(key).is_some_and(|value| !value.is_empty());
    if !asks_cloud && ![Key::AccessKeyId, Key::SecretAccessKey].iter().all(has) {
        let file = KeyFile::from_env().ok_or_else(|| format!(
"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {}, or {CREDENTIALS_VARIABLE}=instance for the \
                 role of this machine or pod", key_file::VARIABLE))?;
        builder = builder.with_credentials(Arc::new(file));
    }
    check_variables(&builder)?;
    let retry = policy::of_library();
    let built = builder.with_bucket_name(name).with_retry(retry).with_http_connector(Connector).build();
    Ok(Arc::new(PrefixStore::new(built.map_err(|error| error.to_string())?, prefix)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cloud_is_asked_for_credentials_only_on_request() {
        assert!(bucket("logs", AmazonS3Builder::new(), false).unwrap_err().contains(CREDENTIALS_VARIABLE));
        assert!(bucket("logs", AmazonS3Builder::new(), true).is_ok());
    }

    #[test]
    fn a_wrong_value_is_named_and_not_shown() {
        for (key, value) in [
            (Key::Endpoint, "secret:9000"),
            (Key::Endpoint, "http://a:secret@b"),
            (Key::Endpoint, "http://secret:99999"),
            (Key::Region, "a secret"),
            (Key::Token, "secret\r"),
        ] {
            let error = check_variables(&AmazonS3Builder::new().with_config(key, value)).unwrap_err();
            assert!(error.starts_with("AWS_") && !error.contains("secret"), "{error}");
        }
        for url in ["s3://key:secret@logs", "file://relative", "/folder", "s3://", "s3://logs/../x"] {
            assert_eq!(Store::open(url).err().as_deref(), Some(STORE_FORMS));
        }
    }
}
