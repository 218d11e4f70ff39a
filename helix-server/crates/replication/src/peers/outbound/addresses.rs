//! Where another node may be. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::look_up::LookUp;

/// Who names an address, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// `--peers`, which may name a proxy or another network.
    Listed,
    /// The node itself, in its last hello.
    Hello,
    /// The metadata.
    Registered,
    /// A third node.
    Introduced,
}

pub(super) struct Address {
    pub(super) text: String,
    pub(super) source: Source,
    pub(super) look_up: LookUp,
}

/// The last address from each source. Any of them may be out of date.
#[derive(Default)]
pub(super) struct Addresses {
    known: BTreeMap<Source, Arc<Address>>,
    /// Where the node has last responded.
    pub(super) reached: Option<String>,
    /// The node has named different addresses over time.
    pub(super) has_moved: bool,
}

impl Addresses {
    /// Returns whether this shows that the node has moved.
    pub(super) fn learn(&mut self, source: Source, text: &str) -> bool {
        if self.known.get(&source).is_some_and(|known| known.text == text) {
            return false;
        }
        let mut own = self.known.range(Source::Hello..=Source::Registered).map(|(_, known)| &known.text);
        let is_news =
            source != Source::Introduced && own.clone().count() > 0 && own.all(|known| known != text);
        self.has_moved |= is_news;
        self.known
            .insert(source, Arc::new(Address { text: text.to_owned(), source, look_up: LookUp::default() }));
        is_news
    }

    /// Each address once, in the order in which to try them.
    pub(super) fn candidates(&self) -> Vec<Arc<Address>> {
        let mut all: Vec<Arc<Address>> = Vec::new();
        for address in self.known.values() {
            if all.iter().all(|earlier| earlier.text != address.text) {
                all.push(Arc::clone(address));
            }
        }
        all
    }

    /// The one to show.
    pub(super) fn usual(&self) -> String {
        let first = || Some(self.known.values().next()?.text.clone());
        self.reached.clone().or_else(first).unwrap_or_default()
    }
}

#[test]
fn the_listed_address_comes_first_and_only_a_node_itself_shows_a_move() {
    let mut addresses = Addresses::default();
    let news = [
        (Source::Listed, "proxy"),
        (Source::Registered, "old"),
        (Source::Hello, "old"),
        (Source::Introduced, "other"),
        (Source::Hello, "new"),
        (Source::Registered, "new"),
    ];
    assert_eq!(
        news.map(|(source, text)| addresses.learn(source, text)),
        [false, false, false, false, true, false]
    );
    assert_eq!(Vec::from_iter(addresses.candidates().iter().map(|it| &it.text)), ["proxy", "new", "other"]);
}
