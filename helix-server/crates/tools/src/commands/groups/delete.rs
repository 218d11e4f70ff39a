//! `groups delete`.

use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use super::list;
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::client::groups::committed;
use crate::client::topics::unknown;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output, counted};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DeleteArgs {
    /// The groups, which must have no members
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DeleteArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        if self.confirmation.is_needed() {
            let mut preview =
                "This deletes these groups, whose consumers then lose their positions:".to_owned();
            for name in &self.groups {
                let offsets = committed::read(cluster, name).await?.len();
                preview += &format!("\n  {name}: {}", counted(offsets, "committed offset"));
            }
            self.confirmation.ask(&preview)?;
        }
        let (mut changes, mut errors) = (Vec::new(), Vec::new());
        for name in &self.groups {
            match delete(cluster, name).await {
                Ok(()) => changes.push(Change { name: name.clone(), text: "deleted".to_owned() }),
                Err(error) => errors.push(error),
            }
        }
        output.changes(&changes)?;
        Failure::of_all(&errors)
    }
}

async fn delete(cluster: &mut Cluster, group: &str) -> Result<(), ClientError> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
    let code = |response: &DeleteGroupsResponse| response.results.first().map_or(0, |first| first.error_code);
    let response = cluster.group(group, &request, 0..=2, code).await?;
    if code(&response) == ResponseError::GroupIdNotFound.code() {
        let (groups, _) = list::all(cluster).await;
        return Err(unknown("group", group, groups.keys().map(String::as_str)));
    }
    check(&format!("group {group}"), code(&response), None)
}
