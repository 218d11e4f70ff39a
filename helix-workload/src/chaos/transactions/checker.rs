//! Compares what `read_committed` readers get with what the producers were told. Pure.
//!
//! Inputs and transactions are numbered from 0, and the checker keeps a few bytes for each.

use serde::Serialize;

use super::topics::{InputCopy, OUTPUTS};

const EXAMPLES: usize = 10;

/// What the producer of a transaction knows about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// No commit has been requested.
    Open,
    /// A commit was requested, and may or may not have happened.
    InDoubt,
    Committed,
    Aborted,
}

#[derive(Debug, Clone, Copy)]
struct Transaction {
    fate: Fate,
    /// In all outputs together.
    records: u32,
}

/// The two readers, each of which reads all outputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    /// Reads during the faults.
    Live,
    /// Reads from the start after them.
    Final,
}

/// What one reader has got.
#[derive(Debug, Default)]
struct Reads {
    /// By output and input: the transaction whose copy came first.
    copied_by: [Vec<Option<u32>>; OUTPUTS.len()],
    /// By transaction.
    records: Vec<u32>,
}

/// The counts of a run. Those of violations add up both readers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TransactionCounts {
    /// Acknowledged inputs.
    pub inputs: u64,
    /// Transactions whose commit was acknowledged.
    pub committed: u64,
    /// Transactions that were aborted, fenced or abandoned.
    pub aborted: u64,
    /// Transactions whose commit was requested and not acknowledged.
    pub in_doubt: u64,
    /// Records that the readers got.
    pub read: u64,
    /// Copies of acknowledged inputs that a reader did not get.
    pub missing: u64,
    /// Further copies of an input in one output.
    pub repeated: u64,
    /// Records that no transaction has written.
    pub invented: u64,
    /// Records that were read before a commit was requested.
    pub read_open: u64,
    /// Records of aborted transactions that were read.
    pub read_aborted: u64,
    /// Transactions of which a reader got only a part.
    pub torn: u64,
    /// Acknowledged commits of which a reader got nothing.
    pub lost_commits: u64,
    /// Commits that were acknowledged to a producer after its twin had replaced it.
    pub zombie_commits: u64,
    /// The first violations.
    pub examples: Vec<String>,
}

impl TransactionCounts {
    /// Each check, and how often it has failed.
    pub fn checks(&self) -> [(&'static str, u64); 8] {
        [
            ("transactions: copies missing", self.missing),
            ("transactions: copied twice", self.repeated),
            ("transactions: records never written", self.invented),
            ("transactions: read while open", self.read_open),
            ("transactions: aborted records read", self.read_aborted),
            ("transactions: read in part", self.torn),
            ("transactions: committed and lost", self.lost_commits),
            ("transactions: committed by a zombie", self.zombie_commits),
        ]
    }

    pub(super) fn violations(&self) -> Vec<String> {
        let failed = self.checks().into_iter().filter(|(_, count)| *count > 0);
        let examples = self.examples.iter().map(|example| format!("for example, {example}"));
        failed.map(|(name, count)| format!("{name}: {count}")).chain(examples).collect()
    }

    fn example(&mut self, text: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES {
            self.examples.push(text());
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Checker {
    /// By input.
    is_acknowledged: Vec<bool>,
    transactions: Vec<Transaction>,
    reads: [Reads; 2],
    counts: TransactionCounts,
}

/// The element at `index`, after growing the vector if need be.
fn slot<T: Default + Clone>(vector: &mut Vec<T>, index: u32) -> &mut T {
    vector.resize(vector.len().max(index as usize + 1), T::default());
    &mut vector[index as usize]
}

impl Checker {
    /// The number of an input that is about to be sent.
    pub(super) fn next_input(&mut self) -> u32 {
        self.is_acknowledged.push(false);
        self.is_acknowledged.len() as u32 - 1
    }

    pub(super) fn input_acknowledged(&mut self, input: u32) {
        self.is_acknowledged[input as usize] = true;
    }

    /// The number of a new transaction, which is to copy so many inputs to every output.
    pub(super) fn begin(&mut self, inputs: usize) -> u32 {
        self.transactions.push(Transaction { fate: Fate::Open, records: (inputs * OUTPUTS.len()) as u32 });
        self.transactions.len() as u32 - 1
    }

    /// A commit is about to be requested.
    pub(super) fn committing(&mut self, transaction: u32) {
        self.leave_open(transaction, Fate::InDoubt);
    }

    /// A twin has taken over the transactional id. Only a commit that was requested before may have happened.
    pub(super) fn fenced(&mut self, transaction: u32) {
        self.leave_open(transaction, Fate::Aborted);
    }

    fn leave_open(&mut self, transaction: u32, next: Fate) {
        let fate = &mut self.transactions[transaction as usize].fate;
        if *fate == Fate::Open {
            *fate = next;
        }
    }

    /// The commit was acknowledged.
    pub(super) fn committed(&mut self, transaction: u32) {
        let fate = &mut self.transactions[transaction as usize].fate;
        if *fate == Fate::Aborted {
            self.counts.zombie_commits += 1;
            self.counts.example(|| format!("transaction {transaction} was committed after it was fenced"));
        } else {
            *fate = Fate::Committed;
        }
    }

    /// An abort was acknowledged, or the commit was refused for certain.
    pub(super) fn aborted(&mut self, transaction: u32) {
        self.transactions[transaction as usize].fate = Fate::Aborted;
    }

    /// A reader has got a record of an output; `None` if that is no copy at all.
    pub(super) fn read(&mut self, reader: Reader, output: usize, copy: Option<InputCopy>) {
        let (counts, topic) = (&mut self.counts, OUTPUTS[output]);
        counts.read += 1;
        let is_known = |copy: &InputCopy| {
            (copy.input as usize) < self.is_acknowledged.len()
                && (copy.transaction as usize) < self.transactions.len()
        };
        let Some(InputCopy { input, transaction }) = copy.filter(is_known) else {
            counts.invented += 1;
            return counts.example(|| format!("{reader:?} read {copy:?} in {topic}, which nobody wrote"));
        };
        if self.transactions[transaction as usize].fate == Fate::Open {
            counts.read_open += 1;
            counts.example(|| format!("{reader:?} read the open transaction {transaction} in {topic}"));
        }
        let reads = &mut self.reads[reader as usize];
        let first = slot(&mut reads.copied_by[output], input);
        // The same record again must not make up for a missing one.
        *slot(&mut reads.records, transaction) += u32::from(*first != Some(transaction));
        match *first {
            None => *first = Some(transaction),
            Some(first) => {
                counts.repeated += 1;
                counts.example(|| {
                    format!(
                        "{reader:?} read input {input} in {topic} from transactions {first} and {transaction}"
                    )
                });
            }
        }
    }

    /// The result, once both readers have reached the end.
    pub(super) fn finish(mut self) -> TransactionCounts {
        for reader in [Reader::Live, Reader::Final] {
            self.check_transactions(reader);
            self.check_inputs(reader);
        }
        self.counts.inputs = self.is_acknowledged.iter().filter(|is| **is).count() as u64;
        for transaction in &self.transactions {
            *match transaction.fate {
                Fate::Committed => &mut self.counts.committed,
                Fate::InDoubt => &mut self.counts.in_doubt,
                Fate::Open | Fate::Aborted => &mut self.counts.aborted,
            } += 1;
        }
        self.counts
    }

    fn check_transactions(&mut self, reader: Reader) {
        for (number, Transaction { fate, records }) in self.transactions.iter().enumerate() {
            let read = self.reads[reader as usize].records.get(number).copied().unwrap_or(0);
            match fate {
                Fate::Aborted if read > 0 => self.counts.read_aborted += u64::from(read),
                Fate::Committed if read == 0 => self.counts.lost_commits += 1,
                _ if read > 0 && read != *records => self.counts.torn += 1,
                _ => continue,
            }
            self.counts.example(|| {
                format!("{reader:?} read {read} of {records} records of transaction {number} ({fate:?})")
            });
        }
    }

    fn check_inputs(&mut self, reader: Reader) {
        for (topic, copied_by) in OUTPUTS.iter().zip(&self.reads[reader as usize].copied_by) {
            for (input, is_acknowledged) in self.is_acknowledged.iter().enumerate() {
                if *is_acknowledged && copied_by.get(input).is_none_or(Option::is_none) {
                    self.counts.missing += 1;
                    self.counts.example(|| format!("{reader:?} did not read input {input} in {topic}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Inputs 0 and 1 are acknowledged, and input 2 was sent.
    fn checker() -> Checker {
        let mut checker = Checker::default();
        for _ in 0..3 {
            checker.next_input();
        }
        checker.input_acknowledged(0);
        checker.input_acknowledged(1);
        checker
    }

    fn commit(checker: &mut Checker, inputs: usize) -> u32 {
        let transaction = checker.begin(inputs);
        checker.committing(transaction);
        checker.committed(transaction);
        transaction
    }

    fn read_by(checker: &mut Checker, reader: Reader, transaction: u32, inputs: &[u32]) {
        for output in 0..OUTPUTS.len() {
            for input in inputs {
                checker.read(reader, output, Some(InputCopy { input: *input, transaction }));
            }
        }
    }

    fn read(checker: &mut Checker, transaction: u32, inputs: &[u32]) {
        read_by(checker, Reader::Live, transaction, inputs);
        read_by(checker, Reader::Final, transaction, inputs);
    }

    /// A checker whose acknowledged inputs have come out once.
    fn correct() -> Checker {
        let mut checker = checker();
        let transaction = commit(&mut checker, 2);
        read(&mut checker, transaction, &[0, 1]);
        checker
    }

    fn failed(checker: Checker) -> Vec<String> {
        let violations = checker.finish().violations().into_iter();
        violations.filter_map(|text| text.strip_prefix("transactions: ").map(str::to_owned)).collect()
    }

    #[test]
    fn a_commit_in_doubt_may_be_read_or_not() {
        let mut checker = correct();
        for inputs in [&[][..], &[2]] {
            let transaction = checker.begin(1);
            checker.committing(transaction);
            checker.fenced(transaction);
            read(&mut checker, transaction, inputs);
        }
        checker.begin(1);
        let counts = checker.finish();
        assert_eq!(counts.violations(), [""; 0]);
        assert_eq!((counts.inputs, counts.committed, counts.in_doubt, counts.aborted), (2, 1, 2, 1));
    }

    #[test]
    fn an_input_that_is_skipped_is_found() {
        let mut checker = checker();
        let transaction = commit(&mut checker, 1);
        read(&mut checker, transaction, &[1]);
        assert_eq!(failed(checker), ["copies missing: 4"]);
    }

    #[test]
    fn an_input_that_two_transactions_copy_is_found() {
        let mut checker = correct();
        let transaction = commit(&mut checker, 1);
        read(&mut checker, transaction, &[1]);
        assert_eq!(failed(checker), ["copied twice: 4"]);
    }

    #[test]
    fn a_repeated_record_does_not_hide_a_missing_one() {
        let mut checker = correct();
        let transaction = commit(&mut checker, 1);
        read_by(&mut checker, Reader::Final, transaction, &[2]);
        for _ in 0..2 {
            checker.read(Reader::Live, 0, Some(InputCopy { input: 2, transaction }));
        }
        assert_eq!(failed(checker), ["copied twice: 1", "read in part: 1"]);
    }

    #[test]
    fn records_that_nobody_wrote_are_found() {
        let mut checker = correct();
        checker.read(Reader::Live, 0, None);
        checker.read(Reader::Live, 0, Some(InputCopy { input: 3, transaction: 0 }));
        checker.read(Reader::Live, 0, Some(InputCopy { input: 2, transaction: 1 }));
        assert_eq!(failed(checker), ["records never written: 3"]);
    }

    #[test]
    fn a_read_before_the_commit_is_found() {
        let mut checker = correct();
        let transaction = checker.begin(1);
        read_by(&mut checker, Reader::Live, transaction, &[2]);
        checker.committing(transaction);
        checker.committed(transaction);
        read_by(&mut checker, Reader::Final, transaction, &[2]);
        assert_eq!(failed(checker), ["read while open: 2"]);
    }

    #[test]
    fn a_read_of_an_aborted_transaction_is_found_even_if_it_came_first() {
        let mut checker = correct();
        let transaction = checker.begin(1);
        checker.committing(transaction);
        read_by(&mut checker, Reader::Live, transaction, &[2]);
        checker.aborted(transaction);
        assert_eq!(failed(checker), ["aborted records read: 2"]);
    }

    #[test]
    fn a_part_of_a_commit_in_doubt_is_found() {
        let mut checker = correct();
        let transaction = checker.begin(1);
        checker.committing(transaction);
        checker.read(Reader::Final, 1, Some(InputCopy { input: 2, transaction }));
        assert_eq!(failed(checker), ["read in part: 1"]);
    }

    #[test]
    fn a_commit_that_only_the_live_reader_got_is_found() {
        let mut checker = correct();
        let transaction = commit(&mut checker, 1);
        read_by(&mut checker, Reader::Live, transaction, &[2]);
        assert_eq!(failed(checker), ["committed and lost: 1"]);
    }

    #[test]
    fn a_commit_of_a_replaced_producer_is_found() {
        let mut checker = correct();
        let transaction = checker.begin(1);
        checker.fenced(transaction);
        checker.committing(transaction);
        checker.committed(transaction);
        assert_eq!(failed(checker), ["committed by a zombie: 1"]);
    }
}
