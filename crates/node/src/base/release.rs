//! The releases that can share a cluster with this one.

use std::sync::LazyLock;

/// The release of this library.
pub(crate) const CURRENT: &str = env!("CARGO_PKG_VERSION");

/// The oldest release from which a cluster upgrades one member at a time.
pub const PREVIOUS: &str = "0.3.0";

/// The remedy for nodes whose releases are too far apart. Either of them may be the older one.
pub static REMEDY: LazyLock<String> = LazyLock::new(|| {
    format!(
        "upgrade the older members through each release in turn, up to {PREVIOUS}; or stop all \
         members, and start them with the same release"
    )
});

/// The numbers of a release, by which releases are ordered. As text, 0.1.10 would come before 0.1.9.
pub fn numbers(release: &str) -> Vec<u32> {
    release.split(|it: char| !it.is_ascii_digit()).map_while(|it| it.parse().ok()).collect()
}

/// Whether a release is older than [`PREVIOUS`].
pub fn is_too_old(release: &str) -> bool {
    numbers(release) < numbers(PREVIOUS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_before_the_previous_one_are_too_old() {
        assert!(["0.1.9", "0.1.12", "0.2.0"].into_iter().all(is_too_old));
        assert!(![PREVIOUS, CURRENT, "1.0.0-rc.1", "10.0.0"].into_iter().any(is_too_old));
    }
}
