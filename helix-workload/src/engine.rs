//! A running load: its producers, each on a thread of its own, and the controls and measurements of the
//! whole.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use rdkafka::error::KafkaError;

use crate::history::{History, ReadLog};
pub use crate::load_options::LoadOptions;
use crate::load_state::{LoadState, Phase};
use crate::message::{Messages, RunId};
use crate::producer::{Counters, LatencyProbe, LoadProducer, ProducerOutcome};

/// The number of messages acknowledged and failed so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoadProgress {
    /// Messages acknowledged so far.
    pub acknowledged: u64,
    /// Messages failed so far.
    pub failed: u64,
}

/// The result of a load.
#[derive(Debug)]
pub struct LoadOutcome {
    /// What was sent and acknowledged, for verification.
    pub history: History,
    /// Messages acknowledged while the load was measured.
    pub measured_messages: u64,
    /// How long the load was measured.
    pub measured: Duration,
    /// Their latencies in microseconds.
    pub latency_us: Histogram<u64>,
    /// Messages transmitted more than once.
    pub retried_messages: u64,
    /// Requests transmitted more than once.
    pub retried_requests: u64,
    /// Messages still unacknowledged at the deadline.
    pub unfinished: u64,
    /// The first errors of messages and clients.
    pub errors: Vec<String>,
}

impl LoadOutcome {
    /// Messages that failed or were still unacknowledged at the deadline.
    pub fn failed(&self) -> u64 {
        self.history.failed() + self.unfinished
    }
}

/// The load could not be started.
#[derive(Debug, thiserror::Error)]
#[error("the producer can't be started: {0}; check --bootstrap and the client settings")]
pub struct StartError(#[from] KafkaError);

/// A running load.
pub struct Load {
    options: LoadOptions,
    messages: Arc<Messages>,
    state: Arc<LoadState>,
    counters: Vec<Arc<Counters>>,
    probes: Vec<LatencyProbe>,
    threads: Vec<JoinHandle<ProducerOutcome>>,
    measured_from: Option<Instant>,
    measured: Duration,
}

impl Load {
    /// Starts all producers.
    pub fn start(options: LoadOptions) -> Result<Self, StartError> {
        let run = RunId(rand::random());
        let messages = Arc::new(Messages::new(run, options.profile.producer.message_size));
        let state = Arc::new(LoadState::new(options.partitions, options.timeline));
        let mut producers: Vec<LoadProducer> = Vec::new();
        let mut counters = Vec::new();
        for number in 0..options.profile.producer.threads {
            let own = Arc::new(Counters::default());
            counters.push(Arc::clone(&own));
            let (messages, state) = (Arc::clone(&messages), Arc::clone(&state));
            producers.push(LoadProducer::new(number, &options, messages, state, own)?);
        }
        let probes = producers.iter().map(LoadProducer::latency_probe).collect();
        let threads = producers.into_iter().map(|one| std::thread::spawn(move || one.run())).collect();
        Ok(Self {
            options,
            messages,
            state,
            counters,
            probes,
            threads,
            measured_from: None,
            measured: Duration::ZERO,
        })
    }

    /// The number of messages acknowledged and failed so far.
    pub fn progress(&self) -> LoadProgress {
        let mut progress = LoadProgress::default();
        for counters in &self.counters {
            progress.acknowledged += counters.acknowledged.load(Ordering::Relaxed);
            progress.failed += counters.failed.load(Ordering::Relaxed);
        }
        progress
    }

    /// The messages of this load.
    pub fn messages(&self) -> &Arc<Messages> {
        &self.messages
    }

    /// Adds the latencies, in microseconds, of messages acknowledged since the last call. Adds none unless
    /// [`LoadOptions::timeline`] is set.
    pub fn take_latencies(&self, sum: &mut Histogram<u64>) {
        for probe in &self.probes {
            probe.take_into(sum);
        }
    }

    /// Starts to measure the longest time without acknowledgements from now on.
    pub fn reset_ack_gaps(&self) {
        self.state.reset_ack_gaps();
    }

    /// The longest time that a partition went without acknowledgements. `None` unless
    /// [`LoadOptions::timeline`] is set.
    pub fn longest_ack_gap(&self, partition: i32) -> Option<Duration> {
        self.state.longest_ack_gap(partition)
    }

    /// Starts the measurement.
    pub fn begin_measuring(&mut self) {
        self.measured_from = Some(Instant::now());
        self.state.enter(Phase::Measuring);
    }

    /// Ends the measurement; messages continue to flow.
    pub fn end_measuring(&mut self) {
        if let Some(from) = self.measured_from.take() {
            self.state.enter(Phase::WarmUp);
            self.measured = from.elapsed();
        }
    }

    /// Whether all producers have sent their messages and received the acknowledgements.
    pub fn is_finished(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Marks the time of a fault. From now on the load records for each partition when it first acknowledges
    /// a message sent after the fault, or acknowledges one so late that the old leader can't have done it.
    pub fn mark_fault(&self) {
        self.state.mark_fault();
    }

    /// How long after the fault a partition acknowledged messages again; `None` until then.
    pub fn recovery(&self, partition: i32) -> Option<Duration> {
        self.state.recovery(partition)
    }

    /// Sends nothing new, waits for messages in flight (at most `deadline`) and returns the result.
    pub fn stop(mut self, deadline: Duration) -> LoadOutcome {
        self.end_measuring();
        self.state.stop_within(deadline);
        self.join()
    }

    /// Waits until all producers have sent their `messages_per_producer`.
    pub fn finish(mut self) -> LoadOutcome {
        self.measured = self.measured_from.take().map_or(Duration::ZERO, |from| {
            while !self.is_finished() && !self.all_acknowledged() {
                std::thread::sleep(Duration::from_millis(1));
            }
            from.elapsed()
        });
        self.join()
    }

    fn all_acknowledged(&self) -> bool {
        let progress = self.progress();
        let each = self.options.messages_per_producer.unwrap_or(u64::MAX);
        progress.acknowledged >= each.saturating_mul(self.counters.len() as u64)
    }

    fn join(self) -> LoadOutcome {
        let mut outcomes = Vec::new();
        for thread in self.threads {
            match thread.join() {
                Ok(outcome) => outcomes.push(outcome),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        let mut outcome = LoadOutcome {
            history: History {
                run: self.messages.run().0,
                topic: self.options.topic,
                message_size: self.messages.size(),
                idempotent: self.options.idempotent,
                producers: Vec::new(),
                reads: ReadLog::default(),
            },
            measured_messages: 0,
            measured: self.measured,
            latency_us: Histogram::new(3).expect("three digits are allowed"),
            retried_messages: 0,
            retried_requests: 0,
            unfinished: 0,
            errors: self.state.client_errors(),
        };
        for one in outcomes {
            outcome.absorb(one);
        }
        outcome
    }
}

impl LoadOutcome {
    fn absorb(&mut self, one: ProducerOutcome) {
        self.measured_messages += one.measured_messages;
        self.retried_messages += one.retried_messages;
        self.retried_requests += one.retried_requests;
        self.unfinished += one.unfinished;
        self.errors.extend(one.errors);
        self.latency_us.add(&one.latency_us).expect("this histogram grows as needed");
        self.history.producers.push(one.history);
    }
}
