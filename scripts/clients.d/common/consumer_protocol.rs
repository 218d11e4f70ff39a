//! The checks of groups with the consumer protocol (KIP-848).

use super::transactions::{batch, expect_read, expect_read_and_leave, send_offsets};
use super::{Checks, Client, Group, Member, Result, SHARED_PARTITIONS, expect_equal, wait_until};

/// A client whose members use that protocol. They take a topic that begins with `^` as a pattern.
pub trait ConsumerProtocolClient: Client {
    /// `classic` or `consumer`.
    fn group_type(&self, group: &str) -> Result<String>;
}

pub(super) fn check_all(checks: &mut Checks<'_>) {
    type Body = fn(&Checks<'_>) -> Result;
    let all: [(&str, Body, &str); 5] = [
        ("consumer-rebalance", |checks| checks.group_rebalance(), "group"),
        ("consumer-commit-resume", |checks| checks.commit_resume(), "resume"),
        ("consumer-describe", |checks| checks.describe_group(), "resume"),
        ("consumer-pattern", pattern, "pattern"),
        ("consumer-send-offsets", |checks| send_offsets(checks, checks.client.transactions()?), "offsets-in"),
    ];
    for (name, body, group) in all {
        checks.check(name, |classic| {
            let client = classic.client.with_consumer_protocol()?;
            let checks = switched(classic, &*client);
            body(&checks)?;
            // A client may fall back to the classic protocol without saying so.
            let kind = client.group_type(&format!("{}-{group}", checks.prefix))?;
            expect_equal(&*kind, "consumer", "the group's type")
        });
    }
    checks.check("consumer-migration", migration);
}

fn switched<'a>(classic: &Checks<'_>, client: &'a dyn Client) -> Checks<'a> {
    Checks { client, prefix: format!("{}-consumer", classic.prefix), failed: false }
}

fn pattern(checks: &Checks<'_>) -> Result {
    let write =
        |name, number| checks.client.produce(&checks.topic(name, SHARED_PARTITIONS)?, &batch(number), "none");
    write("pattern-1", 0)?;
    write("pattern-other", 1)?;
    let group = format!("{}-pattern", checks.prefix);
    let member = Member::start(checks.client.member(&format!("^{group}-[0-9]"), &group, &[])?);
    expect_read(&member, [0])?;
    write("pattern-2", 2)?;
    expect_read_and_leave(member, [0, 2])
}

fn migration(classic: &Checks<'_>) -> Result {
    let client = classic.client.with_consumer_protocol()?;
    let stage = |group: &mut Group<'_>, kind: &str| {
        group.wave()?;
        group.expect_all_got_some()?;
        wait_until(&format!("the type {kind}"), || Ok(client.group_type(&group.topic)? == kind))
    };
    let checks = switched(classic, &*client);
    let mut group = checks.group("migration")?;
    group.join(classic.client)?;
    stage(&mut group, "classic")?;
    group.join(&*client)?;
    stage(&mut group, "consumer")?;
    group.oldest_leaves()?;
    stage(&mut group, "consumer")?;
    group.join(classic.client)?;
    stage(&mut group, "consumer")?;
    group.oldest_leaves()?;
    stage(&mut group, "classic")?;
    group.close()
}
