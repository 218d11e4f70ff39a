//! ShareFetch and ShareAcknowledge. Both carry acknowledgements, so they share most scenes.

use kafka_protocol::messages::ApiKey;

use super::super::super::case::Case;
use super::super::common::{Timestamps, then};
use super::steps::{ACCEPT, Batches, GAP, JOBS, MODES_FROM, REJECT, RELEASE, RENEW, Scene, play, scene};

const ACCEPT_FIVE: Batches = &[(0, 4, &[ACCEPT])];

/// What a member sends that holds the offsets 0 to 9. None of them accepts the last one.
const ACKNOWLEDGEMENTS: &[(&str, Batches)] = &[
    ("accepted batch", ACCEPT_FIVE),
    ("accepted middle", &[(3, 6, &[ACCEPT])]),
    ("type for each offset", &[(0, 3, &[ACCEPT, REJECT, GAP, ACCEPT])]),
    ("two ranges", &[(0, 1, &[REJECT]), (5, 6, &[ACCEPT])]),
    ("no ranges", &[]),
    ("reversed range", &[(4, 0, &[ACCEPT])]),
    ("overlapping ranges", &[(0, 4, &[ACCEPT]), (3, 6, &[ACCEPT])]),
    ("descending ranges", &[(5, 6, &[ACCEPT]), (0, 1, &[ACCEPT])]),
    ("no types", &[(0, 4, &[])]),
    ("too few types", &[(0, 4, &[ACCEPT, ACCEPT])]),
    ("unknown type", &[(0, 4, &[5])]),
    ("renewal without the flag", &[(0, 4, &[RENEW])]),
    ("range across the end", &[(5, 20, &[RELEASE])]),
    ("second range beyond the end", &[(0, 4, &[ACCEPT]), (20, 21, &[ACCEPT])]),
];

const SESSIONS: &[Scene] = &[
    ("session epochs", |me| {
        let epochs = [("skips an epoch", 2), ("goes on", 1), ("repeats an epoch", 1), ("sends epoch -2", -2)];
        let epochs = epochs.into_iter().chain([("closes", -1), ("closes", -1), ("has no session", 2)]);
        let cases = then(me.holding(), epochs.map(|(what, epoch)| me.send(what, epoch, &[])));
        then(cases, [me.send("accepts in epoch 0", 0, ACCEPT_FIVE)])
    }),
    ("repeated acceptance", |me| {
        let cases =
            then(me.holding(), [1, 2].map(|at| me.send("accepts the middle", at, &[(6, 7, &[ACCEPT])])));
        then(cases, [3, 4].map(|epoch| me.send("accepts the start", epoch, ACCEPT_FIVE)))
    }),
    ("records of another member", |me| {
        let other = me.named("second");
        then(
            me.holding(),
            [other.join(), other.fetch("opens", 0, &[]), other.send("accepts", 1, ACCEPT_FIVE)],
        )
    }),
    ("last request", |me| then(me.holding(), [me.send("accepts and closes", -1, ACCEPT_FIVE), me.reopen()])),
    ("after leaving", |me| then(me.holding(), [me.leave(), me.send("accepts", 1, ACCEPT_FIVE)])),
    ("unknown names", |me| {
        let steps = [
            me.with(|it| it.partition.0 = "nowhere").send("names an unknown topic", 1, ACCEPT_FIVE),
            me.with(|it| it.partition.1 = 9).send("names an unknown partition", 2, ACCEPT_FIVE),
            me.with(|it| it.group.clear()).send("has no group id", 3, &[]),
            me.named("").send("has no member id", 3, &[]),
        ];
        then(me.holding(), steps)
    }),
];

const FETCHES: &[Scene] = &[
    ("batch by batch", |me| {
        let me = me.with(|it| it.max_records = 2);
        let next = me.waiting().fetch("accepts and fetches", 1, ACCEPT_FIVE);
        then(me.holding(), [next, me.fetch("reaches the end", 2, &[(5, 9, &[ACCEPT])])])
    }),
    ("two members", |me| {
        let other = me.named("second");
        then(me.with(|it| it.max_records = 5).holding(), [other.join(), other.open()])
    }),
    ("delivery limit", |me| {
        let cases = then(me.holding(), [me.send("accepts all but one", 1, &[(0, 8, &[ACCEPT])])]);
        let rounds = (1..=5).flat_map(|round| {
            let me = if round < 5 { me.waiting() } else { me.clone() };
            [me.send("releases", 2 * round, &[(9, 9, &[RELEASE])]), me.fetch("fetches", 2 * round + 1, &[])]
        });
        then(cases, rounds)
    }),
    ("second session", |me| {
        then(me.holding(), [me.fetch("opens", 0, &[]), me.send("accepts", 1, ACCEPT_FIVE)])
    }),
    ("forgotten partition", |me| {
        let forget = me.with(|it| it.forgets = true).fetch("forgets", 1, &[]);
        then(me.with(|it| it.max_records = 5).holding(), [forget, me.waiting().fetch("adds it", 2, &[])])
    }),
    ("no member", |me| vec![me.alter("start at 7", &[(JOBS, 0, 7)]), me.open()]),
    ("no group", |me| vec![me.open(), me.describe()]),
    ("unknown topic", |me| me.with(|it| it.partition.0 = "nowhere").holding()),
    ("unknown partition", |me| me.with(|it| it.partition.1 = 9).holding()),
];

const MODES: &[Scene] = &[
    ("exact limit", |me| {
        let me = me.with(|it| (it.mode, it.max_records) = (1, 3));
        then(me.holding(), [me.waiting().fetch("fetches", 1, &[])])
    }),
    ("unknown mode", |me| me.with(|it| it.mode = 2).holding()),
    ("renewal that fetches", |me| {
        then(me.holding(), [me.with(|it| it.renews = true).fetch("renews", 1, &[(0, 4, &[RENEW])])])
    }),
];

const RENEWAL: Scene = ("renewal", |me| {
    let renewing = me.with(|it| it.renews = true);
    let steps = [
        renewing.send("renews", 1, &[(0, 9, &[RENEW])]),
        renewing.send("renews and accepts", 2, &[(5, 6, &[RENEW, ACCEPT])]),
        renewing.send("renews an accepted record", 3, &[(6, 6, &[RENEW])]),
        renewing.send("only accepts", 4, ACCEPT_FIVE),
    ];
    then(me.holding(), steps)
});

pub(super) fn fetch(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes = [FETCHES, if version >= MODES_FROM { MODES } else { &[] }].concat();
    then(play(ApiKey::ShareFetch, version, &scenes), acknowledgements(ApiKey::ShareFetch, version))
}

pub(super) fn acknowledge(version: i16, _: &Timestamps) -> Vec<Case> {
    acknowledgements(ApiKey::ShareAcknowledge, version)
}

fn acknowledgements(api: ApiKey, version: i16) -> Vec<Case> {
    let scenes = [SESSIONS, if version >= MODES_FROM { &[RENEWAL] } else { &[] }].concat();
    let cases = ACKNOWLEDGEMENTS.iter().flat_map(|(name, batches)| {
        // The next session shows which records are left.
        scene(api, version, name, |me| {
            then(me.holding(), [me.send("acknowledges", 1, batches), me.send("closes", -1, &[]), me.reopen()])
        })
    });
    then(play(api, version, &scenes), cases)
}
