//! Gives each client one place in a queue, so that its many requests count as one for the others.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::budget::Budget;

#[derive(Debug)]
pub struct Places<Client>(Mutex<HashMap<Client, Weak<Budget>>>);

impl<Client> Default for Places<Client> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Client: Eq + Hash> Places<Client> {
    /// The client's place, which one of its requests can acquire at a time. It lasts while anybody holds it.
    pub fn of(&self, client: Client) -> Arc<Budget> {
        let mut places = self.0.lock();
        if places.len() == places.capacity() {
            places.retain(|_, place| place.strong_count() > 0);
        }
        let place = places.get(&client).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Budget::new(1)));
        places.insert(client, Arc::downgrade(&place));
        place
    }
}
