"""Measures registrations, reads, the validation of ids, and a failover. Run by the script beside it."""

import json
import os
import random
import signal
import statistics
import subprocess
import sys
import time
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path

SERVER, COUNT = sys.argv[1], int(sys.argv[2])
BOOTSTRAP = "127.0.0.1:21001"
NODES = {node: HTTPConnection("127.0.0.1", 21400 + node) for node in (1, 2, 3)}
PIDS = {node: int(Path(f"helix/{node}/pid").read_text()) for node in NODES}


def call_ms(node: int, path: str, body: bytes | None = None) -> float:
    began = time.perf_counter()
    NODES[node].request("POST" if body else "GET", path, body)
    response = NODES[node].getresponse()
    text = response.read()
    if response.status != HTTPStatus.OK:
        sys.exit(f"{path}: {text!r}")
    return 1000 * (time.perf_counter() - began)


def register_ms(node: int, number: int) -> float:
    fields = [{"name": f"field_{at}", "type": ["null", "string"], "default": None} for at in range(20)]
    schema = json.dumps({"type": "record", "name": "R", "doc": str(number), "fields": fields})
    return call_ms(node, f"/subjects/t{number // 10}-value/versions", json.dumps({"schema": schema}).encode())


def show(what: str, times_ms: list[float]) -> None:
    cuts = statistics.quantiles(times_ms, n=100)
    print(f"{what}: p50 {cuts[49]:.2f} ms, p99 {cuts[98]:.2f} ms", flush=True)


def command(line: str) -> bytes:
    return subprocess.check_output([SERVER, *line.split(), "-b", BOOTSTRAP, "--json"])


def cpu_ticks() -> int:
    return sum(int(it) for pid in PIDS.values() for it in Path(f"/proc/{pid}/stat").read_text().split()[13:15])


def validation(record_bytes: int) -> None:
    Path("records").write_bytes((b"\0\0\0\0\1".ljust(record_bytes, b"x") + b"\n") * (100_000_000 // record_bytes))
    ticks = {"t0": 0, "plain": 0}
    for topic in ["t0", "plain", "plain", "t0"] * 3:
        before = cpu_ticks()
        subprocess.check_call(["kcat", "-P", "-b", BOOTSTRAP, "-t", topic, "-l", "records"])
        ticks[topic] += cpu_ticks() - before
    print(f"CPU with validation / without, records of {record_bytes} bytes: {ticks['t0'] / ticks['plain']:.3f}")


def main() -> None:
    for first in range(0, COUNT, COUNT // 5):
        show(f"register from {first}", [register_ms(1 + n % 3, n) for n in range(first, first + COUNT // 5)])
    show("read by id", [call_ms(1 + n % 3, f"/schemas/ids/{random.randint(1, COUNT)}") for n in range(10_000)])
    show("a constant response", [call_ms(1 + n % 3, "/schemas/types") for n in range(10_000)])
    for topic, validates in ("t0", "true"), ("plain", "false"):
        command(f"topics create {topic} -p 1 --config confluent.value.schema.validation={validates}")
    for record_bytes in 1000, 100:
        validation(record_bytes)
    leader = json.loads(command("topics describe _schemas"))[0]["partitions"][0]["leader"]
    os.kill(PIDS[leader], signal.SIGKILL)
    other = 1 + leader % 3
    print(f"the first read after the leader's death: {call_ms(other, '/schemas/ids/1'):.0f} ms")
    print(f"the first registration after that: {register_ms(other, COUNT):.0f} ms")


main()
