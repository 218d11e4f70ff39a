//! Blocking work on log directories at a start, which must not wait for ever. No call can be taken back from a
//! disk that hangs, so the work gets a thread that may be left behind.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use super::Env;
use super::disk_meter::Operation;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// A disk hangs if one operation takes so many samples. All the work may take much longer.
const HUNG_AFTER_SAMPLES: u32 = 12;

/// Whether an error of [`unless_hung`] says that the disk hangs.
pub fn is_hang(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::TimedOut
}

fn hang() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "it doesn't respond")
}

/// Does the work of several directories side by side, each in the environment of its directory.
#[expect(clippy::disallowed_methods, reason = "this is the production side")]
pub fn unless_hung<T: Send + 'static>(
    all: impl Iterator<Item = (Env, impl FnOnce(&Env) -> io::Result<T> + Send + 'static)>,
) -> Vec<io::Result<T>> {
    let ((done, results), mut outcomes) = (mpsc::channel(), Vec::new());
    for (number, (env, work)) in all.enumerate() {
        let outcome = match &env.stepper {
            Some(stepper) if env.dir.as_ref().is_some_and(|dir| stepper.holds_up_dir(dir)) => {
                Some(Err(hang()))
            }
            Some(_) => Some(work(&env)),
            None => {
                let (env, done) = (env.clone(), done.clone());
                let thread = std::thread::Builder::new().name("open-log-dir".to_owned());
                // After a hang, the result has no receiver.
                thread.spawn(move || drop(done.send((number, work(&env))))).err().map(Err)
            }
        };
        outcomes.push((env, outcome));
    }
    drop(done);
    while outcomes.iter().any(|(_, outcome)| outcome.is_none()) {
        match results.recv_timeout(SAMPLE_INTERVAL) {
            Ok((number, result)) => _ = outcomes[number].1.get_or_insert(result),
            Err(mpsc::RecvTimeoutError::Timeout) => {
                for (env, outcome) in outcomes.iter_mut().filter(|(_, outcome)| outcome.is_none()) {
                    *outcome = env.has_hung().then(|| Err(hang()));
                }
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
        }
    }
    let panicked = || Err(io::Error::other("opening it has panicked: report this bug with the log"));
    outcomes.into_iter().map(|(_, outcome)| outcome.unwrap_or_else(panicked)).collect()
}

impl Env {
    /// [`unless_hung`] for this directory alone.
    pub fn unless_hung<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        unless_hung([(self.clone(), work)].into_iter()).remove(0)
    }

    /// Measures calls that pass through no metered disk.
    pub fn as_one_operation<T>(&self, work: impl FnOnce() -> T) -> T {
        let _pending = self.disk_meter.begin(Operation::Other, 0);
        work()
    }

    fn has_hung(&self) -> bool {
        let sample = self.disk_meter.sample();
        sample.read_wait.max(sample.write_wait).max(sample.other_wait) >= HUNG_AFTER_SAMPLES
    }
}

#[test]
fn a_hung_directory_is_left_behind_and_the_others_finish() {
    let disk = std::sync::Arc::new(parking_lot::Mutex::new(()));
    let _hang = disk.lock();
    let work = [true, false, true].map(|hangs| {
        let disk = std::sync::Arc::clone(&disk);
        let work = move |env: &Env| Ok(env.as_one_operation(|| hangs.then(|| disk.lock()).is_none()));
        (Env::real().of_directory("/any".as_ref()), work)
    });
    let outcomes =
        Vec::from_iter(unless_hung(work.into_iter()).into_iter().map(|it| it.map_err(|it| is_hang(&it))));
    assert_eq!(outcomes, [Err(true), Ok(true), Err(true)]);
}
