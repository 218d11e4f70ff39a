"""kafka-python: pure Python."""

import sys
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent / "common"))
import kafka
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewTopic
from kafka.net.sasl.oauth import AbstractTokenProvider

import harness
from harness import DEADLINE_S, WINDOW, Record, wait_until

POLL_MS = 200
# A poll that ends between the two steps of joining a group leaves this client waiting for ever: it gets time enough.
GROUP_POLL_MS = 3000
# A member that leaves while its coordinator moves stays in the group until its session ends.
AFTER_A_MOVE = ("NotCoordinatorError", "CoordinatorLoadInProgressError", "NonEmptyGroupError")


class Tokens(AbstractTokenProvider):
    def token(self) -> str:
        return harness.token()


TOKENS = Tokens()


def records_of(polled):
    return [Record(one.partition, one.key, one.value, one.headers, one.timestamp, one.offset)
            for messages in polled.values() for one in messages]


def send(producer: KafkaProducer, topic: str, records: list[Record]) -> None:
    sent = [producer.send(topic, one.value, one.key, one.headers, one.partition, one.timestamp) for one in records]
    for future in sent:
        future.get(timeout=DEADLINE_S)


def poll_until(consumer: KafkaConsumer, count: int) -> list[Record]:
    records: list[Record] = []

    def enough() -> bool:
        records.extend(records_of(consumer.poll(timeout_ms=GROUP_POLL_MS)))
        return len(records) >= count

    wait_until(f"{count} records of {consumer.subscription()}", enough)
    return records


def keep_unsent_requests(producer: KafkaProducer) -> None:
    """Its sender drops a request if connecting to the coordinator raises an error, but keeps it if that times out."""
    network = producer._sender._client
    await_ready = network.await_ready

    def is_ready(node: object, timeout_ms: int) -> bool:
        try:
            return await_ready(node, timeout_ms=timeout_ms)
        except kafka.errors.KafkaConnectionError:
            return False

    network.await_ready = is_ready


class Transactional:
    def __init__(self, client: "KafkaPython", transactional_id: str, timeout_ms: int) -> None:
        self.client, self.consumer = client, None
        self.producer = KafkaProducer(bootstrap_servers=client.bootstrap, **harness.login(TOKENS),
                                      transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
        keep_unsent_requests(self.producer)
        self.producer.init_transactions()

    def begin(self) -> None:
        self.producer.begin_transaction()

    def send(self, topic: str, records: list[Record]) -> None:
        send(self.producer, topic, records)

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def take(self, topic: str, group: str, count: int) -> list[Record]:
        self.consumer = self.client.consumer(group_id=group, enable_auto_commit=False, isolation_level="read_committed")
        self.consumer.subscribe([topic])
        records = poll_until(self.consumer, count)
        self.offsets = {TopicPartition(topic, one.partition): OffsetAndMetadata(one.offset + 1, "", -1) for one in records}
        self.membership = self.consumer.group_metadata()
        return records

    def send_offsets(self) -> None:
        self.producer.send_offsets_to_transaction(self.offsets, self.membership)

    def stall(self) -> None:
        if self.consumer:
            self.consumer.close()
            self.consumer = None

    def close(self) -> None:
        self.stall()
        self.producer.close(DEADLINE_S)


class KafkaPython(harness.Client):
    fenced_error = timeout_error = "ProducerFencedError"
    stale_member_error = "CommitFailedError"

    def __init__(self, bootstrap):
        super().__init__(bootstrap)
        self.admin = KafkaAdminClient(bootstrap_servers=bootstrap, **harness.login(TOKENS))

    def create_topic(self, topic, partitions):
        self.admin.create_topics([NewTopic(topic, partitions, -1)])

    def describe(self, topic):
        found = self.admin.describe_topics([topic])[0]
        return found["partitions"] if found["error_code"] == 0 else None

    def partition_count(self, topic):
        partitions = self.describe(topic)
        return partitions and len(partitions)

    def leader(self, topic, partition):
        return next(one["leader_id"] for one in self.describe(topic) if one["partition_index"] == partition)

    def add_partitions(self, topic, total):
        self.admin.create_partitions({topic: total})

    def delete_topic(self, topic):
        self.admin.delete_topics([topic])

    def delete_records(self, topic, partition, before):
        self.admin.delete_records({TopicPartition(topic, partition): before})

    def topic_config(self, topic, name):
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, [name])
        return self.admin.describe_configs([resource], config_filter="all")["topic"][topic][name]["value"]

    def set_topic_config(self, topic, name, value):
        self.admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {name: value})])

    def groups(self):
        return [group["group_id"] for group in self.admin.list_groups()]

    def describe_group(self, group):
        found = self.admin.describe_groups([group])[group]
        return found["group_state"], len(found["members"])

    def delete_group(self, group):
        def is_deleted() -> bool:
            # It returns errors, repeats nothing, and never forgets a coordinator that has moved.
            with closing(KafkaAdminClient(bootstrap_servers=self.bootstrap, **harness.login(TOKENS))) as admin:
                outcome = admin.delete_groups([group])[group]
            print(f"deleting {group}: {outcome}", file=sys.stderr)
            harness.expect(outcome in ("OK", *AFTER_A_MOVE), f"the deletion fails with {outcome}")
            return outcome == "OK"

        wait_until(f"the deletion of {group}", is_deleted)

    def produce(self, topic, records, codec, **settings):
        compression = None if codec == "none" else codec
        producer = KafkaProducer(bootstrap_servers=self.bootstrap, **harness.login(TOKENS), compression_type=compression, acks="all", **settings)
        send(producer, topic, records)
        producer.close()

    def produce_idempotent(self, topic, records):
        self.produce(topic, records, "none", enable_idempotence=True)

    def produce_while(self, topic, going, acknowledged):
        producer = KafkaProducer(bootstrap_servers=self.bootstrap, **harness.login(TOKENS), acks="all", enable_idempotence=True,
                                 **harness.metadata_age())
        sent = []
        while going() or sent:
            while going() and len(sent) < WINDOW:
                number = len(acknowledged) + len(sent)
                sent.append((number, producer.send(topic, b"%d" % number, partition=0)))
            number, future = sent.pop(0)
            future.get(timeout=2 * DEADLINE_S)
            acknowledged.append(number)
        producer.close()

    def consumer(self, **settings):
        return KafkaConsumer(bootstrap_servers=self.bootstrap, **harness.login(TOKENS), auto_offset_reset="earliest",
                         metadata_max_age_ms=2000, **settings)

    def read(self, topic):
        consumer, records = self.consumer(enable_auto_commit=False), []
        partitions = [TopicPartition(topic, number) for number in range(self.partition_count(topic))]
        consumer.assign(partitions)
        consumer.seek_to_beginning(*partitions)
        ends = consumer.end_offsets(partitions)

        def at_end():
            records.extend(records_of(consumer.poll(timeout_ms=POLL_MS)))
            return all(consumer.position(one) >= ends[one] for one in partitions)

        wait_until(f"the end of {topic}", at_end)
        consumer.close()
        return records

    def read_from_time(self, topic, timestamp):
        consumer, partition = self.consumer(enable_auto_commit=False), TopicPartition(topic, 0)
        consumer.assign([partition])
        consumer.seek(partition, consumer.offsets_for_times({partition: timestamp})[partition].offset)
        first = wait_until("a record", lambda: records_of(consumer.poll(timeout_ms=POLL_MS)))[0]
        consumer.close()
        return first

    def member(self, topic, group, **settings):
        consumer = self.consumer(group_id=group, **settings)
        consumer.subscribe([topic])
        return harness.Member(lambda: records_of(consumer.poll(timeout_ms=GROUP_POLL_MS)), consumer.assignment, consumer.close)

    def take(self, topic, group, count):
        consumer = self.consumer(group_id=group, enable_auto_commit=False, max_poll_records=20)
        consumer.subscribe([topic])
        records = poll_until(consumer, count)
        consumer.commit()
        consumer.close()
        return records

    def transactional(self, transactional_id: str, timeout_ms: int) -> Transactional:
        return Transactional(self, transactional_id, timeout_ms)

    def stable_offsets(self, topic: str) -> list[int]:
        consumer = self.consumer(isolation_level="read_committed")
        ends = consumer.end_offsets([TopicPartition(topic, number) for number in range(self.partition_count(topic))])
        consumer.close()
        return [ends[partition] for partition in sorted(ends)]


harness.run("kafka-python", kafka.__version__, KafkaPython)
