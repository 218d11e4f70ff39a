//! The limit of stored names and values. Earlier releases have stored longer ones, which no version with
//! 16-bit lengths can carry, and which Kafka's clients refuse in any version.

use std::borrow::Cow;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

const MAX_BYTES: usize = i16::MAX as usize;
/// The end of a text that was cut.
const CUT: &str = "...";
/// How the client ids of Helix's commands and its console begin.
const OWN_CLIENTS: &str = "helix-";

/// Refuses to store a text that is too long.
pub(crate) fn check(what: &str, text: &str) -> Result<(), ApiError> {
    if text.len() <= MAX_BYTES {
        return Ok(());
    }
    let message = format!("the {what} has {} bytes: shorten it to {MAX_BYTES}", text.len());
    Err(ApiError::new(ResponseError::InvalidRequest, message))
}

/// As much of a text as every client can read.
pub(crate) fn cut(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_BYTES {
        return text.into();
    }
    let end = (0..=MAX_BYTES - CUT.len()).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0);
    format!("{}{CUT}", &text[..end]).into()
}

/// Whether a text may be the result of [`cut`].
pub(crate) fn is_cut(text: &str) -> bool {
    text.ends_with(CUT) && text.len() + char::MAX.len_utf8() > MAX_BYTES
}

/// Whether a client means this stored text: whole, or as it was listed.
pub(crate) fn is_meant(stored: &str, given: &str) -> bool {
    stored == given || (is_cut(given) && cut(stored) == given)
}

/// How a response lists stored texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    /// For Helix's own clients, which copy and delete by what they list.
    Whole,
    Cut,
}

impl Listing {
    pub(crate) fn of(context: &Context, api: ApiKey) -> Self {
        let is_flexible = api.request_header_version(context.version) >= 2;
        if is_flexible && context.session.client_id.starts_with(OWN_CLIENTS) {
            Self::Whole
        } else {
            Self::Cut
        }
    }

    pub(crate) fn text(self, stored: &str) -> StrBytes {
        StrBytes::from_string(if self == Self::Whole { stored.to_owned() } else { cut(stored).into_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_counts_bytes() {
        let (longest, long) = ("x".repeat(32_767), "€".repeat(10_923));
        assert_eq!((check("name", &longest), &*cut(&longest)), (Ok(()), &*longest));
        assert_eq!(check("name", &long).unwrap_err().code, 42);
        assert_eq!(cut(&long), "€".repeat(10_921) + "...");
        assert!(is_meant(&long, &long) && is_meant(&long, &cut(&long)) && !is_meant(&long, "€..."));
    }
}
