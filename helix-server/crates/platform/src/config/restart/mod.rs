//! Compares the configuration with that of the last start, so that a missing line loses no record and opens
//! no door.

pub(super) mod first_start;
pub mod kept;
pub(super) mod lines;
pub mod lost_guards;
pub(super) mod restricting;
