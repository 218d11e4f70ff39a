//! The metrics of a running copier.

use super::summary::{count, lag, unpromoted};
use super::watch::Watch;
use crate::commands::input::time::now_ms;
use crate::commands::metrics::{Family, one};
use crate::mirror::records::age::seconds_between;
use crate::mirror::survey::{State, Survey};

pub(super) fn families(
    survey: Option<&Survey>,
    watch: &Watch,
    errors: usize,
    copied_bytes: u64,
) -> [Family; 9] {
    let is_over = survey.is_some_and(|it| unpromoted(it).next().is_none());
    let age = watch.age.complete_ms.filter(|_| !is_over).map(|ms| seconds_between(ms, now_ms()));
    let differences = survey.map(|_| watch.differences().filter(|(_, it)| !it.is_expected).count() as i64);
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
        ("age_seconds", "The mirrors have all records that are older.", one(age)),
        ("differences", "Unexpected differences between the clusters, as last known.", one(differences)),
        (
            "source_went_back",
            "1 if the standby has stopped following a source that has gone back in time.",
            one(Some(watch.guard.rollback().is_some().into())),
        ),
        ("errors", "Errors in the last check; the log has them.", one(Some(errors as i64))),
        (
            "copied_bytes_total",
            "Bytes of batches that this process has copied.",
            one(Some(copied_bytes as i64)),
        ),
        ("checked_timestamp_seconds", "When these figures were taken.", one(Some(now_ms() / 1000))),
    ]
}
