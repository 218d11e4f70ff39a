//! The checks of transactions.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use super::{Checks, Member, Message, Result, SHARED_PARTITIONS};
use super::{expect, expect_equal, numbered, numbers, wait_until};

const PER_BATCH: usize = 30;
const TRANSACTIONS: usize = 3;
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
const LONG_TIMEOUT: Duration = Duration::from_secs(120);

/// What a client's program provides if the client has transactions.
pub trait TransactionalClient {
    fn producer(&self, id: &str, timeout: Duration) -> Result<Box<dyn Transactional + '_>>;
    /// Where each partition ends under `read_committed`.
    fn stable_offsets(&self, topic: &str) -> Result<Vec<i64>>;
    /// Part of the error of a producer that is fenced, or whose transaction has timed out.
    fn fenced_error(&self) -> &str;
    /// Part of the error of a producer whose consumer is no longer a member.
    fn stale_member_error(&self) -> &str;
}

/// A producer with a transactional id, and the consumer whose offsets it sends.
pub trait Transactional {
    fn begin(&self) -> Result;
    /// All are acknowledged when it returns.
    fn send(&self, topic: &str, messages: &[Message]) -> Result;
    fn commit(&self) -> Result;
    fn abort(&self) -> Result;
    /// Joins the group and reads at least `count` records. It commits nothing.
    fn take(&mut self, topic: &str, group: &str, count: usize) -> Result<Vec<Message>>;
    /// Adds the offsets after the records that it took to the transaction.
    fn send_offsets(&self) -> Result;
    /// Lets the next member have its partitions. The producer does not learn of that.
    fn stall(&mut self);
}

pub(super) fn check_all(checks: &mut Checks<'_>) {
    type Body = fn(&Checks<'_>, &dyn TransactionalClient) -> Result;
    let all: [(&str, Body); 6] = [
        ("transaction", transaction),
        ("abort", abort),
        ("fenced", fenced),
        ("timeout", timeout),
        ("send-offsets", send_offsets),
        ("zombie", zombie),
    ];
    for (name, body) in all {
        checks.check(name, |checks| body(checks, checks.client.transactions()?));
    }
}

fn transaction(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let topic = checks.topic("transaction", SHARED_PARTITIONS)?;
    let committed = reader(checks, &topic, "read_committed")?;
    let uncommitted = reader(checks, &topic, "read_uncommitted")?;
    let producer = client.producer(&topic, LONG_TIMEOUT)?;
    for number in 0..TRANSACTIONS {
        write(&*producer, &topic, number)?;
        let starts = first_offsets(&expect_read(&uncommitted, 0..=number)?, number);
        expect_equal(client.stable_offsets(&topic)?, starts, "the ends under read_committed")?;
        expect_read(&committed, 0..number)?;
        producer.commit()?;
        expect_read(&committed, 0..=number)?;
    }
    committed.leave()?;
    uncommitted.leave()
}

fn abort(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let topic = checks.topic("abort", SHARED_PARTITIONS)?;
    let producer = client.producer(&topic, LONG_TIMEOUT)?;
    write(&*producer, &topic, 0)?;
    producer.commit()?;
    write(&*producer, &topic, 1)?;
    producer.abort()?;
    write(&*producer, &topic, 2)?;
    producer.commit()?;
    let committed = reader(checks, &topic, "read_committed")?;
    let uncommitted = reader(checks, &topic, "read_uncommitted")?;
    expect_read_and_leave(committed, [0, 2])?;
    expect_read_and_leave(uncommitted, [0, 1, 2])
}

pub(super) fn keep_committing(checks: &Checks<'_>) -> Result {
    let client = checks.client.transactions()?;
    let topic = checks.topic("commits", SHARED_PARTITIONS)?;
    let producer = client.producer(&std::env::var("HELIX_CLIENTS_ID")?, LONG_TIMEOUT)?;
    let going = std::env::var("HELIX_CLIENTS_WHILE")?;
    for number in (0..).take_while(|_| Path::new(&going).exists()) {
        write(&*producer, &topic, number)?;
        producer.commit()?;
        println!("committed {}", (number + 1) * PER_BATCH);
    }
    Ok(())
}

fn fenced(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let topic = checks.topic("fenced", SHARED_PARTITIONS)?;
    let committed = reader(checks, &topic, "read_committed")?;
    let first = client.producer(&topic, LONG_TIMEOUT)?;
    write(&*first, &topic, 0)?;
    let second = client.producer(&topic, LONG_TIMEOUT)?;
    write(&*second, &topic, 1)?;
    expect_refusal("the first producer's commit", client.fenced_error(), first.commit())?;
    second.commit()?;
    expect_read_and_leave(committed, [1])
}

fn timeout(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let topic = checks.topic("timeout", SHARED_PARTITIONS)?;
    let producer = client.producer(&topic, SHORT_TIMEOUT)?;
    write(&*producer, &topic, 0)?;
    checks.client.produce(&topic, &batch(1), "none")?;
    expect_read_and_leave(reader(checks, &topic, "read_committed")?, [1])?;
    expect_refusal("the late commit", client.fenced_error(), producer.commit())
}

pub(super) fn send_offsets(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let source = checks.topic("offsets-in", SHARED_PARTITIONS)?;
    let target = checks.topic("offsets-out", SHARED_PARTITIONS)?;
    let process = |number| -> Result<_> {
        let mut producer = client.producer(&source, LONG_TIMEOUT)?;
        copy(&mut *producer, &source, &target, number)?;
        producer.send_offsets()?;
        Ok(producer)
    };
    let committed = reader(checks, &target, "read_committed")?;
    checks.client.produce(&source, &batch(0), "none")?;
    process(0)?.commit()?;
    checks.client.produce(&source, &batch(1), "none")?;
    process(1)?.abort()?;
    process(1)?.commit()?;
    expect_read_and_leave(committed, [0, 1])
}

fn zombie(checks: &Checks<'_>, client: &dyn TransactionalClient) -> Result {
    let source = checks.topic("zombie-in", SHARED_PARTITIONS)?;
    let target = checks.topic("zombie-out", SHARED_PARTITIONS)?;
    checks.client.produce(&source, &batch(0), "none")?;
    let committed = reader(checks, &target, "read_committed")?;
    let mut zombie = client.producer(&source, LONG_TIMEOUT)?;
    copy(&mut *zombie, &source, &target, 0)?;
    zombie.stall();
    let mut successor = client.producer(&format!("{source}-successor"), LONG_TIMEOUT)?;
    copy(&mut *successor, &source, &target, 0)?;
    expect_refusal("the zombie's offsets", client.stale_member_error(), zombie.send_offsets())?;
    zombie.abort()?;
    successor.send_offsets()?;
    successor.commit()?;
    expect_read_and_leave(committed, [0])
}

/// The records of one transaction, for all partitions.
pub(super) fn batch(number: usize) -> Vec<Message> {
    numbered(PER_BATCH, SHARED_PARTITIONS, number * PER_BATCH)
}

fn sorted_numbers(messages: &[Message]) -> Result<Vec<usize>> {
    let mut all = numbers(messages)?;
    all.sort_unstable();
    Ok(all)
}

/// Where the batch, which is among the messages, begins in each partition.
fn first_offsets(messages: &[Message], number: usize) -> Vec<i64> {
    let offsets: HashMap<_, _> = messages.iter().map(|message| (&message.value, message.offset)).collect();
    batch(number).iter().take(SHARED_PARTITIONS as usize).map(|first| offsets[&first.value]).collect()
}

fn reader(checks: &Checks<'_>, topic: &str, isolation: &str) -> Result<Member> {
    let group = format!("{topic}-{isolation}");
    Ok(Member::start(checks.client.member(topic, &group, &[("isolation.level", isolation)])?))
}

fn write(producer: &dyn Transactional, topic: &str, number: usize) -> Result {
    producer.begin()?;
    producer.send(topic, &batch(number))
}

/// Begins a transaction that copies a batch, which must be the next one for the group named like `source`.
fn copy(producer: &mut dyn Transactional, source: &str, target: &str, number: usize) -> Result {
    let taken = producer.take(source, source, PER_BATCH)?;
    expect_equal(sorted_numbers(&taken)?, numbers(&batch(number))?, "the input")?;
    write(producer, target, number)
}

/// The reader gets these batches once and nothing else. Whatever was written before them would come first.
pub(super) fn expect_read(reader: &Member, batches: impl IntoIterator<Item = usize>) -> Result<Vec<Message>> {
    let expected = numbers(&batches.into_iter().flat_map(batch).collect::<Vec<_>>())?;
    let mut messages = Vec::new();
    wait_until(&format!("{} records", expected.len()), || {
        expect(!reader.thread.is_finished(), "a reader ended")?;
        messages.clone_from(&*reader.seen.lock().map_err(|_| "poisoned")?);
        let read = numbers(&messages)?;
        Ok(expected.iter().all(|number| read.contains(number)))
    })?;
    expect_equal(sorted_numbers(&messages)?, expected, "numbers")?;
    Ok(messages)
}

pub(super) fn expect_read_and_leave(reader: Member, batches: impl IntoIterator<Item = usize>) -> Result {
    let read = expect_read(&reader, batches);
    reader.leave()?;
    read.map(drop)
}

fn expect_refusal(what: &str, part: &str, result: Result) -> Result {
    let error = result.err().ok_or_else(|| format!("{what}: no error"))?.to_string();
    eprintln!("{what}: {error}");
    expect(error.contains(part), format!("{what}: {error} instead of {part}"))
}
