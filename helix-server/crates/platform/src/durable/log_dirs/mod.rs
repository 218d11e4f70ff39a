//! What ties a node to its several log directories.

pub mod adoption;
pub mod directories;
pub mod directory_match;
pub mod secondary;
