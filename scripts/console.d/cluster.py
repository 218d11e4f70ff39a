"""A cluster on loopback, and a schema registry for it."""

import json
import random
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

DEADLINE_S = 60
NODES = (1, 2, 3)
SCHEMA_ID = 7
SCHEMA = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}],
}
# The registry answers for this id only once the test lets it.
SLOW_SCHEMA_ID = 8


def free_ports(count: int, first: int) -> list[int]:
    """Ports that nobody uses, among the thousand from `first` on."""
    ports: list[int] = []
    while len(ports) < count:
        port = random.randrange(first, first + 1000)
        with socket.socket() as probe:
            if port not in ports and probe.connect_ex(("127.0.0.1", port)) != 0:
                ports.append(port)
    return ports


class Registry(ThreadingHTTPServer):
    """Serves one Avro schema, as a Confluent-compatible registry does."""

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), RegistryRequest)
        self.is_quick = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class RegistryRequest(BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        if self.path == f"/schemas/ids/{SLOW_SCHEMA_ID}":
            self.server.is_quick.wait()
        elif self.path not in (f"/schemas/ids/{SCHEMA_ID}", "/subjects/order/versions/latest"):
            self.send_error(404)
            return
        body = json.dumps({"id": SCHEMA_ID, "schema": json.dumps(SCHEMA)}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Cluster:
    """Three nodes on loopback."""

    def __init__(self, server: str, directory: Path, first_port: int) -> None:
        self.server = server
        self.directory = directory
        registry, *ports = free_ports(1 + 3 * len(NODES), first_port)
        self.kafka, self.peers, self.http = (ports[at::3] for at in range(3))
        self.registry = Registry(registry)
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        self.more_settings: list[str] = []
        (directory / "store").mkdir()

    def url(self, node: int) -> str:
        return f"http://127.0.0.1:{self.http[node - 1]}"

    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.kafka[0]}"

    def log(self, node: int) -> str:
        return (self.directory / f"{node}.log").read_text()

    def start(self, *nodes: int) -> None:
        """Starts nodes, and waits until they are ready."""
        peers = ",".join(f"{other}@127.0.0.1:{port}" for other, port in enumerate(self.peers, 1))
        settings = [
            "helix.console.changes=true",
            f"helix.console.schema.registry.url=http://127.0.0.1:{self.registry.server_port}",
            "default.replication.factor=3",
            "num.partitions=3",
            "group.initial.rebalance.delay.ms=0",
            "log.retention.check.interval.ms=1s",
            *self.more_settings,
        ]
        for node in nodes:
            data = self.directory / str(node)
            data.mkdir(exist_ok=True)
            dirs = f"log.dirs={data},{data}-b" if node == 3 else f"log.dirs={data}"
            with open(self.directory / f"{node}.log", "ab") as log:
                self.nodes[node] = subprocess.Popen(
                    [self.server, "--node-id", str(node), "--set", dirs, "--peers", peers]
                    + ["--listen", f"127.0.0.1:{self.kafka[node - 1]}"]
                    + ["--http-listen", f"127.0.0.1:{self.http[node - 1]}", "--rack", "abc"[node - 1]]
                    + ["--remote-store", f"file://{self.directory}/store"]
                    + [word for setting in settings for word in ("--set", setting)],
                    stdout=log,
                    stderr=log,
                )
        for node in nodes:
            self.await_ready(node)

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
        sys.exit(f"node {node} is not ready:\n{self.log(node)[-3000:]}")

    def command(self, *words: str) -> str:
        run = [self.server, *words, "--bootstrap", self.bootstrap()]
        return subprocess.check_output(run, stdin=subprocess.DEVNULL, text=True)

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.nodes[node].kill()
        for node in nodes:
            self.nodes[node].wait()

    def end(self) -> None:
        self.kill(*self.nodes)
        self.registry.is_quick.set()
        self.registry.shutdown()
        self.registry.server_close()

    def ask(self, call: str, question: Mapping[str, object]) -> Any:
        """Asks the console of the first node. Waits until the cluster can answer."""
        body = json.dumps(question).encode()
        headers = {"Content-Type": "application/json"}
        until = time.monotonic() + DEADLINE_S
        while True:
            request = urllib.request.Request(f"{self.url(1)}/console/api/{call}", body, headers)
            try:
                with urllib.request.urlopen(request) as response:
                    return json.load(response)
            except urllib.error.HTTPError as error:
                if time.monotonic() > until:
                    sys.exit(f"{call}: {error.read().decode()}")
                time.sleep(0.1)  # partitions have no leader for a moment
