//! The console as a client of an OpenID Connect provider: the authorization code flow with PKCE, after OpenID
//! Connect Core and RFC 9700.
//!
//! `attempt` sends the browser to the provider and reads what it brings back. `provider` redeems the code, at
//! an endpoint from `discovery`. `claims` finds the [`Identity`] in the tokens, and `admission` its
//! principal.

pub mod admission;
pub mod attempt;
mod claims;
mod discovery;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
pub mod provider;

pub use self::claims::Identity;
