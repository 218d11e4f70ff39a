//! Makes a store of a URL and the environment.

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;

use super::fallback::Fallback;
use super::folder::Folder;
use super::policy::Retries;
use super::variables::{Variables, is_name};
use super::{Store, aws, azure, google};
use crate::config::topic::tier::STORE_FORMS;

impl Store {
    pub fn simulated(url: &str, objects: Arc<dyn ObjectStore>) -> Self {
        Self::new(url, objects)
    }

    fn new(url: &str, objects: Arc<dyn ObjectStore>) -> Self {
        Self {
            url: url.to_owned(),
            objects,
            without_checksums: Fallback::default(),
            without_bulk_deletes: Fallback::default(),
            folder: None,
            retries: Retries::default(),
        }
    }

    /// Sends no request.
    pub fn open(url: &str) -> Result<Self, String> {
        Self::open_with(url, &Variables::of_process())
    }

    pub(super) fn open_with(url: &str, variables: &Variables) -> Result<Self, String> {
        let (scheme, path) = url.split_once("://").ok_or(STORE_FORMS)?;
        if scheme == "file" && path.starts_with('/') {
            let folder = Some(Folder::open(path.as_ref())?);
            let files = LocalFileSystem::new_with_prefix(path).map_err(|error| error.to_string())?;
            return Ok(Self { folder, ..Self::new(url, Arc::new(files.with_fsync(true))) });
        }
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let is_valid = is_name(bucket) && !path.contains(['@', '?']);
        let prefix = Path::parse(prefix).ok().filter(|_| is_valid).ok_or(STORE_FORMS)?;
        // With one type for all clouds, the wrapper is compiled once.
        let within = |all: Arc<dyn ObjectStore>| -> Arc<dyn ObjectStore> {
            Arc::new(PrefixStore::new(all, prefix.clone()))
        };
        match scheme {
            "s3" => {
                let [usual, plain] = aws::open(bucket, variables)?.map(|it| within(Arc::new(it)));
                Ok(Self {
                    without_checksums: Fallback::to(Arc::clone(&plain)),
                    without_bulk_deletes: Fallback::to(plain),
                    ..Self::new(url, usual)
                })
            }
            "az" => Ok(Self::new(url, within(Arc::new(azure::open(bucket, variables)?)))),
            "gs" => Ok(Self::new(url, within(Arc::new(google::open(bucket, variables)?)))),
            _ => Err(STORE_FORMS.to_owned()),
        }
    }

    /// The same store, whose requests outlast an outage.
    pub fn patient(mut self, warn: fn(&str)) -> Self {
        self.retries.warn = Some(warn);
        self
    }
}
