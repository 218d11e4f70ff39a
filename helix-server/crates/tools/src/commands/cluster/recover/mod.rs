//! `cluster recover`.

mod summary;
mod text;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use helix_platform::ids::NodeId;
use helix_platform::ops::http::admin_client::RequestError;
use helix_platform::ops::reports::recovery_plan::{ClusterRequest, GroupPlan, Plan, Port, Progress};
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::client::connection::settings::Settings;
use crate::client::disk_probe;
use crate::commands::failure::Failure;
use crate::commands::gaps::GapArgs;
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::node_address::{LocalNode, NodeArgs, failure};
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{Output, warn};

const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The command gives up if no partition gets a leader for this long.
const STUCK_AFTER: Duration = Duration::from_secs(90);
/// After this time, the command says what it still waits for.
const SLOW_AFTER: Duration = Duration::from_secs(30);
/// A machine that is off refuses no connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_REMARKS: usize = 20;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Give up these nodes, and remove them from the cluster. Their machines must be off for good
    #[arg(long, value_name = "N,...", value_delimiter = ',')]
    lost: Vec<i32>,
    #[command(flatten)]
    gap: GapArgs,
    /// Show each partition with its copies
    #[arg(long)]
    details: bool,
    /// Carry the plan out. Without a terminal, that needs --yes
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Why the rounds of a plan have ended.
enum Outcome {
    Done,
    /// More would be lost than the plan has announced.
    Outdated,
}

impl RecoverArgs {
    /// `settings` may have the certificate for the Kafka ports of the lost nodes.
    pub(super) async fn run(&self, settings: Option<Settings>, output: &mut Output) -> Result<(), Failure> {
        let (node, lost) = (self.node.find()?, BTreeSet::from_iter(self.lost.iter().copied().map(NodeId)));
        let gap = self.gap.wanted();
        let (request, mut executed) =
            (ClusterRequest::Plan { lost, is_only_shown: !self.execute, gap }, Vec::new());
        let mut recorded = Vec::new();
        loop {
            let mut plan: Plan = node.ask(&request).map_err(failure)?;
            plan.serving = serving_ports(&plan, settings.as_ref()).await;
            let has_work = plan.groups().next().is_some() || !plan.lost.is_empty();
            if !self.execute || plan.refusal().is_some() {
                return show(&plan, self.details, output);
            }
            if !output.is_json() {
                output.text(&text::of_plan(&plan, self.details))?;
            } else if !self.confirmation.is_given() {
                warn(&format!("this plan needs a confirmation:\n{}", text::of_plan(&plan, self.details)));
            }
            if has_work {
                self.confirmation.demand(&text::confirmation(&plan)).map_err(|cancelled| {
                    match executed.is_empty() {
                        true => cancelled,
                        false => Failure::new("cancelled; the steps of the earlier plan stay in force"),
                    }
                })?;
            }
            // The question may have waited for long.
            if !self.confirmation.is_given() && serving_ports(&plan, settings.as_ref()).await != plan.serving
            {
                continue;
            }
            let outcome =
                if has_work { execute(&node, &mut plan, &mut recorded).await } else { Ok(Outcome::Done) };
            executed.push(plan);
            if output.is_json() && !matches!(outcome, Ok(Outcome::Outdated)) {
                output
                    .json(&json!({ "is_recovered": outcome.is_ok(), "plans": executed, "gaps": recorded }))?;
            }
            match outcome? {
                Outcome::Done if output.is_json() || !has_work => return Ok(()),
                Outcome::Done => return Ok(output.text(&text::conclusion(&executed, recorded, gap))?),
                Outcome::Outdated if output.is_json() => {}
                Outcome::Outdated => {
                    output.text("\nThe facts have changed, and more would be lost. The new plan:\n\n")?;
                }
            }
        }
    }
}

/// A firewall may cut the peer port alone.
async fn serving_ports(plan: &Plan, settings: Option<&Settings>) -> Vec<Port> {
    let cluster_id = plan.made_by.as_ref().map_or("unknown", |(_, id)| id);
    let ask = async |port: &Port| {
        let is_served =
            timeout(PROBE_TIMEOUT, disk_probe::is_served(port, cluster_id, settings)).await == Ok(true);
        is_served.then(|| port.clone())
    };
    join_all(plan.ports.iter().map(ask)).await.into_iter().flatten().collect()
}

/// Fails while anything is offline, so that scripts can wait for the end.
fn show(plan: &Plan, has_details: bool, output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        let mut shown = json!(plan);
        shown["steps"] = json!(plan.steps());
        output.json(&shown)?;
    } else {
        output.text(&(text::of_plan(plan, has_details) + &text::next_command(plan)))?;
    }
    match plan.refusal() {
        Some(refusal) => Err(Failure::new(refusal)),
        None if plan.groups().next().is_some() => {
            Err(Failure::new("partitions are offline; nothing was changed"))
        }
        None => Ok(()),
    }
}

async fn execute(
    node: &LocalNode,
    plan: &mut Plan,
    recorded: &mut Vec<GroupPlan>,
) -> Result<Outcome, Failure> {
    let (mut status, mut fewest, mut remarks) =
        (StatusLine::new(), (usize::MAX, Instant::now()), BTreeSet::new());
    let (mut told, begun) = (BTreeSet::new(), Instant::now());
    loop {
        let progress: Progress = match node.ask(&ClusterRequest::Execute { plan: plan.id }) {
            // A round can end at any point.
            Err(RequestError::Io { source, .. })
                if source.kind() == ErrorKind::TimedOut && fewest.1.elapsed() < STUCK_AFTER =>
            {
                continue;
            }
            response => response.map_err(failure)?,
        };
        status.show(&text::of_progress(&progress));
        (plan.finishes_itself, plan.is_holding) = (progress.finishes_itself, progress.is_holding);
        recorded.extend(progress.recorded.iter().cloned());
        if progress.offline < fewest.0 || progress.offline == 0 {
            (fewest, remarks) = ((progress.offline, Instant::now()), BTreeSet::new());
        }
        let slow = (progress.offline == 0 && begun.elapsed() > SLOW_AFTER).then(|| text::SLOW.to_owned());
        for remark in progress.remarks.iter().cloned().chain(slow) {
            if told.len() < MAX_REMARKS && told.insert(remark.clone()) {
                warn(&remark);
            }
            remarks.insert(remark);
        }
        let is_only_blocked = progress.offline > 0 && progress.blocked == progress.offline;
        if progress.offline == 0 && progress.lost.is_empty() {
            return Ok(Outcome::Done);
        } else if progress.unannounced > 0 {
            return Ok(Outcome::Outdated);
        } else if is_only_blocked || fewest.1.elapsed() > STUCK_AFTER {
            let meaning = format!("{} still without a leader", text::offline(&progress));
            let again =
                "Then run this command again. --lost gives up a node whose machine is gone.".to_owned();
            return Failure::because(&meaning, remarks.into_iter().take(MAX_REMARKS).chain([again]))
                .map(|()| Outcome::Done);
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
}
