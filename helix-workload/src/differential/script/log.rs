//! ListOffsets, OffsetForLeaderEpoch, Fetch.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use uuid::Uuid;

use super::super::case::{Case, call, call_with};
use super::common::{Timestamps, text, topic, unknown_id};

/// An epoch that no leader reaches during the script.
const FAR_EPOCH: i32 = 1_000_000;

/// The first version of ListOffsets with an isolation level.
pub(super) const LIST_ISOLATION_FROM: i16 = 2;
/// The first version of ListOffsets with the leader's epoch.
const LIST_EPOCH_FROM: i16 = 4;

#[allow(clippy::too_many_lines)] // A plain list of cases.
pub(super) fn list_offsets(version: i16, times: &Timestamps) -> Vec<Case> {
    let partition = |number: i32, timestamp: i64| {
        ListOffsetsPartition::default().with_partition_index(number).with_timestamp(timestamp)
    };
    let of = |name: &str, partitions: Vec<ListOffsetsPartition>| {
        ListOffsetsTopic::default().with_name(topic(name)).with_partitions(partitions)
    };
    let request = |topics: Vec<ListOffsetsTopic>| {
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics)
    };
    let one = |what: &str, timestamp: i64| {
        call(what, version, request(vec![of("orders", vec![partition(0, timestamp)])]))
    };
    let mut cases = vec![
        one("latest", -1),
        one("earliest", -2),
        one("largest timestamp", -3),
        one("earliest local", -4),
        one("latest tiered", -5),
        one("earliest pending upload", -6),
        one("unknown special timestamp", -7),
        one("smallest timestamp", i64::MIN),
        one("time zero", 0),
        one("time of the first record", times.at(0)),
        one("time of a record inside a batch", times.at(1)),
        one("time between two batches", times.at(500)),
        one("time of the second batch", times.at(1_000)),
        one("time after all records", times.at(1_000_000)),
        call(
            "special timestamps in an empty partition",
            version,
            request(vec![
                of("empty", vec![partition(0, -1)]),
                of("orders", vec![partition(1, -2), partition(2, 0)]),
            ]),
        ),
        call("unknown topic", version, request(vec![of("nowhere", vec![partition(0, -1)])])),
        call(
            "unknown partition",
            version,
            request(vec![of("orders", vec![partition(99, -1), partition(0, -1)])]),
        ),
        call("negative partition", version, request(vec![of("orders", vec![partition(-1, -1)])])),
        call("empty name", version, request(vec![of("", vec![partition(0, -1)])])),
        call(
            "the same partition twice",
            version,
            request(vec![of("orders", vec![partition(0, -1), partition(0, -2)])]),
        ),
        call("no topics", version, request(Vec::new())),
        call("no partitions", version, request(vec![of("orders", Vec::new())])),
        call(
            "as a debugger",
            version,
            request(vec![of("orders", vec![partition(0, -1)])]).with_replica_id(BrokerId(-2)),
        ),
        call(
            "as an unknown replica",
            version,
            request(vec![of("orders", vec![partition(0, -1)])]).with_replica_id(BrokerId(99)),
        ),
    ];
    if version >= LIST_ISOLATION_FROM {
        for (what, level) in [("read committed", 1), ("unknown isolation", 9), ("negative isolation", -1)] {
            let request = request(vec![of("orders", vec![partition(0, -1)])]);
            cases.push(call(what, version, request.with_isolation_level(level)));
        }
    }
    if version >= LIST_EPOCH_FROM {
        cases.extend(list_at_epochs(version));
    }
    cases
}

fn list_at_epochs(version: i16) -> Vec<Case> {
    let at_epoch = |epoch: i32| {
        let partition = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(epoch);
        let of = ListOffsetsTopic::default().with_name(topic("orders")).with_partitions(vec![partition]);
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![of])
    };
    vec![
        call("future epoch", version, at_epoch(FAR_EPOCH)),
        call("very negative epoch", version, at_epoch(-5)),
        call_with("current epoch", version, move |vars| Ok(at_epoch(vars.number("epoch of orders")?))),
    ]
}

/// The first version of OffsetForLeaderEpoch with a replica id.
const ASKER_FROM: i16 = 3;

pub(super) fn offset_for_leader_epoch(version: i16, _: &Timestamps) -> Vec<Case> {
    let partition = |number: i32, current: i32, epoch: i32| {
        OffsetForLeaderPartition::default()
            .with_partition(number)
            .with_current_leader_epoch(current)
            .with_leader_epoch(epoch)
    };
    let request = move |name: &str, partitions: Vec<OffsetForLeaderPartition>| {
        let topic = OffsetForLeaderTopic::default().with_topic(topic(name)).with_partitions(partitions);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        if version >= ASKER_FROM { request.with_replica_id(BrokerId(-1)) } else { request }
    };
    let mut cases = vec![
        call("future epoch", version, request("orders", vec![partition(0, -1, FAR_EPOCH)])),
        call("no epoch", version, request("orders", vec![partition(0, -1, -1)])),
        call("very negative epoch", version, request("orders", vec![partition(0, -1, -5)])),
        call("future leader epoch", version, request("orders", vec![partition(0, FAR_EPOCH, 0)])),
        call("unknown topic", version, request("nowhere", vec![partition(0, -1, 0)])),
        call("unknown partition", version, request("orders", vec![partition(99, -1, 0)])),
        call("negative partition", version, request("orders", vec![partition(-1, -1, 0)])),
        call("no partitions", version, request("orders", Vec::new())),
        call_with("current epoch", version, move |vars| {
            let epoch = vars.number("epoch of orders")?;
            Ok(request("orders", vec![partition(0, epoch, epoch)]))
        }),
        call_with("current epoch of an empty partition", version, move |vars| {
            Ok(request("empty", vec![partition(0, -1, vars.number("epoch of empty")?)]))
        }),
        call_with("the same partition twice", version, move |vars| {
            let epoch = vars.number("epoch of orders")?;
            Ok(request("orders", vec![partition(0, epoch, epoch), partition(0, -1, epoch)]))
        }),
    ];
    if version >= ASKER_FROM {
        let debugging = request("orders", vec![partition(0, -1, FAR_EPOCH)]).with_replica_id(BrokerId(-2));
        cases.push(call("as a debugger", version, debugging));
    }
    cases
}

/// The first version of Fetch that identifies topics by id.
const FETCH_IDS_FROM: i16 = 13;
/// The first version with sessions.
const SESSIONS_FROM: i16 = 7;
/// The first version with the leader's epoch.
const FETCH_EPOCH_FROM: i16 = 9;
/// The first version with the epoch of the last fetched record.
const LAST_EPOCH_FROM: i16 = 12;
/// The first version with a replica state.
const REPLICA_STATE_FROM: i16 = 15;
/// More than everything that is stored.
const PLENTY: i32 = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct FetchCases {
    pub(super) version: i16,
}

impl FetchCases {
    pub(super) fn partition(number: i32, offset: i64) -> FetchPartition {
        FetchPartition::default()
            .with_partition(number)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(PLENTY)
    }

    fn of(self, name: &str, id: Uuid, partitions: Vec<FetchPartition>) -> FetchTopic {
        let out = FetchTopic::default().with_partitions(partitions);
        if self.version >= FETCH_IDS_FROM { out.with_topic_id(id) } else { out.with_topic(topic(name)) }
    }

    fn request(self, topics: Vec<FetchTopic>) -> FetchRequest {
        let out = FetchRequest::default().with_max_bytes(PLENTY).with_topics(topics);
        let out = if self.version >= SESSIONS_FROM { out.with_session_epoch(-1) } else { out };
        if self.version >= REPLICA_STATE_FROM { out } else { out.with_replica_id(BrokerId(-1)) }
    }

    /// A case that fetches partitions of an existing topic.
    fn call(self, what: &str, name: &'static str, partitions: Vec<FetchPartition>) -> Case {
        self.call_modified(what, name, partitions, |request| request)
    }

    pub(super) fn call_modified(
        self,
        what: &str,
        name: &str,
        partitions: Vec<FetchPartition>,
        change: impl Fn(FetchRequest) -> FetchRequest + 'static,
    ) -> Case {
        let name = name.to_owned();
        call_with(what, self.version, move |vars| {
            let topic = self.of(&name, vars.id(&format!("id of {name}"))?, partitions.clone());
            Ok(change(self.request(vec![topic])))
        })
    }
}

pub(super) fn fetch(version: i16, _: &Timestamps) -> Vec<Case> {
    let fetches = FetchCases { version };
    let partition = FetchCases::partition;
    let all = || vec![partition(0, 0)];
    let nowhere = fetches.of("nowhere", unknown_id(), all());
    let mut cases = vec![
        fetches.call("all", "orders", all()),
        fetches.call("from inside a batch", "orders", vec![partition(0, 1)]),
        fetches.call("from the second batch", "orders", vec![partition(0, 3)]),
        fetches.call("at the end", "orders", vec![partition(0, 5)]),
        fetches.call("beyond the end", "orders", vec![partition(0, 6)]),
        fetches.call("negative offset", "orders", vec![partition(0, -1)]),
        fetches.call("an empty partition", "empty", all()),
        fetches.call("several partitions", "orders", vec![partition(0, 0), partition(1, 0), partition(2, 0)]),
        fetches.call("known and unknown partition", "orders", vec![partition(0, 0), partition(99, 0)]),
        fetches.call("negative partition", "orders", vec![partition(-1, 0)]),
        fetches.call("the same partition twice", "orders", vec![partition(0, 0), partition(0, 3)]),
        fetches.call("no partitions", "orders", Vec::new()),
        fetches.call("append timestamps", "log-append", all()),
        call("unknown topic", version, fetches.request(vec![nowhere])),
        call("no topics", version, fetches.request(Vec::new())),
        fetches.call(
            "one byte of the partition",
            "orders",
            vec![partition(0, 0).with_partition_max_bytes(1)],
        ),
        fetches.call(
            "no bytes of the partition",
            "orders",
            vec![partition(0, 0).with_partition_max_bytes(0)],
        ),
        fetches.call(
            "negative bytes of the partition",
            "orders",
            vec![partition(0, 0).with_partition_max_bytes(-1)],
        ),
        fetches.call_modified("one byte", "orders", all(), |request| request.with_max_bytes(1)),
        fetches.call_modified("no bytes", "orders", all(), |request| request.with_max_bytes(0)),
        fetches.call_modified("negative bytes", "orders", all(), |request| request.with_max_bytes(-1)),
        fetches.call_modified("wait without new records", "orders", vec![partition(0, 5)], |request| {
            request.with_max_wait_ms(50).with_min_bytes(1)
        }),
        fetches.call_modified("negative wait", "orders", vec![partition(0, 5)], |request| {
            request.with_max_wait_ms(-1).with_min_bytes(1)
        }),
        fetches.call_modified("read committed", "orders", all(), |request| request.with_isolation_level(1)),
        fetches
            .call_modified("unknown isolation", "orders", all(), |request| request.with_isolation_level(9)),
        fetches.call_modified("as an unknown replica", "orders", all(), move |request| {
            if version >= REPLICA_STATE_FROM {
                request.with_replica_state(ReplicaState::default().with_replica_id(BrokerId(99)))
            } else {
                request.with_replica_id(BrokerId(99))
            }
        }),
        fetches.call_modified("as a debugger", "orders", all(), move |request| {
            if version >= REPLICA_STATE_FROM {
                request.with_replica_state(ReplicaState::default().with_replica_id(BrokerId(-2)))
            } else {
                request.with_replica_id(BrokerId(-2))
            }
        }),
    ];
    if version >= SESSIONS_FROM {
        cases.extend(sessions(fetches));
    }
    if version >= FETCH_EPOCH_FROM {
        cases.extend(epochs(fetches));
    }
    if version >= LAST_EPOCH_FROM {
        cases.push(fetches.call_modified("another cluster's id", "orders", all(), |request| {
            request.with_cluster_id(Some(text("another")))
        }));
    }
    if version >= FETCH_IDS_FROM {
        let no_topic = fetches.of("", Uuid::nil(), all());
        cases.push(call("no id", version, fetches.request(vec![no_topic])));
    }
    cases
}

fn sessions(fetches: FetchCases) -> Vec<Case> {
    let all = || vec![FetchCases::partition(0, 0)];
    let session = |what: &str, id: i32, epoch: i32| {
        fetches.call_modified(what, "orders", all(), move |request| {
            request.with_session_id(id).with_session_epoch(epoch)
        })
    };
    vec![
        session("unknown session", 12_345, 5),
        session("unknown session to be closed", 12_345, -1),
        session("unknown session to be restarted", 12_345, 0),
        session("no session with an epoch", 0, 5),
        session("new session", 0, 0).save("session", "session_id"),
        call_with("nothing new in the session", fetches.version, move |vars| {
            let request = fetches.request(Vec::new());
            Ok(request.with_session_id(vars.number("session")?).with_session_epoch(1))
        }),
        call_with("wrong epoch of the session", fetches.version, move |vars| {
            let request = fetches.request(Vec::new());
            Ok(request.with_session_id(vars.number("session")?).with_session_epoch(9))
        }),
        call_with("end of the session", fetches.version, move |vars| {
            let request = fetches.request(Vec::new());
            Ok(request.with_session_id(vars.number("session")?).with_session_epoch(-1))
        }),
    ]
}

fn epochs(fetches: FetchCases) -> Vec<Case> {
    let at = |current: i32| FetchCases::partition(0, 0).with_current_leader_epoch(current);
    let current = move |what: &str, partition: FetchPartition| {
        call_with(what, fetches.version, move |vars| {
            let partition = partition.clone().with_current_leader_epoch(vars.number("epoch of orders")?);
            let topic = fetches.of("orders", vars.id("id of orders")?, vec![partition]);
            Ok(fetches.request(vec![topic]))
        })
    };
    let mut cases = vec![
        fetches.call("future leader epoch", "orders", vec![at(FAR_EPOCH)]),
        fetches.call("very negative epoch", "orders", vec![at(-5)]),
        current("current epoch", FetchCases::partition(0, 0)),
    ];
    if fetches.version >= LAST_EPOCH_FROM {
        let last = |offset: i64, epoch: i32| FetchCases::partition(0, offset).with_last_fetched_epoch(epoch);
        cases.push(fetches.call("future last epoch", "orders", vec![last(0, FAR_EPOCH)]));
        cases.push(fetches.call("very negative last epoch", "orders", vec![last(0, -5)]));
        cases.push(call_with("last epoch is the current one", fetches.version, move |vars| {
            let partition = last(3, vars.number("epoch of orders")?);
            let topic = fetches.of("orders", vars.id("id of orders")?, vec![partition]);
            Ok(fetches.request(vec![topic]))
        }));
        cases.push(call_with("beyond the end of the last epoch", fetches.version, move |vars| {
            let partition = last(50, vars.number("epoch of orders")?);
            let topic = fetches.of("orders", vars.id("id of orders")?, vec![partition]);
            Ok(fetches.request(vec![topic]))
        }));
    }
    cases
}
