//! Copies the records of partitions, and compares them afterwards.

pub(crate) mod age;
mod compare;
pub(super) mod cursor;
pub(crate) mod lane;
pub(crate) mod marks;
pub(crate) mod position;
pub(crate) mod routes;
pub(crate) mod verify;
