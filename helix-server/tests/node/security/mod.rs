//! Tests TLS and logins on whole nodes.

mod logins;
mod tokens;
