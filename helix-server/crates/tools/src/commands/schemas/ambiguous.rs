//! `schemas ambiguous`.

use super::api::{Api, items};
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, counted, warn};

const PATH: &str = "/helix/ambiguous";
const COLUMNS: [&str; 4] = ["subject", "version", "id", "problem"];

pub(super) async fn run(api: &Api, output: &mut Output) -> Result<(), Failure> {
    let found = match api.try_call("GET", PATH, "").await? {
        Err(error) if error.error_code == 404 => {
            Err(Failure::new("this needs Helix's own registry, with all nodes upgraded"))
        }
        found => found.map_err(|error| super::api::failure(&error)),
    }?;
    let mut table = Table::new(&COLUMNS);
    for one in items(&found) {
        table.row(COLUMNS.map(|name| one[name].clone()));
    }
    output.table(&table)?;
    match items(&found).len() {
        0 => Ok(()),
        count => Err(format!(
            "{} may be misread: see \"Ambiguous schemas\" in docs/schemas.md",
            counted(count, "version")
        )
        .into()),
    }
}

pub(super) async fn warn_of_any(api: &Api) {
    if api.get(&format!("{PATH}?limit=1")).await.is_ok_and(|it| !items(&it).is_empty()) {
        warn("consumers may misread some of these schemas: run `helix-server schemas ambiguous`");
    }
}
