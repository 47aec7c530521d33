//! The version and the commit of this build.

use std::sync::{LazyLock, OnceLock};

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Set by the binary, so that a new commit does not recompile this library.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// Names the commit that `--version` and the metrics report. Call it before [`main`](crate::main).
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub(crate) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}

/// What `--version` prints after the name. Scripts read the version as the second word of a single
/// line.
pub(crate) fn with_commit() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{VERSION} ({})", commit()));
    &TEXT
}
