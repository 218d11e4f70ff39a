//! A store: a prefix in an S3 bucket, or a folder.

mod http;
pub(crate) mod key_file;
pub(crate) mod object;
mod open;
pub(crate) mod policy;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, PutMode};

pub(crate) use open::CREDENTIALS_VARIABLE;

use crate::env::Env;

#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum StoreError {
    /// One object is missing or damaged.
    #[error("{name} is {how}")]
    Lost { name: String, how: &'static str },
    /// Nothing is known about the object.
    #[error("{0}")]
    Failed(String),
}

impl StoreError {
    pub(crate) fn damaged(name: &str) -> Self {
        Self::Lost { name: name.to_owned(), how: "damaged" }
    }
}

impl From<StoreError> for String {
    fn from(error: StoreError) -> Self {
        error.to_string()
    }
}

pub(crate) struct Store {
    pub(crate) url: String,
    objects: Arc<dyn ObjectStore>,
    folder: Option<PathBuf>,
    retries: policy::Retries,
}

impl Store {
    /// With [`PutMode::Create`], it fails if the name is taken.
    pub(crate) async fn put(&self, name: &str, chunks: Vec<Bytes>, mode: PutMode) -> Result<(), StoreError> {
        self.retries
            .run(|| async {
                self.check_folder()?;
                let put = self
                    .objects
                    .put_opts(&name.into(), chunks.iter().cloned().collect(), mode.clone().into())
                    .await;
                put.map(drop).map_err(|error| self.failed(&error))
            })
            .await
    }

    /// A range may reach beyond the end.
    pub(crate) async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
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
                    && !policy::is_busy(&error.to_string())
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
    pub(crate) async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> Result<Vec<(String, i64)>, StoreError> {
        self.list_where(folder, after, |_| true).await
    }

    /// The same, and only the wanted names take memory.
    pub(crate) async fn list_where(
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
        let listed = listed.try_filter(|it| std::future::ready(is_wanted(it.location.as_ref())));
        let listed = listed.map_ok(|it| (it.location.into(), it.last_modified.timestamp_millis()));
        let mut listed: Vec<_> = listed.try_collect().await.map_err(|error| self.failed(&error))?;
        listed.sort();
        Ok(listed)
    }

    /// The names in a folder, in order.
    pub(crate) async fn names(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        Ok(self.list(folder, None).await?.into_iter().map(|(name, _)| name).collect())
    }

    pub(crate) async fn folders(&self, parent: &str) -> Result<Vec<String>, StoreError> {
        let list = || async {
            self.objects.list_with_delimiter(Some(&parent.into())).await.map_err(|error| self.failed(&error))
        };
        Ok(self.retries.run(list).await?.common_prefixes.into_iter().map(Into::into).collect())
    }

    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), StoreError> {
        self.retries.run(|| self.delete_once(names.clone())).await
    }

    async fn delete_once(&self, names: Vec<String>) -> Result<(), StoreError> {
        let mut outcomes = self.objects.delete_stream(stream::iter(names).map(|it| Ok(it.into())).boxed());
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        Ok(())
    }

    pub(crate) async fn delete_folder(&self, name: &str) -> Result<(), StoreError> {
        match &self.folder {
            // Listings hide the files of interrupted uploads.
            Some(root) => {
                let path = root.join(name);
                let removed = Env::real().spawn_blocking(|| std::fs::remove_dir_all(path)).await;
                match removed.map_err(|error| self.failed(&error))? {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(self.failed(&error)),
                    _ => self.check_folder(),
                }
            }
            None => self.delete(self.names(name).await?).await,
        }
    }

    /// The library would create a folder that is not mounted, and list it as empty.
    fn check_folder(&self) -> Result<(), StoreError> {
        self.folder.as_deref().map_or(Ok(()), open::check_folder).map_err(StoreError::Failed)
    }

    /// Only the innermost cause is shown: the others repeat it, with addresses that may hold a token.
    fn failed(&self, error: &(dyn std::error::Error + 'static)) -> StoreError {
        let cause = std::iter::successors(Some(error), |it| it.source()).last().unwrap_or(error).to_string();
        let cause = cause.trim_start_matches("Server returned non-2xx status code: ");
        StoreError::Failed(format!("the store {}: {cause}", self.url))
    }
}
