//! The addresses behind the name of another node. A slow or failing name server doesn't keep nodes apart.

use std::io;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;

/// How long a connection waits for new addresses if earlier ones are known.
const PATIENCE: Duration = Duration::from_millis(50);

type Pending = Shared<BoxFuture<'static, Result<Vec<String>, String>>>;

/// The last addresses of a name, and the look-up in progress, which all lanes share.
#[derive(Default)]
pub(super) struct LookUp {
    last: Mutex<Vec<String>>,
    pending: Mutex<Option<Pending>>,
}

impl LookUp {
    /// Looks the name up again with `resolve`. If that is slow or fails, returns the last addresses; the next
    /// call gets the late answer.
    pub(super) async fn addresses(
        &self,
        resolve: impl FnOnce() -> BoxFuture<'static, io::Result<Vec<String>>>,
    ) -> Result<Vec<String>, String> {
        let begin = || resolve().map(|found| found.map_err(|error| error.to_string())).boxed().shared();
        let pending = self.pending.lock().get_or_insert_with(begin).clone();
        let last = self.last.lock().clone();
        let found = if last.is_empty() {
            pending.await
        } else {
            let Ok(found) = tokio::time::timeout(PATIENCE, pending).await else { return Ok(last) };
            found
        };
        self.pending.lock().take_if(|pending| pending.peek().is_some());
        match found {
            Ok(found) if !found.is_empty() => {
                self.last.lock().clone_from(&found);
                Ok(found)
            }
            _ if !last.is_empty() => Ok(last),
            nothing => nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    fn slowly(address: &'static str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        tokio::time::sleep(Duration::from_secs(20)).map(|()| Ok(vec![address.to_owned()])).boxed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_address_stands_in_while_the_name_server_is_slow_or_fails() {
        let look_up = LookUp::default();
        let failing = || std::future::ready(Err(io::Error::other("no server"))).boxed();
        assert_eq!(look_up.addresses(failing).await, Err("no server".to_owned()));
        assert_eq!(look_up.addresses(|| slowly("first")).await.unwrap(), ["first"]);
        assert_eq!(look_up.addresses(failing).await.unwrap(), ["first"]);

        let (answer, late) = oneshot::channel();
        assert_eq!(look_up.addresses(|| late.map(Result::unwrap).boxed()).await.unwrap(), ["first"]);
        answer.send(Ok(vec!["second".to_owned()])).unwrap();
        assert_eq!(look_up.addresses(|| unreachable!("one is in progress")).await.unwrap(), ["second"]);
    }
}
