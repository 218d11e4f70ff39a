//! A store: a prefix in a bucket of Amazon, Azure or Google, or a folder.

pub mod answer;
pub mod aws;
mod azure;
mod fallback;
mod folder;
mod google;
mod http;
pub mod key_file;
pub mod object;
mod open;
pub mod policy;
mod probe;
#[cfg(test)]
mod tests;
pub mod variables;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, PutMode};

use self::fallback::Fallback;
use self::folder::Folder;
pub use self::variables::CREDENTIALS_VARIABLE;
use crate::durable::private;
use crate::env::Env;

#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// One object is missing or damaged.
    #[error("{name} is {how}")]
    Lost { name: String, how: &'static str },
    /// Nothing is known about the object.
    #[error("{0}")]
    Failed(String),
}

impl StoreError {
    pub fn damaged(name: &str) -> Self {
        Self::Lost { name: name.to_owned(), how: "damaged" }
    }

    /// Whether a write with [`PutMode::Create`] has found an object. An earlier attempt may have written it.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(self, Self::Failed(error) if error.ends_with(policy::TAKEN))
    }
}

impl From<StoreError> for String {
    fn from(error: StoreError) -> Self {
        error.to_string()
    }
}

pub struct Store {
    pub url: String,
    objects: Arc<dyn ObjectStore>,
    without_checksums: Fallback,
    without_bulk_deletes: Fallback,
    folder: Option<Folder>,
    retries: policy::Retries,
}

impl Store {
    /// With [`PutMode::Create`], it fails if the name is taken.
    pub async fn put(&self, name: &str, chunks: Vec<Bytes>, mode: PutMode) -> Result<(), StoreError> {
        let put = |objects| self.put_once(objects, name, &chunks, &mode);
        self.retries.run(|| self.without_checksums.run(&self.objects, policy::may_lack_checksums, put)).await
    }

    async fn put_once(
        &self,
        objects: &Arc<dyn ObjectStore>,
        name: &str,
        chunks: &[Bytes],
        mode: &PutMode,
    ) -> Result<(), StoreError> {
        self.check_folder()?;
        let path = Path::from(name);
        let Err(error) = objects.put_opts(&path, chunks.iter().cloned().collect(), mode.clone().into()).await
        else {
            self.folder.iter().for_each(|folder| folder.close(name));
            return Ok(());
        };
        // With 409, some servers say that the name is taken, and others that the write must be repeated.
        let is_taken = matches!((mode, &error), (PutMode::Create, Error::AlreadyExists { .. }))
            && (!policy::is_conflict(&error.to_string())
                || objects.get_opts(&path, GetOptions::new().with_head(true)).await.is_ok());
        match is_taken {
            true => Err(StoreError::Failed(format!("the store {}: {name} {}", self.url, policy::TAKEN))),
            false => Err(self.failed(&error)),
        }
    }

    /// A range may reach beyond the end.
    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        self.retries.run(|| self.get_once(name, range.clone())).await
    }

    async fn get_once(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let (path, start) = (Path::from(name), range.as_ref().map(|it| it.start));
        let get = async |options| self.objects.get_opts(&path, options).await;
        match async { get(GetOptions::new().with_range(range)).await?.bytes().await }.await {
            Ok(bytes) => Ok(bytes),
            Err(Error::NotFound { .. }) => {
                self.check_folder().and(Err(StoreError::Lost { name: name.to_owned(), how: "missing" }))
            }
            // No range may begin after the last byte.
            Err(error)
                if start.is_some()
                    && error.to_string().to_lowercase().contains("range")
                    && get(GetOptions::new().with_head(true))
                        .await
                        .is_ok_and(|it| Some(it.meta.size) <= start) =>
            {
                Ok(Bytes::new())
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// The names in a folder that follow `after`, in order, each with its time by the store's clock.
    pub async fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<(String, i64)>, StoreError> {
        self.list_where(folder, after, |_| true).await
    }

    /// The same, and only the wanted names take memory.
    pub async fn list_where(
        &self,
        folder: &str,
        after: Option<&str>,
        is_wanted: impl Fn(&str) -> bool + Sync,
    ) -> Result<Vec<(String, i64)>, StoreError> {
        self.retries.run(|| self.list_once(folder, after, &is_wanted)).await
    }

    async fn list_once(
        &self,
        folder: &str,
        after: Option<&str>,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<(String, i64)>, StoreError> {
        self.check_folder()?;
        let listed = match after {
            Some(after) => self.objects.list_with_offset(Some(&folder.into()), &after.into()),
            None => self.objects.list(Some(&folder.into())),
        };
        // Not every server knows where to begin.
        let is_wanted = |name: &str| Some(name) > after && is_wanted(name);
        let listed = listed.try_filter(|it| std::future::ready(is_wanted(it.location.as_ref())));
        let listed = listed.map_ok(|it| (it.location.into(), it.last_modified.timestamp_millis()));
        let mut listed: Vec<_> = listed.try_collect().await.map_err(|error| self.failed(&error))?;
        listed.sort();
        self.check_folder().map(|()| listed)
    }

    /// The names in a folder, in order.
    pub async fn names(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        Ok(self.list(folder, None).await?.into_iter().map(|(name, _)| name).collect())
    }

    pub async fn folders(&self, parent: &str) -> Result<Vec<String>, StoreError> {
        let list = || async {
            let listed = self.objects.list_with_delimiter(Some(&parent.into())).await;
            self.check_folder()?;
            listed.map_err(|error| self.failed(&error))
        };
        Ok(self.retries.run(list).await?.common_prefixes.into_iter().map(Into::into).collect())
    }

    pub async fn delete(&self, names: Vec<String>) -> Result<(), StoreError> {
        let delete = |objects| self.delete_once(objects, names.clone());
        self.retries
            .run(|| self.without_bulk_deletes.run(&self.objects, |it| !policy::is_busy(it), delete))
            .await
    }

    async fn delete_once(
        &self,
        objects: &Arc<dyn ObjectStore>,
        names: Vec<String>,
    ) -> Result<(), StoreError> {
        self.check_folder()?;
        let mut outcomes = objects.delete_stream(stream::iter(names).map(|it| Ok(it.into())).boxed());
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        self.check_folder()
    }

    pub async fn delete_folder(&self, name: &str) -> Result<(), StoreError> {
        match &self.folder {
            // Listings hide the files of interrupted uploads.
            Some(root) => {
                self.check_folder()?;
                let path = root.path.join(name);
                let removed = Env::real().spawn_blocking(|| std::fs::remove_dir_all(path)).await;
                match removed.map_err(|error| self.failed(&error))? {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(self.failed(&error)),
                    _ => self.check_folder(),
                }
            }
            None => self.delete(self.names(name).await?).await,
        }
    }

    /// Closes some topmost folders to other users of the machine. A bucket has its own rights.
    pub fn close_folders(&self, has_records: impl Fn(&std::path::Path) -> bool) {
        if let Some(root) = &self.folder {
            private::close_within(&root.path, has_records);
        }
    }

    fn check_folder(&self) -> Result<(), StoreError> {
        self.folder.as_ref().map_or(Ok(()), Folder::check).map_err(StoreError::Failed)
    }

    fn failed(&self, error: &(dyn std::error::Error + 'static)) -> StoreError {
        StoreError::Failed(format!("the store {}: {}", self.url, cause(error)))
    }
}

/// Only the innermost cause is shown: the others repeat it, with addresses that may hold a token.
pub fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |it| it.source()).last().unwrap_or(error).to_string();
    cause.trim_start_matches("Server returned non-2xx status code: ").to_owned()
}
