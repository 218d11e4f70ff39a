//! Fault injection: bugs that can be switched on to see whether the tests catch them. Only builds with debug
//! assertions or `--cfg helix_planted` contain them.

/// Whether the environment variable `HELIX_PLANTED` selects this bug.
#[cfg(any(debug_assertions, helix_planted))]
pub(crate) fn planted(bug: &str) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("HELIX_PLANTED").ok()).as_deref() == Some(bug)
}

/// Never.
#[cfg(not(any(debug_assertions, helix_planted)))]
#[inline(always)]
pub(crate) const fn planted(_bug: &str) -> bool {
    false
}
