//! Times on the command line, and in the output.

use helix_platform::env::Env;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What users may write for a time.
pub(crate) const FORMATS: &str = "2026-03-01T12:00:00Z, 2026-03-01, or 90m, 24h or 7d for a time ago";

/// The current time.
pub fn now_ms() -> i64 {
    Env::real().unix_ms()
}

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub fn format(time_ms: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_ms) * 1_000_000);
    let text = time.ok().and_then(|time| {
        let (date, clock) = (time.date(), time.time());
        let (hour, minute, second, ms) = clock.as_hms_milli();
        (0..=9999).contains(&date.year()).then(|| {
            let (year, month, day) = (date.year(), u8::from(date.month()), date.day());
            format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
        })
    });
    text.unwrap_or_else(|| time_ms.to_string())
}

/// Reads a time in milliseconds since 1970. Without a zone, it is in UTC, as in Kafka's tools.
pub(crate) fn parse(text: &str, now_ms: i64) -> Option<i64> {
    if let Some(ago) = parse_duration(text) {
        return Some(now_ms.saturating_sub(ago));
    }
    let full = match text.len() {
        10 => format!("{text}T00:00:00Z"),
        _ if text.get(10..)?.contains(['Z', 'z', '+', '-']) => text.to_owned(),
        _ => format!("{text}Z"),
    };
    let time = OffsetDateTime::parse(&full, &Rfc3339).ok()?;
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()
}

/// Reads `90m` and the like, in milliseconds.
pub(crate) fn parse_duration(text: &str) -> Option<i64> {
    helix_platform::config::value::units::duration_ms(text.strip_prefix('+').unwrap_or(text))
}

/// Why a time can't be read: its unit has two readings, or else `advice`.
pub(crate) fn refusal(text: &str, advice: &str) -> String {
    let ambiguity =
        helix_platform::config::value::units::ambiguous_duration(text.strip_prefix('+').unwrap_or(text));
    ambiguity.unwrap_or_else(|| advice.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_write_them() {
        let noon = 1_772_366_400_000;
        let now = 1_800_000_000_000;
        for text in ["2026-03-01T12:00:00Z", "2026-03-01T12:00:00", "2026-03-01T13:00:00.000+01:00"] {
            assert_eq!(parse(text, now), Some(noon), "{text}");
        }
        assert_eq!(parse("2026-03-01", now), Some(noon - 12 * 3_600_000));
        assert_eq!(parse("90m", now), Some(now - 90 * 60_000));
        assert_eq!(
            ["2min", "1w", "5ms", "5"].map(parse_duration),
            [Some(120_000), Some(604_800_000), Some(5), None]
        );
        for text in ["", "m", "1M", "-5m", "yesterday", "2026-13-01", "ä", "2026-03-01T25:00:00Z"] {
            assert_eq!(parse(text, now), None, "{text}");
        }
        assert!(refusal("1M", "other").contains("minutes or months"));
        assert_eq!(format(noon + 7), "2026-03-01T12:00:00.007Z");
        assert_eq!(format(i64::MAX), i64::MAX.to_string());
    }
}
