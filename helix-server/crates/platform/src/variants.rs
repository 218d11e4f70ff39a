//! Lets the tests that pin the bytes of an enum notice a variant without a pin.

use serde::de::DeserializeOwned;
use serde::de::value::{Error, U32Deserializer};

/// Checks that an enum has as many variants as its tests pin. Serde names their number when it refuses a
/// position.
#[track_caller]
pub fn assert_pinned<T: DeserializeOwned>(count: usize) {
    let refusal = T::deserialize(U32Deserializer::<Error>::new(u32::MAX))
        .err()
        .expect("no enum has so many variants")
        .to_string();
    assert!(
        refusal.ends_with(&format!("variant index 0 <= i < {count}")),
        "{} doesn't have {count} variants ({refusal}): pin the bytes of a new one, and never remove one",
        std::any::type_name::<T>()
    );
}
