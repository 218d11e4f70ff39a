"""Uses the console like a person, in a real browser and on a cluster of three nodes."""

import argparse
import json
import random
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path

from confluent_kafka import Producer
from PIL import Image
from playwright.sync_api import Browser, Locator, Page, Playwright, expect, sync_playwright

DEADLINE_S = 60
COLOURS = 48
NODES = 3
GRAPHS_S = 90
TRANSACTIONAL_ID = "till <b>7; exit 1"


class Cluster:
    """Three nodes on loopback."""

    def __init__(self, server: str, directory: Path) -> None:
        self.server = server
        self.directory = directory
        ports = free_ports(3 * NODES)
        self.kafka, self.peers, self.http = (ports[at::3] for at in range(3))
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}

    def url(self, node: int) -> str:
        return f"http://127.0.0.1:{self.http[node - 1]}"

    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.kafka[0]}"

    def start(self, node: int) -> None:
        peers = ",".join(f"{other}@127.0.0.1:{port}" for other, port in enumerate(self.peers, 1))
        data = self.directory / str(node)
        data.mkdir(exist_ok=True)
        settings = ["helix.console.changes=true", "default.replication.factor=3", "num.partitions=3"]
        with open(self.directory / f"{node}.log", "ab") as log:
            self.nodes[node] = subprocess.Popen(
                [self.server, "--node-id", str(node), "--data-dir", str(data), "--peers", peers]
                + ["--listen", f"127.0.0.1:{self.kafka[node - 1]}"]
                + ["--http-listen", f"127.0.0.1:{self.http[node - 1]}"]
                + [word for setting in settings for word in ("--set", setting)],
                stdout=log,
                stderr=log,
            )

    def await_ready(self, node: int) -> None:
        until = time.monotonic() + DEADLINE_S
        while time.monotonic() < until:
            try:
                with urllib.request.urlopen(f"{self.url(node)}/health/ready"):
                    return
            except (urllib.error.URLError, ConnectionError):
                if self.nodes[node].poll() is not None:
                    break
                time.sleep(0.1)  # a node can only be asked
        sys.exit(f"node {node} is not ready:\n{(self.directory / f'{node}.log').read_text()[-3000:]}")

    def kill(self, node: int) -> None:
        self.nodes[node].kill()
        self.nodes[node].wait()

    def end(self) -> None:
        for process in self.nodes.values():
            process.kill()
        for process in self.nodes.values():
            process.wait()

    def ask(self, node: int, call: str, question: Mapping[str, object]) -> dict[str, object]:
        """Prepares what the browser should find. Waits until the cluster can do it."""
        body = json.dumps(question).encode()
        headers = {"Content-Type": "application/json"}
        until = time.monotonic() + DEADLINE_S
        while True:
            request = urllib.request.Request(f"{self.url(node)}/console/api/{call}", body, headers)
            try:
                with urllib.request.urlopen(request) as response:
                    answer: dict[str, object] = json.load(response)
                    return answer
            except urllib.error.HTTPError as error:
                if time.monotonic() > until:
                    sys.exit(f"{call}: {error.read().decode()}")
                time.sleep(0.1)  # partitions have no leader for a moment


def free_ports(count: int) -> list[int]:
    """Ports that nobody uses, above those that the system uses for outgoing connections."""
    ports: list[int] = []
    while len(ports) < count:
        port = random.randrange(61_000, 65_535)
        with socket.socket() as probe:
            if port not in ports and probe.connect_ex(("127.0.0.1", port)) != 0:
                ports.append(port)
    return ports


class Tour:
    """The steps of a user, each with what they see."""

    def __init__(self, page: Page, cluster: Cluster, images: Path | None) -> None:
        self.page = page
        self.cluster = cluster
        self.images = images

    def go(self, place: str) -> None:
        self.page.goto(f"{self.cluster.url(1)}/{place}")

    def keep(self, name: str) -> None:
        """Takes a screenshot for the manual."""
        if self.images:
            taken = Image.open(BytesIO(self.page.screenshot()))
            # The page has few colours, so the file becomes much smaller.
            taken.convert("RGB").quantize(COLOURS).save(self.images / f"{name}.png", optimize=True)

    @contextmanager
    def graphs(self) -> Iterator[None]:
        """Gives the graphs of the screenshot something to show."""
        done = threading.Event()

        def write() -> None:
            while not done.wait(random.uniform(0, 0.02)):
                message = {"topic": "orders", "key": str(random.random())}
                self.cluster.ask(1, "produce", message | {"value": "tea" * random.randrange(200)})

        writer = threading.Thread(target=write)
        if self.images:
            writer.start()
            self.page.wait_for_timeout(GRAPHS_S * 1000)
        try:
            yield
        finally:
            done.set()
            if self.images:
                writer.join()

    def alarms(self) -> Locator:
        return self.page.get_by_role("region", name="Alarms")

    def see_no_trouble(self) -> None:
        """The disk of this machine may be nearly full, but no node or partition has an alarm."""
        expect(self.alarms()).not_to_be_empty()
        expect(self.alarms()).not_to_contain_text(re.compile("is down|partition"))

    def create_topic(self) -> None:
        self.go("")
        self.see_no_trouble()
        self.page.get_by_role("link", name="Topics").click()
        self.page.get_by_role("button", name="Create a topic").click()
        self.page.get_by_label("Name", exact=True).fill("orders")
        self.page.get_by_role("button", name="Create", exact=True).click()
        expect(self.page.get_by_role("link", name="orders", exact=True)).to_be_visible()
        expect(self.page.get_by_role("dialog")).to_have_count(0)

    def write(self) -> None:
        for number in range(40):
            value = json.dumps({"order": 1000 + number, "item": ["tea", "bread", "honey"][number % 3]})
            message = {"topic": "orders", "key": f"customer-{number % 7}", "value": value}
            self.cluster.ask(1, "produce", message | {"headers": {"trace": f"A-{number}"}})
        self.cluster.ask(1, "produce", {"topic": "orders", "key": "x", "value": "<b id=injected>bold</b>"})
        self.cluster.ask(1, "reset-offsets", {"group": "shop", "topic": "orders", "to": "oldest"})

    def find_message(self) -> None:
        self.page.get_by_role("link", name="orders", exact=True).click()
        self.page.get_by_role("link", name="Messages").click()
        rows = self.page.locator("#messages tr")
        expect(rows).to_have_count(41)
        expect(self.page.get_by_text("<b id=injected>bold</b>").first).to_be_visible()
        expect(self.page.locator("#injected")).to_have_count(0)
        self.page.get_by_label("Only with this text").fill("1017")
        self.page.get_by_role("button", name="Show", exact=True).click()
        expect(rows).to_have_count(1)
        rows.locator("summary").click()
        expect(rows.locator("dd")).to_have_text("A-17")
        self.keep("messages")

    def follow_messages(self) -> None:
        self.page.get_by_label("Only with this text").fill("")
        self.page.get_by_role("button", name="Show", exact=True).click()
        self.page.get_by_label("Follow new messages").check()
        self.page.get_by_role("button", name="Write a message").click()
        self.page.get_by_label("Value", exact=True).fill("just written")
        self.page.get_by_role("button", name="Write", exact=True).click()
        expect(self.page.get_by_text("just written").first).to_be_visible()

    def see_lag(self) -> None:
        self.page.get_by_role("link", name="Groups").click()
        row = self.page.get_by_role("row").filter(has=self.page.get_by_role("link", name="shop"))
        expect(row.get_by_role("cell").nth(2)).to_have_text("42")
        self.page.get_by_role("link", name="shop").click()
        expect(self.page.locator("#offsets tbody tr")).to_have_count(3)

    def begin_transactions(self) -> None:
        """Commits one, aborts one, and leaves one open. That needs time to raise an alarm."""
        self.cluster.ask(1, "create-topic", {"topic": "payments", "partitions": 1})
        settings = {"transactional.id": TRANSACTIONAL_ID, "transaction.timeout.ms": "600000"}
        producer = Producer(settings | {"bootstrap.servers": self.cluster.bootstrap(), "log_level": "0"})
        producer.init_transactions(DEADLINE_S)
        ends = {"paid": producer.commit_transaction, "cancelled": producer.abort_transaction, "pending": None}
        for value, end in ends.items():
            producer.begin_transaction()
            producer.produce("payments", value.encode())
            producer.flush(DEADLINE_S)
            if end:
                end(DEADLINE_S)
        self.cluster.ask(1, "reset-offsets", {"group": "bank", "topic": "payments", "to": {"offset": 1}})

    def see_uncommitted(self) -> None:
        self.go("#/topics/payments/messages")
        values = self.page.locator("#messages summary")
        expect(values).to_have_text(["paid"])
        expect(self.page.get_by_text("an open transaction holds back 1 more offset")).to_be_visible()
        self.page.get_by_label("Include aborted and open transactions").check()
        expect(values).to_have_text(["paid", "cancelled", "pending"])
        expect(self.page).to_have_url(re.compile(r"messages\?uncommitted=true$"))
        self.page.reload()
        expect(values).to_have_text(["paid", "cancelled", "pending"])

    def abort_transaction(self) -> None:
        """Each page names it, and its command works in a shell."""
        title = re.compile(f"Transaction '{TRANSACTIONAL_ID}' of producer \\d+ holds up consumers of payments-0")
        for place, heading in [("", "Cluster"), ("#/topics/payments", "payments"), ("#/groups/bank", "bank")]:
            self.go(place)
            expect(self.page.get_by_role("heading", name=heading, exact=True)).to_be_visible()
            expect(self.alarms()).to_contain_text(title)
        command = self.alarms().locator("pre").inner_text().removeprefix("helix-server")
        line = f"{shlex.quote(self.cluster.server)}{command} --bootstrap {self.cluster.bootstrap()}"
        subprocess.run(["bash", "-c", line], check=True, stdout=subprocess.DEVNULL)
        expect(self.alarms()).to_be_empty()
        # Only aborted records and markers follow the group's offset.
        expect(self.page.locator("#offsets tbody td")).to_have_text(["0", "1", "6", "0"])

    def lose_a_node(self) -> None:
        self.page.get_by_role("link", name="Cluster").click()
        self.see_no_trouble()
        with self.graphs():
            self.cluster.kill(3)
            expect(self.alarms()).to_contain_text("Node 3 is down")
            expect(self.alarms()).to_contain_text("too few replicas in sync")
            self.keep("cluster")
        self.cluster.start(3)
        self.see_no_trouble()

    def take(self) -> None:
        self.create_topic()
        self.begin_transactions()
        self.write()
        self.find_message()
        self.follow_messages()
        self.see_lag()
        self.see_uncommitted()
        self.abort_transaction()
        self.lose_a_node()


def fits_a_phone(browser: Browser, cluster: Cluster) -> None:
    """No page is wider than a narrow screen. Only tables scroll."""
    page = browser.new_page(viewport={"width": 360, "height": 700}, color_scheme="dark")
    for place in ["", "#/topics", "#/topics/orders", "#/topics/orders/messages", "#/groups/shop"]:
        page.goto(f"{cluster.url(1)}/{place}")
        expect(page.locator("main table").first).to_be_visible()
        width = page.evaluate("document.documentElement.scrollWidth")
        assert width <= 360, f"{place or 'the first page'} is {width} pixels wide"
    page.close()


def run(playwright: Playwright, arguments: argparse.Namespace, directory: Path) -> None:
    cluster = Cluster(arguments.server, directory)
    try:
        for node in range(1, NODES + 1):
            cluster.start(node)
        for node in range(1, NODES + 1):
            cluster.await_ready(node)
        browser = playwright.chromium.launch(executable_path=arguments.browser)
        expect.set_options(timeout=DEADLINE_S * 1000)
        page = browser.new_page(viewport={"width": 1000, "height": 840})
        troubles: list[str] = []
        page.on("pageerror", lambda error: troubles.append(str(error)))
        Tour(page, cluster, arguments.images).take()
        fits_a_phone(browser, cluster)
        assert not troubles, troubles
        browser.close()
    finally:
        cluster.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", required=True, help="the broker")
    parser.add_argument("--browser", required=True, help="Chromium")
    parser.add_argument("--images", type=Path, help="where screenshots go")
    with tempfile.TemporaryDirectory() as directory, sync_playwright() as playwright:
        run(playwright, parser.parse_args(), Path(directory))
    print("the console works in a browser")


if __name__ == "__main__":
    main()
