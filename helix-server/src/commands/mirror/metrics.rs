//! The metrics of a running copier.

use super::summary::{count, lag, unpromoted};
use crate::commands::metrics::{Family, one};
use crate::commands::time::now_ms;
use crate::mirror::survey::{State, Survey};

pub(super) fn families(survey: Option<&Survey>, errors: usize, copied_bytes: u64) -> [Family; 6] {
    let states = survey.iter().flat_map(|survey| {
        State::ALL.map(|it| (format!("{{state=\"{}\"}}", it.word()), count(survey, it) as i64))
    });
    let stranded = survey.and_then(|survey| {
        let promoted = || survey.values().filter(|line| line.state == State::Promoted);
        lag(promoted()).or(lag(promoted().filter(|line| line.lag().is_some())).filter(|known| *known > 0))
    });
    [
        ("partitions", "Partitions of mirrors in each state.", states.collect()),
        (
            "lag_offsets",
            "Offsets that the mirrors lack.",
            one(survey.and_then(|survey| lag(unpromoted(survey)))),
        ),
        ("stranded_offsets", "Offsets that only the sources of promoted topics have.", one(stranded)),
        ("errors", "Errors in the last check; the log has them.", one(Some(errors as i64))),
        (
            "copied_bytes_total",
            "Bytes of batches that this process has copied.",
            one(Some(copied_bytes as i64)),
        ),
        ("checked_timestamp_seconds", "When these figures were taken.", one(Some(now_ms() / 1000))),
    ]
}
