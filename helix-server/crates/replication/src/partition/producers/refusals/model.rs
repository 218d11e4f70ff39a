//! A producer that the partition doesn't know, on any number of connections. Each connection delivers in
//! order, and batches are refused before the shard's queue or after it.

use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;

const BATCHES_IN_FLIGHT: i32 = 3;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The producer starts again, and sends this many batches.
    Send { count: i32, reconnects: bool },
    /// The node reads a batch from one of the connections.
    Read { connection: usize, is_refused: bool },
    /// The shard takes the next batch from its queue.
    Decide { is_refused: bool },
}

fn step() -> impl Strategy<Value = Step> {
    let fault = || prop::bool::weighted(0.4);
    prop_oneof![
        1 => (1..=BATCHES_IN_FLIGHT, any::<bool>()).prop_map(|(count, reconnects)| Step::Send { count, reconnects }),
        3 => (0..60_usize, fault()).prop_map(|(connection, is_refused)| Step::Read { connection, is_refused }),
        2 => fault().prop_map(|is_refused| Step::Decide { is_refused }),
    ]
}

struct World {
    refusals: Refusals,
    now: Instant,
    numbers: std::ops::RangeFrom<u64>,
    /// The number of each connection, and the sequences on their way. The producer uses the last one.
    connections: Vec<(u64, VecDeque<i32>)>,
    queue: VecDeque<(SentBatch, Arrival)>,
    /// The first batch that the producer has not abandoned.
    first: i32,
}

impl World {
    fn new(first: i32) -> Self {
        let (refusals, now, queue) = (Refusals::default(), Instant::now(), VecDeque::new());
        Self { refusals, now, numbers: 1.., connections: vec![(0, VecDeque::new())], queue, first }
    }

    /// Returns the sequence that is appended, if any.
    fn take(&mut self, step: Step) -> Option<i32> {
        let number = self.numbers.next()?;
        match step {
            Step::Send { count, reconnects } => {
                self.connections.extend(reconnects.then(|| (number, VecDeque::new())));
                self.connections.last_mut()?.1.extend(self.first..self.first + count);
            }
            Step::Read { connection, is_refused } => {
                let count = self.connections.len();
                let (connection, sequences) = &mut self.connections[connection % count];
                let batch = SentBatch { producer_id: 1, epoch: 0, first_sequence: sequences.pop_front()? };
                let arrival = Arrival { connection: *connection, request: number };
                if is_refused {
                    self.refusals.note_early(batch, arrival, self.now);
                } else {
                    self.queue.push_back((batch, arrival));
                }
            }
            Step::Decide { is_refused } => {
                let (batch, arrival) = self.queue.pop_front()?;
                if !is_refused && !self.refusals.blocks(&batch, arrival, self.now) {
                    return Some(batch.first_sequence);
                }
                self.refusals.note(batch, arrival, self.now);
            }
        }
        None
    }

    /// Another leader has refused the first batch of so many connections. Later ones are on their way.
    fn elect(&mut self, connections: usize) {
        self.refusals.start_leadership(self.now);
        let later = VecDeque::from_iter(self.first + 1..self.first + BATCHES_IN_FLIGHT);
        self.connections.extend(self.numbers.by_ref().take(connections).map(|it| (it, later.clone())));
    }

    /// The producer tries again on its connection, and nothing fails.
    fn retry(&mut self) -> Option<i32> {
        self.take(Step::Send { count: BATCHES_IN_FLIGHT, reconnects: false });
        let read = Step::Read { connection: self.connections.len() - 1, is_refused: false };
        (0..BATCHES_IN_FLIGHT).find_map(|_| self.take(read).or(self.take(Step::Decide { is_refused: false })))
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn no_batch_overtakes_and_no_producer_is_stuck(
        first in 0..2,
        missed_on in prop::option::of(0..4_usize),
        steps in prop::collection::vec(step(), 0..80),
        abandons in any::<bool>(),
    ) {
        let mut world = World::new(first);
        missed_on.into_iter().for_each(|connections| world.elect(connections));
        let appended = steps.into_iter().find_map(|step| world.take(step));
        prop_assert!(appended.is_none_or(|it| it == first), "{appended:?} came before {first}");
        if appended.is_none() {
            world.queue.clear();
            world.connections.iter_mut().for_each(|(_, sequences)| sequences.clear());
            world.first += i32::from(abandons);
            prop_assert_eq!((0..3).find_map(|_| world.retry()), Some(world.first));
        }
    }
}
