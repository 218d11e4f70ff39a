//! Tries everything that Helix needs of a store.

use bytes::Bytes;
use object_store::PutMode;

use super::{Store, StoreError};

const UNCONDITIONAL: &str = "ignores conditional writes, so two writers could overwrite each other's \
                             objects; upgrade the server, or use another one";

impl Store {
    /// Works in this folder, which nobody else may use, and leaves nothing there.
    pub async fn probe(&self, folder: &str) -> Result<(), StoreError> {
        let name = format!("{folder}/probe");
        // Some servers create a missing bucket on the first write.
        self.names(folder).await?;
        self.put(&name, vec![Bytes::from_static(b"first")], PutMode::Overwrite).await?;
        let tried = self.probe_objects(folder, &name).await;
        tried.and(self.delete_folder(folder).await)?;
        match self.get(&name, None).await {
            Err(StoreError::Lost { .. }) => Ok(()),
            Err(error) => Err(self.flaw(&format!("does not say that a deleted object is missing ({error})"))),
            Ok(_) => Err(self.flaw("keeps an object that was deleted; check the server and its caches")),
        }
    }

    async fn probe_objects(&self, folder: &str, name: &str) -> Result<(), StoreError> {
        let create = async |name| self.put(name, vec![Bytes::from_static(b"second")], PutMode::Create).await;
        let new_name = format!("{name}-2");
        // A repeated request may find what its first attempt has written.
        if let Err(error) = create(&new_name).await
            && !error.is_taken()
        {
            return Err(self.flaw(&format!("refuses conditional writes ({error})")));
        }
        match create(name).await {
            Err(error) if !error.is_taken() => return Err(error),
            Err(_) if self.get(name, None).await? == "first" => {}
            _ => return Err(self.flaw(UNCONDITIONAL)),
        }
        if self.names(folder).await? != [name, &new_name] {
            // The deletion of the folder would miss them too.
            self.delete(vec![name.to_owned(), new_name.clone()]).await?;
            return Err(self.flaw("does not list what was just written; check the server and its address"));
        }
        Ok(())
    }

    fn flaw(&self, what: &str) -> StoreError {
        StoreError::Failed(format!("the store {} {what}", self.url))
    }
}
