//! A plainer form of a request, for servers that lack a part of S3.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::ObjectStore;

use super::StoreError;

#[derive(Default)]
pub(super) struct Fallback {
    plain: Option<Arc<dyn ObjectStore>>,
    /// The usual form has failed, and the plain one has not failed in the same way since.
    is_needed: AtomicBool,
}

impl Fallback {
    pub(super) fn to(plain: Arc<dyn ObjectStore>) -> Self {
        Self { plain: Some(plain), is_needed: AtomicBool::new(false) }
    }

    pub(super) async fn run<'a, F>(
        &'a self,
        usual: &'a Arc<dyn ObjectStore>,
        may_help: fn(&str) -> bool,
        request: impl Fn(&'a Arc<dyn ObjectStore>) -> F,
    ) -> Result<(), StoreError>
    where
        F: Future<Output = Result<(), StoreError>>,
    {
        let Some(plain) = &self.plain else { return request(usual).await };
        if !self.is_needed.load(Ordering::Relaxed) {
            match request(usual).await {
                Err(StoreError::Failed(error)) if may_help(&error) => {}
                outcome => return outcome,
            }
        }
        let outcome = request(plain).await;
        match &outcome {
            Ok(()) => self.is_needed.store(true, Ordering::Relaxed),
            Err(error) if may_help(&error.to_string()) => self.is_needed.store(false, Ordering::Relaxed),
            Err(_) => {}
        }
        outcome
    }
}
