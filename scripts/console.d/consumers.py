"""Consumer groups, and the transactions that hold them up."""

import re
import shlex
import subprocess
import time

from batches import Writer, batch
from cluster import DEADLINE_S, Cluster
from confluent_kafka import Consumer, Producer, TopicPartition
from playwright.sync_api import expect
from user import User

TRANSACTIONAL_ID = "till <b>7; exit 1"


def get_stuck(cluster: Cluster) -> Consumer:
    """A member of `billing` that commits in one partition, and hangs. The alarm takes a minute."""
    writer = Writer(cluster, "invoices", 2)
    writer.write(0, batch((b"k", b"poison" if number == 5 else b"fine") for number in range(40)))
    writer.write(1, batch([(b"k", b"fine")] * 715))
    settings = {"group.id": "billing", "enable.auto.commit": "false", "max.poll.interval.ms": "900000"}
    consumer = Consumer(settings | {"bootstrap.servers": cluster.bootstrap(), "log_level": "0"})
    consumer.subscribe(["invoices"])
    until = time.monotonic() + DEADLINE_S
    while not consumer.assignment():
        assert time.monotonic() < until, "the consumer gets no partitions"
        consumer.poll(0.1)
    consumer.commit(offsets=[TopicPartition("invoices", 0, 5)], asynchronous=False)
    return consumer


def begin_transactions(cluster: Cluster) -> None:
    """Commits one, aborts one, and leaves one open. That needs time to raise an alarm."""
    cluster.ask("create-topic", {"topic": "payments", "partitions": 1})
    settings = {"transactional.id": TRANSACTIONAL_ID, "transaction.timeout.ms": "600000"}
    producer = Producer(settings | {"bootstrap.servers": cluster.bootstrap(), "log_level": "0"})
    producer.init_transactions(DEADLINE_S)
    ends = {"paid": producer.commit_transaction, "cancelled": producer.abort_transaction, "pending": None}
    for value, end in ends.items():
        producer.begin_transaction()
        producer.produce("payments", value.encode())
        producer.flush(DEADLINE_S)
        if end:
            end(DEADLINE_S)
    cluster.ask("reset-offsets", {"group": "bank", "topic": "payments", "to": {"offset": 1}})


def see_who_holds_the_messages_of_a_share_group(user: User) -> None:
    cluster = user.cluster
    Writer(cluster, "jobs", 1).write(0, batch([(b"k", b"v" * 100_000)] * 3))
    cluster.command("configs", "set", "--group", "workers", "share.auto.offset.reset=earliest")
    command = [cluster.server, "consume", "jobs", "--share-group", "workers", "-b", cluster.bootstrap()]
    # It holds the messages while its pipe is full.
    with subprocess.Popen(command, stdout=subprocess.PIPE) as member:
        assert member.stdout
        member.stdout.read(1)
        user.go("#/groups/workers")
        expect(user.page.get_by_role("row", name="jobs-0: 0 to 2")).to_contain_text("s more")
        member.stdout.read()
    expect(user.page.get_by_text("No member holds a message.")).to_be_visible()
    cluster.command("groups", "delete", "workers")
    cluster.command("topics", "delete", "jobs")


def see_the_lag_of_a_partition_without_a_commit(user: User) -> None:
    user.go("#/groups")
    expect(user.page.locator("#groups tbody tr").first).to_contain_text(re.compile("^billing750"))
    user.link("billing").click()
    expect(user.row("offsets", "invoices-1")).to_contain_text("715no commit")
    user.see("The lag includes 715 messages in partitions without a commit")
    user.link("invoices").first.click()
    expect(user.row("consumers", "billing")).to_contain_text("750")


def task_find_the_stuck_consumer_and_its_record(user: User) -> None:
    user.begin_task()
    expect(user.alarms()).to_contain_text("Group billing is stuck in invoices-0", timeout=2000 * DEADLINE_S)
    user.click(user.link("Show the message"))
    expect(user.page.locator("pre").last).to_have_text("poison")
    user.go("#/groups/billing")
    expect(user.row("offsets", "invoices-0")).to_contain_text("stuck")
    user.see("Stuck", ".facts")
    user.keep("group", 600)


def see_uncommitted_messages(user: User) -> None:
    user.go("#/topics/payments/messages")
    values = user.page.locator("#messages summary")
    expect(values).to_have_text(["paid"])
    user.see("An open transaction holds back 1 more offset")
    user.field("Include aborted and open transactions").check()
    expect(values).to_have_text(["pending", "cancelled", "paid"])
    expect(user.page).to_have_url(re.compile(r"messages\?uncommitted=true$"))
    user.page.reload()
    expect(values).to_have_text(["pending", "cancelled", "paid"])


def abort_a_transaction(user: User) -> None:
    """Each page names it, and its command works in a shell."""
    title = re.compile(f"Transaction '{TRANSACTIONAL_ID}' of producer \\d+ holds up consumers of payments-0")
    for place in ["", "#/topics/payments", "#/groups/bank"]:
        user.go(place)
        expect(user.alarms()).to_contain_text(title)
    command = user.alarms().locator("pre").inner_text().removeprefix("helix-server")
    line = f"{shlex.quote(user.cluster.server)}{command} --bootstrap {user.cluster.bootstrap()}"
    subprocess.run(["bash", "-c", line], check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    expect(user.alarms()).to_be_empty()
    # Only aborted records and markers follow the group's offset.
    expect(user.page.locator("#offsets tbody td")).to_have_text(["0", "1", "6", "no member"])
