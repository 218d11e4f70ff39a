"""Measures a search, what it costs producers, and how soon the pages of a large cluster are usable."""

import json
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from batches import Writer, batch, repeating
from cluster import Cluster
from user import User

SEARCHED_BYTES = 500_000_000
SEARCHED_PARTITIONS = 6
TOPICS, PARTITIONS, GROUPS = 100, 100, 500
ROUNDS, ROUND_S = 4, 4
SEARCHES = [("text", "Not There"), ("key", "not-there"), ("field", "customer.id=987654321")]
LEAST_MB_PER_S, MOST_P99_RATIO, MOST_PAGE_S = 200, 2, 1
PAGES = [
    "",
    "#/topics",
    "#/topics/topic-0",
    "#/topics/topic-0/messages",
    "#/topics/topic-0/messages/0/0",
    "#/groups",
    "#/groups/group-0",
    "#/disks",
    "#/events",
    "#/access",
]
IS_USABLE = (
    "document.querySelector('main .card') && !document.querySelector('main').textContent.includes('Loading…')"
)


def order(number: int) -> tuple[bytes, bytes]:
    value = {"order": number, "customer": {"id": number % 977, "name": "A Customer"}, "note": "tea " * 30}
    return f"order-{number}".encode(), json.dumps(value).encode()


def search(cluster: Cluster, scope: str, text: str) -> None:
    """Reads the whole topic, as the page does."""
    question: dict[str, object] = {"topic": "searched", "scope": scope, "search": text}
    while not (answer := cluster.ask("messages", question))["is_end"]:
        question["before"] = answer["before"]
    assert not answer["missing"], answer["missing"]


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def report(name: str, figure: str, is_met: bool) -> bool:
    print(f"{name:<44}{figure}{'' if is_met else '   MISSED'}", flush=True)
    return is_met


def search_speed(cluster: Cluster, scale: float) -> list[bool]:
    writer, prebuilt = Writer(cluster, "searched", SEARCHED_PARTITIONS), batch(map(order, range(1000)))
    count = int(scale * SEARCHED_BYTES / len(prebuilt))
    for number in range(count):
        writer.write(number % SEARCHED_PARTITIONS, prebuilt)
    met = []
    for scope, text in SEARCHES:
        seconds = statistics.median(timed(lambda s=scope, t=text: search(cluster, s, t)) for _ in range(3))
        speed = count * len(prebuilt) / seconds / 1e6
        met.append(report(f"search by {scope}", f"{speed:.0f} MB/s", speed >= LEAST_MB_PER_S))
    return met


def producer_latency(cluster: Cluster) -> bool:
    """Rounds with and without a search take turns, so that both meet the same machine."""
    writer, record = Writer(cluster, "produced", 3), batch([order(0)])
    quiet: list[float] = []
    searching: list[float] = []

    def produce(times: list[float]) -> None:
        until = time.monotonic() + ROUND_S
        while time.monotonic() < until:
            times.append(timed(lambda: writer.write(len(times) % 3, record)))
            time.sleep(0.002)  # the pace of the producer

    produce([])
    for _ in range(ROUNDS):
        produce(quiet)
        with repeating(0, lambda: search(cluster, *SEARCHES[0])):
            produce(searching)
    before, during = (1000 * statistics.quantiles(times, n=100)[-1] for times in (quiet, searching))
    figure = f"{before:.2f} ms alone, {during:.2f} ms during a search: {during / before:.2f} times"
    return report("producer's p99", figure, during <= MOST_P99_RATIO * before)


def page_times(user: User, scale: float) -> list[bool]:
    cluster, topics, groups = user.cluster, max(int(scale * TOPICS), 1), int(scale * GROUPS)
    writers = [Writer(cluster, f"topic-{number}", PARTITIONS) for number in range(topics)]
    records = batch(map(order, range(20)))
    for partition in range(PARTITIONS):
        writers[0].write(partition, records)
    resets = [
        {"group": f"group-{at}", "topic": f"topic-{at % topics}", "to": "oldest"} for at in range(groups)
    ]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda reset: cluster.ask("reset-offsets", reset), resets))
    print(f"with {topics * PARTITIONS} partitions of three replicas, and {groups} groups:")

    def load(place: str) -> float:
        user.page.goto("about:blank")
        user.page.goto(f"{cluster.url(1)}/{place}", wait_until="commit")
        return (
            float(user.page.wait_for_function(f"() => {IS_USABLE} && performance.now()").json_value()) / 1000
        )

    times = {place: statistics.median(load(place) for _ in range(3)) for place in PAGES}
    return [report(f"  /{place}", f"{s:.2f} s", s <= MOST_PAGE_S) for place, s in times.items()]


def measure(user: User, scale: float) -> bool:
    """Prints the figures, and returns whether all meet their targets."""
    return all([*search_speed(user.cluster, scale), producer_latency(user.cluster), *page_times(user, scale)])
