//! `share.auto.offset.reset`.

use std::sync::LazyLock;

use regex::Regex;

/// The part of ISO 8601 that Java's durations have, without signs.
static AGE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?-u)^by_duration:(?i)P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d*)?)S)?)?$";
    Regex::new(pattern).expect("the pattern is valid")
});

/// Where a share group begins in a topic that is new to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    AgeMs(i64),
}

impl OffsetReset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ if text.len() > 100 || text.ends_with(['P', 'T', 'p', 't']) => None,
            _ => {
                let found = AGE.captures(text)?;
                let parts = found.iter().skip(1).zip([86_400e3, 3600e3, 60e3, 1e3]);
                let parts_ms =
                    parts.filter_map(|(part, unit_ms)| Some(part?.as_str().parse::<f64>().ok()? * unit_ms));
                Some(Self::AgeMs(parts_ms.sum::<f64>() as i64))
            }
        }
    }
}

#[test]
fn ages_are_written_as_in_java() {
    let parse = |age| OffsetReset::parse(&format!("by_duration:{age}"));
    assert_eq!(parse("P1DT2H3M4.5S"), Some(OffsetReset::AgeMs(93_784_500)));
    assert_eq!(parse("pt1m"), Some(OffsetReset::AgeMs(60_000)));
    assert_eq!(["", "P", "P1DT", "P1M", "PT-1S", "1h"].map(parse), [None; 6]);
}
