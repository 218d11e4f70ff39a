//! Marks branches that correct code never takes.

/// Panics in builds with debug assertions, so that every test and simulated schedule checks the claim. Other
/// builds continue with the code after the macro, which must do no harm.
#[macro_export]
macro_rules! impossible {
    ($($what:tt)+) => {
        if cfg!(debug_assertions) {
            unreachable!($($what)+);
        }
    };
}

pub use impossible;
