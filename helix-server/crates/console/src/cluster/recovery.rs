//! The page with the plan for offline partitions. Only the command line carries it out.

use helix_broker::recovery::gaps;
use helix_platform::ops::reports::recovery_plan::{Gap, GroupPlan, Loss, Plan};
use serde::Serialize;

use crate::http::pages::{Page, Wanted};
use crate::login::viewer::Viewer;

#[derive(Debug, Serialize)]
pub(crate) struct Recovery {
    advice: Vec<String>,
    groups: Page<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    copies: Vec<String>,
    choice: String,
    loss: String,
    is_lossless: bool,
    continues_at: Option<i64>,
}

pub(super) async fn visible_plan(viewer: &Viewer) -> Plan {
    let mut plan = (*viewer.services.recovery.recent(viewer.broker()).await).clone();
    plan.metadata.take_if(|_| !viewer.sees_cluster());
    plan.partitions.retain(|it| viewer.sees_topic(&it.topic));
    plan.forgotten_topics.retain(|topic| viewer.sees_topic(topic));
    plan.corrupt.retain(|(topic, _)| viewer.sees_topic(topic));
    plan
}

pub(crate) async fn show(viewer: &Viewer, wanted: &Wanted) -> Recovery {
    let mut plan = visible_plan(viewer).await;
    gaps::add_to(&mut plan, viewer.services.readings(), Gap::default()).await;
    Recovery { advice: plan.advice(), groups: Page::of(plan.groups().collect(), wanted.page).map(row) }
}

fn row(plan: &GroupPlan) -> Row {
    Row {
        name: plan.name(),
        copies: plan.copies.iter().map(ToString::to_string).collect(),
        choice: plan.choice.to_string(),
        loss: plan.describe_loss(),
        is_lossless: plan.loss == Loss::None,
        continues_at: plan.continues_at,
    }
}
