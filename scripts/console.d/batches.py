"""Builds record batches once and writes them again and again, so that a million records cost little."""

import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from cluster import DEADLINE_S, SCHEMA_ID, Cluster

Record = tuple[bytes, bytes]
PRODUCE, PRODUCE_VERSION = 0, 3


def crc_step(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_step(byte) for byte in range(256)]


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    """A number that is not negative, as Kafka and Avro write it."""
    rest, out = 2 * number, bytearray()
    while rest >= 0x80:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*out, rest])


def sized(data: bytes) -> bytes:
    return varint(len(data)) + data


def avro(number: int, item: str, schema_id: int = SCHEMA_ID) -> bytes:
    """A value with the registry's schema."""
    return struct.pack(">bi", 0, schema_id) + varint(number) + sized(item.encode())


def batch(records: Iterable[Record]) -> bytes:
    """An uncompressed batch with the current time."""
    encoded = [
        sized(b"\0\0" + varint(at) + sized(key) + sized(value) + b"\0")
        for at, (key, value) in enumerate(records)
    ]
    now_ms, count = time.time_ns() // 10**6, len(encoded)
    body = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, -1, -1, -1, count) + b"".join(encoded)
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


class Writer:
    """Writes to one topic with acks=all. It tries the nodes in turn to find each leader."""

    def __init__(self, cluster: Cluster, topic: str, partitions: int | None = None) -> None:
        """With `partitions`, it creates the topic."""
        if partitions:
            cluster.ask("create-topic", {"topic": topic, "partitions": partitions})
        self.topic = topic.encode()
        self.ports = cluster.kafka
        self.links: dict[int, socket.socket] = {}
        self.leaders: dict[int, int] = {}

    def write(self, partition: int, data: bytes) -> None:
        until = time.monotonic() + DEADLINE_S
        while True:
            leader = self.leaders.setdefault(partition, 0)
            try:
                if self.send(self.ports[leader], partition, data) == 0:
                    return
            except (OSError, struct.error):
                self.links.pop(self.ports[leader], None)
            if time.monotonic() > until:
                sys.exit(f"no node takes records for partition {partition} of {self.topic!r}")
            self.leaders[partition] = (leader + 1) % len(self.ports)
            if self.leaders[partition] == 0:
                time.sleep(0.05)  # an election takes a moment

    def send(self, port: int, partition: int, data: bytes) -> int:
        """Returns the error code."""
        if port not in self.links:
            self.links[port] = socket.create_connection(("127.0.0.1", port))
            self.links[port].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link = self.links[port]
        head = struct.pack(">hhihhhiih", PRODUCE, PRODUCE_VERSION, 0, 0, -1, -1, 30_000, 1, len(self.topic))
        request = head + self.topic + struct.pack(">iii", 1, partition, len(data)) + data
        link.sendall(struct.pack(">i", len(request)) + request)
        (length,) = struct.unpack(">i", link.recv(4, socket.MSG_WAITALL))
        (code,) = struct.unpack_from(">h", link.recv(length, socket.MSG_WAITALL), 18 + len(self.topic))
        return int(code)


@contextmanager
def repeating(pause_s: float, work: Callable[[], object]) -> Iterator[None]:
    """Does the work again and again in the background."""
    done = threading.Event()

    def run() -> None:
        while not done.wait(pause_s):
            work()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
