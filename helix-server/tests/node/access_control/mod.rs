//! Tests that access control fails closed and keeps no rightful client out, on the program itself.

mod audit;
mod bans;
mod certificates;
mod console;
mod java_stores;
mod large_requests;
mod logins;
mod missing_lines;
mod patterns;
mod properties;
mod restrictions;
mod revocations;
mod rights;
pub(crate) mod server;
mod settings;
mod spellings;
mod tokens;
