//! Notes about a valid configuration.

/// A note for the operator about a valid configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The text, with the place of the value.
    pub text: String,
    /// Whether the configuration is probably not what the operator wants.
    pub is_warning: bool,
}

impl Note {
    pub(super) fn info(text: String) -> Self {
        Self { text, is_warning: false }
    }

    pub(super) fn warning(text: String) -> Self {
        Self { text, is_warning: true }
    }
}
