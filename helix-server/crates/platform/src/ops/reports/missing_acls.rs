//! `helix-server acls missing`: the rights that clients have lacked since the node started.

use std::io::{self, Write};

use crate::ops::http::admin_client::{NodeAddress, RequestError};

/// Where a node takes the request.
pub(crate) const MISSING_ACLS_PATH: &str = "/admin/acls/missing";
/// Where a node tells which rights that list leaves out.
pub(crate) const LEFT_OUT_PATH: &str = "/admin/acls/left-out";

/// Prints a line for each missing right: the arguments of `kafka-acls` that grant it. Names the rights
/// without such a line on standard error.
///
/// # Errors
/// If the node can't be asked, or `out` can't be written.
pub fn run(node: &NodeAddress, out: &mut dyn Write) -> io::Result<()> {
    let missing: Vec<String> = node.request(MISSING_ACLS_PATH, &()).map_err(io::Error::other)?;
    let left_out: Vec<String> = match node.request(LEFT_OUT_PATH, &()) {
        Ok(left_out) => left_out,
        Err(RequestError::Refused { status, .. }) if status.starts_with("404") => {
            writeln!(
                io::stderr(),
                "helix-server: the node runs an earlier release: remove lines with the name '*'"
            )?;
            Vec::new()
        }
        Err(error) => return Err(io::Error::other(error)),
    };
    missing.iter().try_for_each(|arguments| writeln!(out, "{arguments}"))?;
    left_out.iter().try_for_each(|right| writeln!(io::stderr(), "helix-server: left out: {right}"))
}
