//! `mirror run --dry-run`: what a move would copy, and what will not work.

use std::collections::BTreeSet;

use helix_platform::config::topic;
use helix_platform::security::acl::Operation;

use super::differences::Comparison;
use super::summary::left_out;
use super::{caveats, expiry};
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, counted};
use crate::mirror::groups;
use crate::mirror::groups::offsets::{self, Groups, Purpose};
use crate::mirror::site::{Listings, Sites};
use crate::mirror::standby::holdings::{Kind, Treatment, of_topic_setting};
use crate::mirror::survey::{State, survey};
use crate::mirror::topics::expiry::cuts;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::COPIED;
use crate::mirror::topics::{self, Choices, TOPICS_PER_REQUEST, Wanted};

struct Findings {
    table: Table,
    errors: usize,
}

impl Findings {
    fn add(&mut self, level: &str, kind: &str, name: &str, text: &str) {
        self.errors += usize::from(level == "error");
        self.table.row([level, kind, name, text].map(Into::into));
    }
}

pub(super) async fn run(
    sites: &mut Sites,
    listings: &Listings,
    choices: &Choices,
    selects_group: &dyn Fn(&str) -> bool,
    refusals: &[(&str, String)],
    output: &mut Output,
) -> Result<(), Failure> {
    let mut findings = Findings { table: Table::new(&["level", "kind", "name", "finding"]), errors: 0 };
    let (source, survey) = (listings.source()?, survey(sites, listings).await);
    for (name, outcome) in topics::create(sites, [source, &listings.helix], choices, true).await? {
        match &outcome {
            Ok(_) => findings.add(
                "ok",
                "topic",
                &name,
                &format!("{} would be mirrored", counted(source.topics[&name].leaders.len(), "partition")),
            ),
            Err(error) => findings.add("error", "topic", &name, error),
        }
        if let Ok(Some(advice)) = outcome {
            findings.add("warning", "topic", &name, &format!("its mirror would get two replicas: {advice}"));
        }
    }
    for ((name, index), line) in &survey {
        match (line.state, &line.reason) {
            (State::Stopped, Some(reason)) => {
                findings.add("error", "partition", &format!("{name}-{index}"), reason);
            }
            (state, _) if *index == 0 => {
                findings.add("ok", "topic", name, &format!("its mirror is {}", state.word()));
            }
            _ => {}
        }
    }
    left_out(source, &listings.helix, &survey)
        .for_each(|(name, why)| findings.add("error", "topic", name, why));
    for it in caveats::of_login(sites, source).await {
        let name = if it.kind == Kind::Offsets { "groups" } else { it.name };
        findings.add(if it.is_expected { "ok" } else { "warning" }, "cluster", name, &it.text);
    }
    check_settings(sites, source, choices, &mut findings).await?;
    check_groups(sites, source, selects_group, &mut findings).await?;
    check_expiry(sites, source, choices, &mut findings).await;
    let comparison = Comparison {
        listings: [source, &listings.helix],
        survey: &survey,
        groups: &Groups::default(),
        selects_group,
        is_standby: choices.is_standby,
        purpose: Purpose::Copy,
        caveats: &[],
    };
    for (kind, it) in comparison.all(sites).await.into_iter().filter(|(kind, _)| *kind != Kind::Records) {
        match choices.is_standby && it.cure.is_some() {
            true => findings.add(
                "ok",
                kind.word(),
                &it.name,
                &format!("{}; the destination would follow", it.text),
            ),
            false => {
                findings.add(if it.is_expected { "ok" } else { "warning" }, kind.word(), &it.name, &it.text);
            }
        }
    }
    refusals.iter().for_each(|(subject, reason)| findings.add("error", "cluster", subject, reason));
    output.table(&findings.table)?;
    if findings.errors == 0 {
        Ok(())
    } else {
        Err(format!("found {}; nothing was changed", counted(findings.errors, "error")).into())
    }
}

async fn check_expiry(sites: &mut Sites, source: &Listing, choices: &Choices, findings: &mut Findings) {
    match cuts(&mut sites.source, source, &Vec::from_iter(source.user_topics().map(|(name, _)| name))).await {
        Ok(mut cuts) => {
            cuts.retain(|_, it| !choices.configs.contains_key(it.setting));
            expiry::warnings(&cuts)
                .iter()
                .for_each(|(name, text)| findings.add("warning", "topic", name, text));
        }
        Err(error) => findings.add(
            "warning",
            "cluster",
            "retention",
            &format!("can't tell what it would delete: {error}"),
        ),
    }
}

async fn check_settings(
    sites: &mut Sites,
    source: &Listing,
    choices: &Choices,
    findings: &mut Findings,
) -> Result<(), String> {
    for names in Vec::from_iter(source.user_topics().map(|(name, _)| name)).chunks(TOPICS_PER_REQUEST) {
        let cluster = sites.source.cluster().await?;
        for name in cluster.denied(names.iter().map(|it| it.as_str()).collect(), Operation::Read).await {
            findings.add("error", "topic", &name, "this login lacks the right Read in the source");
        }
        for (name, own) in names.iter().zip(topics::configs(&mut sites.source, names, Wanted::Own).await?) {
            for (key, value) in own.unwrap_or_default() {
                if key == "message.format.version"
                    && ["0.8", "0.9", "0.10"].iter().any(|old| value.starts_with(old))
                {
                    findings.add(
                        "error",
                        "topic",
                        name,
                        &format!(
                            "records of {key}={value} can't be copied: raise it, and wait until they expire"
                        ),
                    );
                    continue;
                }
                let why = match topic::find(&key).map(|property| property.ignored_because(&value)) {
                    _ if COPIED.contains(&key.as_str())
                        || choices.configs.contains_key(&key)
                        || of_topic_setting(&key) == Treatment::Own =>
                    {
                        continue;
                    }
                    None => "Helix lacks this setting".to_owned(),
                    Some(Some(why)) => format!("it has no effect in Helix: {why}"),
                    Some(None) if choices.is_standby && of_topic_setting(&key) == Treatment::Copied => {
                        continue;
                    }
                    Some(None) => "set it with --config if you need it".to_owned(),
                };
                findings.add("warning", "topic", name, &format!("{key}={value} is not copied; {why}"));
            }
        }
    }
    Ok(())
}

async fn check_groups(
    sites: &mut Sites,
    source: &Listing,
    selects: &dyn Fn(&str) -> bool,
    findings: &mut Findings,
) -> Result<(), String> {
    let mut errors = BTreeSet::new();
    for (_, group) in groups::list(&mut sites.source, source, &mut errors)
        .await
        .iter()
        .filter(|(_, it)| selects(&it.group_id))
    {
        let (id, kind) = (group.group_id.as_str(), group.group_type.to_lowercase());
        match kind.as_str() {
            "" | "classic" | "consumer" => {
                findings.add("ok", "group", id, "any offsets that it has for these topics would be copied");
            }
            "share" if offsets::has_share_groups(&mut sites.helix).await? => {
                findings.add(
                    "ok",
                    "group",
                    id,
                    "any start offsets for these topics would be copied; later records are delivered again",
                );
            }
            "share" => findings.add("warning", "group", id, "share groups can move from feature level 15 on"),
            "streams" => findings.add(
                "warning",
                "group",
                id,
                "Helix serves no streams groups: set group.protocol=classic; the offsets are copied",
            ),
            _ => findings.add(
                "warning",
                "group",
                id,
                &format!("Helix serves no {kind} groups, so it can't move"),
            ),
        }
    }
    errors.iter().for_each(|error| findings.add("error", "cluster", "groups", error));
    Ok(())
}
