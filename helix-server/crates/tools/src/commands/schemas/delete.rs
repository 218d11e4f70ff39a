//! `schemas delete`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use helix_schemas::names::split;
use helix_schemas::rest::encoded;

use super::api::{Api, failure};
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output};

/// The errors for a subject, and for a version, that is deleted already.
const SOFT_DELETED: [u32; 2] = [40404, 40406];

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DeleteArgs {
    /// A subject, or an empty context as :.NAME:
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Only this version
    #[arg(long, value_name = "N")]
    version: Option<u32>,
    /// Hard-delete what was soft-deleted before. Records with its ids can't be decoded any more
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DeleteArgs {
    pub(super) async fn run(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        if let ((context, ""), None) = (split(&self.subject), self.version) {
            let name = format!("context {context}");
            self.confirmation.ask(&format!("This deletes the {name} with its settings."))?;
            api.call("DELETE", &format!("/contexts/{}", encoded(&self.subject)), "").await?;
            return Ok(output.changes(&[Change { name, text: "deleted".to_owned() }])?);
        }
        let (mut path, mut name) =
            (format!("/subjects/{}", encoded(&self.subject)), format!("subject {}", self.subject));
        if let Some(version) = self.version {
            (path, name) = (format!("{path}/versions/{version}"), format!("version {version} of {name}"));
        }
        let effect = if self.permanent {
            "can't be decoded any more, unless another subject has the schema"
        } else {
            "can still be decoded"
        };
        self.confirmation.ask(&format!("This deletes {name}. Its records {effect}."))?;
        let text = match api.try_call("DELETE", &format!("{path}?permanent={}", self.permanent), "").await? {
            Ok(_) if self.permanent => "deleted permanently",
            Ok(_) => "deleted",
            Err(error) if SOFT_DELETED.contains(&error.error_code) => {
                "was deleted before; --permanent removes it"
            }
            Err(error) if SOFT_DELETED.map(|it| it + 1).contains(&error.error_code) => {
                return Err(format!("first delete {name} without --permanent").into());
            }
            Err(error) => return Err(failure(&error)),
        };
        Ok(output.changes(&[Change { name, text: text.to_owned() }])?)
    }
}
