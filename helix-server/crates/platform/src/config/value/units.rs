//! Parses durations and sizes with units: `7d`, `512KiB`. The plain number, as in Kafka, is what is stored.

use std::borrow::Cow;

/// The quantity of a configuration, by the end of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quantity {
    /// Time, in units of this many milliseconds.
    Time(i64),
    /// Bytes.
    Bytes,
}

const TIMES: &[(&str, i64)] = &[
    ("ms", 1),
    ("s", 1000),
    ("sec", 1000),
    ("m", 60_000),
    ("min", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
    ("w", 604_800_000),
];
const SIZES: &[(&str, i64)] = &[
    ("b", 1),
    ("kb", 1000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("ti", 1 << 40),
];

impl Quantity {
    /// The quantity of the configuration with that name, if it has a unit.
    pub(crate) fn by(name: &str) -> Option<Self> {
        match name.rsplit(['.', '-']).next()? {
            "ms" => Some(Self::Time(1)),
            "seconds" => Some(Self::Time(1000)),
            "minutes" => Some(Self::Time(60_000)),
            "hours" => Some(Self::Time(3_600_000)),
            "bytes" => Some(Self::Bytes),
            _ if name.ends_with(".replication.throttled.rate") || name.ends_with("_byte_rate") => {
                Some(Self::Bytes)
            }
            _ => (name == "helix.move.bytes.per.second").then_some(Self::Bytes),
        }
    }

    /// A hint at valid units, for messages.
    pub(crate) fn example(self) -> &'static str {
        match self {
            Self::Time(_) => "a number with a unit such as 7d, 12h, 30s or 500ms is also valid",
            Self::Bytes => "a number with a unit such as 1GiB or 512KiB is also valid",
        }
    }

    /// Both readings of a unit that people also write for something else. `plain` takes the first.
    pub(crate) fn ambiguity(self, text: &str) -> Option<String> {
        let unit = text.trim().trim_start_matches(|c: char| c.is_ascii_digit());
        let (number, unit) = (text.trim().strip_suffix(unit)?.parse::<u64>().ok()?, unit.trim());
        match (self, unit) {
            (Self::Time(_), "M") => Some(format!(
                "M could be minutes or months: write {number}min, or {}d for months of 30 days",
                number.saturating_mul(30)
            )),
            (Self::Bytes, "Kb" | "Mb" | "Gb" | "Tb" | "Kib" | "Mib" | "Gib" | "Tib") => Some(format!(
                "{unit} could be bytes or bits: write {number}{}B, or an eighth of that for bits",
                unit.trim_end_matches('b')
            )),
            _ => None,
        }
    }

    /// Converts a value with a unit into the plain number. Returns any other value unchanged.
    ///
    /// # Errors
    /// If the result is not a whole number.
    pub(crate) fn plain(self, text: &str) -> Result<Cow<'_, str>, String> {
        let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
        let (number, unit) = text.split_at(digits);
        let (Ok(number), unit) = (number.parse::<i64>(), unit.trim().to_ascii_lowercase()) else {
            return Ok(text.into());
        };
        if unit.is_empty() {
            return Ok(text.into());
        }
        let (units, quantity) = match self {
            Self::Time(quantity) => (TIMES, quantity),
            Self::Bytes => (SIZES, 1),
        };
        if self == Self::Bytes && ["k", "m", "g", "t"].contains(&unit.as_str()) {
            let unit = unit.to_ascii_uppercase();
            return Err(format!(
                "{unit} could be {unit}iB (powers of 1024) or {unit}B (powers of 1000): write one of them"
            ));
        }
        let Some((_, factor)) = units.iter().find(|(known, _)| *known == unit) else {
            return Ok(text.into());
        };
        match number.checked_mul(*factor) {
            Some(total) if total % quantity == 0 => Ok((total / quantity).to_string().into()),
            Some(_) => Err("it is not a whole number in the unit at the end of the name".to_owned()),
            None => Err("it is too large".to_owned()),
        }
    }
}

/// The value of a configuration as Kafka's protocol needs it: `7d` becomes a number. Others stay as they are.
///
/// # Errors
/// If the unit is ambiguous, or the result is not a whole number.
pub fn plain_value(name: &str, text: &str) -> Result<String, String> {
    let Some(quantity) = Quantity::by(name) else { return Ok(text.to_owned()) };
    let plain = quantity.ambiguity(text).map_or_else(|| quantity.plain(text.trim()), Err);
    let plain = plain.map_err(|reason| format!("{name}={text}: {reason}"))?;
    let has_unknown_unit = plain.starts_with(|c: char| c.is_ascii_digit()) && plain.parse::<f64>().is_err();
    if has_unknown_unit {
        return Err(format!("{name}={text}: it must be a whole number; {}", quantity.example()));
    }
    Ok(plain.into_owned())
}

/// Reads a duration that has an unambiguous unit.
pub fn duration_ms(text: &str) -> Option<i64> {
    let plain = Quantity::Time(1).plain(text).ok()?;
    plain.parse().ok().filter(|_| plain != text && ambiguous_duration(text).is_none())
}

/// Both readings of a duration, if it has two.
pub fn ambiguous_duration(text: &str) -> Option<String> {
    Quantity::Time(1).ambiguity(text)
}

/// A plain value in the largest unit that loses nothing, if that is larger than the unit of its name.
pub fn with_unit(name: &str, value: &str) -> Option<String> {
    let (shown, known, own): (&[&str], _, _) = match Quantity::by(name)? {
        Quantity::Time(own_ms) => (&["d", "h", "min", "s"], TIMES, own_ms),
        Quantity::Bytes => (&["TiB", "GiB", "MiB", "TB", "GB", "MB", "KiB", "kB"], SIZES, 1),
    };
    let total = value.parse::<i64>().ok().filter(|number| *number > 0)?.checked_mul(own)?;
    shown.iter().find_map(|unit| {
        let (_, factor) = known.iter().find(|(known, _)| known.eq_ignore_ascii_case(unit))?;
        (*factor > own && total % factor == 0).then(|| format!("{}{unit}", total / factor))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_shown_with_units_that_read_back() {
        for (name, plain, shown) in [
            ("retention.ms", "604800000", "7d"),
            ("retention.ms", "5400000", "90min"),
            ("log.retention.hours", "168", "7d"),
            ("segment.bytes", "1073741824", "1GiB"),
            ("retention.bytes", "2000000000", "2GB"),
        ] {
            assert_eq!(with_unit(name, plain).as_deref(), Some(shown));
            assert_eq!(plain_value(name, shown).as_deref(), Ok(plain));
        }
        for (name, plain) in
            [("retention.ms", "-1"), ("max.message.bytes", "1048588"), ("a.hours", "5"), ("a", "0")]
        {
            assert_eq!((with_unit(name, plain), plain_value(name, plain)), (None, Ok(plain.to_owned())));
        }
        assert!(plain_value("retention.ms", "7 days").expect_err("unknown").contains("7d"));
    }

    #[test]
    fn a_unit_with_two_readings_is_refused_with_both() {
        for (name, text, readings) in [
            ("retention.ms", "6M", "write 6min, or 180d"),
            ("log.retention.hours", " 60 M ", "write 60min, or 1800d"),
            ("producer_byte_rate", "100Mb", "bytes or bits: write 100MB,"),
            ("retention.bytes", "1Gib", "bytes or bits: write 1GiB,"),
        ] {
            assert!(plain_value(name, text).expect_err("ambiguous").contains(readings), "{text}");
        }
        assert_eq!(["30m", "30MIN", "30M"].map(duration_ms), [Some(1_800_000), Some(1_800_000), None]);
        assert_eq!(plain_value("retention.ms", "30m").as_deref(), Ok("1800000"));
        assert_eq!(plain_value("retention.bytes", "1mb").as_deref(), Ok("1000000"));
    }

    #[test]
    fn units_become_plain_numbers() {
        let plain =
            |name: &str, text| Quantity::by(name).expect("it has a unit").plain(text).map(Cow::into_owned);
        assert_eq!(plain("log.retention.ms", "7d").as_deref(), Ok("604800000"));
        assert_eq!(plain("log.retention.hours", "7d").as_deref(), Ok("168"));
        assert!(plain("log.retention.hours", "90 m").expect_err("not whole").contains("not a whole number"));
        assert_eq!(plain("log.retention.bytes", "1GiB").as_deref(), Ok("1073741824"));
        assert_eq!(plain("log.retention.bytes", "2 MB").as_deref(), Ok("2000000"));
        assert!(plain("log.retention.bytes", "2G").expect_err("ambiguous").contains("GiB"));
        assert!(plain("log.retention.bytes", "9999999999TiB").is_err());
        for as_it_is in ["5", "-1", "", "x", "1.5h", "5 parsecs"] {
            assert_eq!(plain("log.retention.ms", as_it_is).as_deref(), Ok(as_it_is));
        }
        assert_eq!(Quantity::by("num.partitions"), None);
    }
}
