//! What a replica knows of its records in the store. `tier/` uploads and reads them.

pub mod history;
pub(crate) mod segments;
pub(crate) mod status;
