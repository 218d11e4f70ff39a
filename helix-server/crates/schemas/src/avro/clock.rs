//! Dates and times as text. Each kind is a part of a timestamp of RFC 3339.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DAY_NANOS: i128 = 86_400_000_000_000;

/// What a number counts. Those that count parts of seconds have the number of decimal places.
#[derive(Debug, Clone, Copy)]
pub(super) enum Clock {
    Date,
    TimeOfDay(u32),
    Timestamp(u32),
    LocalTimestamp(u32),
}

impl Clock {
    pub(super) fn of_int(logical_type: &str) -> Option<Self> {
        match logical_type {
            "date" => Some(Self::Date),
            "time-millis" => Some(Self::TimeOfDay(3)),
            _ => None,
        }
    }

    pub(super) fn of_long(logical_type: &str) -> Option<Self> {
        let (kind, unit) = logical_type.rsplit_once('-')?;
        let places = match unit {
            "millis" => 3,
            "micros" => 6,
            "nanos" => 9,
            _ => return None,
        };
        match kind {
            "time" if places == 6 => Some(Self::TimeOfDay(places)),
            "timestamp" => Some(Self::Timestamp(places)),
            "local-timestamp" => Some(Self::LocalTimestamp(places)),
            _ => None,
        }
    }

    fn unit_nanos(self) -> i128 {
        match self {
            Self::Date => DAY_NANOS,
            Self::TimeOfDay(places) | Self::Timestamp(places) | Self::LocalTimestamp(places) => {
                10_i128.pow(9 - places)
            }
        }
    }

    /// `None` beyond the years 0 to 9999, or beyond a day.
    pub(super) fn format(self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos();
        let at =
            OffsetDateTime::from_unix_timestamp(nanos.div_euclid(1_000_000_000).try_into().ok()?).ok()?;
        let date = Some(at.date()).filter(|date| (0..=9999).contains(&date.year()))?;
        let clock = |places: u32| {
            let ((hour, minute, second), part, width) =
                (at.to_hms(), count.rem_euclid(10_i64.pow(places)), places as usize);
            format!("{hour:02}:{minute:02}:{second:02}.{part:0width$}")
        };
        match self {
            Self::Date => Some(date.to_string()),
            Self::TimeOfDay(places) => (0..DAY_NANOS).contains(&nanos).then(|| clock(places)),
            Self::Timestamp(places) => Some(format!("{date}T{}Z", clock(places))),
            Self::LocalTimestamp(places) => Some(format!("{date}T{}", clock(places))),
        }
    }

    /// `None` also if digits would be lost.
    pub(super) fn parse(self, text: &str) -> Option<i64> {
        let whole = match self {
            Self::Date => format!("{text}T00:00:00Z"),
            Self::TimeOfDay(_) => format!("1970-01-01T{text}Z"),
            Self::Timestamp(_) => text.to_owned(),
            Self::LocalTimestamp(_) => format!("{text}Z"),
        };
        let nanos = OffsetDateTime::parse(&whole, &Rfc3339).ok()?.unix_timestamp_nanos();
        (nanos / self.unit_nanos()).try_into().ok().filter(|_| nanos % self.unit_nanos() == 0)
    }
}
