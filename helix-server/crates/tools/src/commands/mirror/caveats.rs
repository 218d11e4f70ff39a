//! What a comparison of the two clusters can't show, and so has to say.

use std::collections::BTreeSet;

use helix_platform::security::acl::{Acl, PatternKind, ResourceKind};
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use kafka_protocol::ResponseError;

use super::differences::Difference;
use super::loss::LastKnown;
use super::readiness::check_lists_groups;
use crate::mirror::access::acls;
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::guard::{ADVICE, Guard};
use crate::mirror::standby::holdings::Kind;
use crate::mirror::topics::TOPICS_PER_REQUEST;
use crate::mirror::topics::listing::Listing;

/// No topic has this name, so only a login with rights on all topics may ask for it.
const ANY_TOPIC: &str = "any-topic.helix-mirror";
const MAX_NAMED: usize = 5;
const HIDDEN_SCHEMAS: &str = "this login may not see whether the source has schemas. Without them, a registry in \
    Helix gives the ids in copied records to other schemas: give it Read and DescribeConfigs on that topic";

#[derive(Clone)]
pub(super) struct Caveat {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
    pub(super) text: String,
    pub(super) is_expected: bool,
}

impl Caveat {
    const fn new(kind: Kind, name: &'static str, text: String) -> Self {
        Self { kind, name, text, is_expected: false }
    }

    pub(super) fn difference(&self) -> Difference {
        Difference { is_expected: self.is_expected, ..Difference::new(self.name, &self.text) }
    }

    pub(super) fn warning(&self) -> String {
        format!("{}: {}", self.name, self.text)
    }
}

/// What the source may hide from this login. Neither Kafka nor Helix says that a list is incomplete.
pub(super) async fn of_login(sites: &mut Sites, source: &Listing) -> Vec<Caveat> {
    let (site, mut found) = (&mut sites.source, Vec::new());
    let acls = acls::list(site).await;
    if acls == Ok(None) {
        return found;
    }
    let named = acls.map(|all| unlisted(&all.unwrap_or_default(), source));
    let (text, matters) = match hidden_topics(site, named).await {
        Ok(hidden) if hidden.is_empty() => (None, false),
        Ok(hidden) => (Some(such_as(&hidden)), hidden.iter().any(|it| (sites.selects)(it))),
        Err(error) => (Some(format!(" ({error})")), true),
    };
    found.extend(text.map(|it| {
        let text = format!(
            "this login may not see all topics of the source{it}, and a hidden topic gets no mirror: give it Read and DescribeConfigs on all topics"
        );
        Caveat { is_expected: !matters, ..Caveat::new(Kind::Records, "hidden topics", text) }
    }));
    if source.any_named(SCHEMAS_TOPIC).is_none() && site.hides(SCHEMAS_TOPIC).await != Ok(false) {
        found.push(Caveat::new(Kind::Schemas, SCHEMAS_TOPIC, HIDDEN_SCHEMAS.to_owned()));
    }
    found.extend(
        check_lists_groups(site).await.err().map(|it| Caveat::new(Kind::Offsets, "hidden groups", it)),
    );
    found
}

/// For each ACL of topics, a name that it covers and the listing lacks.
fn unlisted(acls: &BTreeSet<Acl>, source: &Listing) -> BTreeSet<String> {
    let names = acls.iter().filter(|it| it.kind == ResourceKind::Topic && it.name != "*").map(|it| match it
        .pattern
    {
        PatternKind::Literal => it.name.clone(),
        PatternKind::Prefixed => format!("{}{ANY_TOPIC}", it.name),
    });
    let is_internal = |name: &str| ["__consumer_offsets", "__transaction_state"].contains(&name);
    names.filter(|it| source.any_named(it).is_none() && !is_internal(it)).collect()
}

/// Some names that the source would hide. Each denial is a line in its log, so this asks for few.
async fn hidden_topics(
    site: &mut Site,
    named: Result<BTreeSet<String>, String>,
) -> Result<Vec<String>, String> {
    if site.hides(ANY_TOPIC).await? {
        return Ok(named.into_iter().flatten().chain([ANY_TOPIC.to_owned()]).collect());
    }
    let (side, denied) = (site.side, ResponseError::TopicAuthorizationFailed.code());
    for some in Vec::from_iter(named?).chunks(TOPICS_PER_REQUEST) {
        let topics = site.cluster().await?.metadata(Some(some)).await.map_err(|it| side.says(it))?.topics;
        let hidden = topics.into_iter().filter(|it| it.error_code == denied);
        let hidden = Vec::from_iter(hidden.filter_map(|it| Some(it.name?.to_string())));
        if !hidden.is_empty() {
            return Ok(hidden);
        }
    }
    Ok(Vec::new())
}

fn such_as(hidden: &[String]) -> String {
    let names =
        hidden.iter().filter(|it| *it != ANY_TOPIC).take(MAX_NAMED).map(|it| it.replace(ANY_TOPIC, "*"));
    let names = Vec::from_iter(names).join(", ");
    if names.is_empty() { names } else { format!(" (ACLs name {names})") }
}

pub(super) fn of_guard(guard: &Guard) -> impl Iterator<Item = Caveat> + use<> {
    let blindness = guard
        .blindness
        .clone()
        .map(|text| Caveat { is_expected: true, ..Caveat::new(Kind::Records, "the source", text) });
    guard.objection().map(|it| Caveat::new(Kind::Records, "the source", it)).into_iter().chain(blindness)
}

/// The topics of a source may be mirrors themselves.
pub(super) struct Upstream {
    /// The source has all records that producers wrote up to this time.
    pub(super) complete_ms: Option<i64>,
    pub(super) caveats: Vec<Caveat>,
}

impl Upstream {
    /// It must be asked before the source's ends.
    pub(super) async fn of(site: &mut Site, source: &Listing, asked_ms: i64) -> Self {
        let mirrors = Vec::from_iter(source.user_topics().filter(|(_, it)| it.source.is_some()));
        let Some((name, _)) = mirrors.first() else {
            return Self { complete_ms: Some(asked_ms), caveats: Vec::new() };
        };
        let known =
            LastKnown::of(site, source, mirrors.iter().map(|(name, _)| (*name).clone()).collect()).await;
        let complete_ms = known.complete_ms().map(|it| it.min(asked_ms));
        let age = match complete_ms {
            Some(_) => "so the age counts from the cluster that takes the writes",
            None => {
                "and their age is unknown: run a copier for them, and give this login Alter on the source cluster to read its report"
            }
        };
        let text = format!("its topics, such as {name}, are mirrors too, {age}");
        let own =
            Caveat { is_expected: complete_ms.is_some(), ..Caveat::new(Kind::Records, "the source", text) };
        // The copier that has found these raises their alerts.
        let reported = known.reports.into_iter().flat_map(|(_, it)| it.differences).map(|text| Caveat {
            is_expected: true,
            ..Caveat::new(
                Kind::Records,
                "the source's own copier",
                text.split(ADVICE).next().unwrap_or(&text).to_owned(),
            )
        });
        Self { complete_ms, caveats: [own].into_iter().chain(reported).collect() }
    }
}
