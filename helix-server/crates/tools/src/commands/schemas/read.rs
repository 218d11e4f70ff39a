//! `schemas list` and `schemas get`.

use std::collections::HashSet;
use std::io::Write;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use helix_schemas::rest::encoded;

use super::api::{Api, items};
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Escapes, Output};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ListArgs {
    /// List the versions of this subject
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Include soft-deleted subjects and versions
    #[arg(long)]
    deleted: bool,
}

impl ListArgs {
    pub(super) async fn run(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let (titles, path) =
            self.subject.as_ref().map_or((&["subject", "deleted"], "/subjects".to_owned()), |it| {
                (&["version", "deleted"], format!("/subjects/{}/versions", encoded(it)))
            });
        let all = api.get(&format!("{path}?deleted={}", self.deleted)).await?;
        let mut table = Table::new(&titles[..=usize::from(self.deleted)]);
        let deleted =
            if self.deleted { Some(api.get(&format!("{path}?deletedOnly=true")).await?) } else { None };
        let deleted: Option<HashSet<_>> = deleted.as_ref().map(|it| items(it).iter().collect());
        for name in items(&all) {
            table.row([name.clone()].into_iter().chain(deleted.as_ref().map(|it| it.contains(name).into())));
        }
        Ok(output.table(&table)?)
    }
}

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct GetArgs {
    /// The subject
    #[arg(required_unless_present = "id", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// This version, even if it is soft-deleted [default: the latest]
    #[arg(long, value_name = "N", conflicts_with = "id")]
    version: Option<u32>,
    /// The schema with this id. The subject then only selects the context
    #[arg(long, value_name = "N")]
    id: Option<u32>,
}

impl GetArgs {
    pub(super) async fn run(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let subject = encoded(self.subject.as_deref().unwrap_or_default());
        let path = match (self.id, self.version) {
            (Some(id), _) => format!("/schemas/ids/{id}?subject={subject}"),
            (None, Some(version)) => format!("/subjects/{subject}/versions/{version}?deleted=true"),
            (None, None) => format!("/subjects/{subject}/versions/latest"),
        };
        let found = api.get(&path).await?;
        match found["schema"].as_str().filter(|_| !output.is_json()) {
            Some(text) => writeln!(output.writer(Escapes::Text), "{}", text.trim_end())?,
            None => output.json(&found)?,
        }
        Ok(output.flush()?)
    }
}
