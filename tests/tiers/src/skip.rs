//! The one way in which a test of this workspace is skipped.

use std::fmt::Display;
use std::io::Write;

/// Reports that the calling test cannot run on this machine. The test then returns.
///
/// `needs` completes "it needs ...", and says what to install:
/// `return skip("nginx (apt install nginx)")`. The line appears in the output of a plain
/// `cargo test`. Only tests of the feature `system-tests` may call this.
///
/// # Panics
///
/// With `CI=true`, where no test may pass without running.
#[track_caller]
pub fn skip(needs: impl Display) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let is_ci = std::env::var("CI").is_ok_and(|value| matches!(value.as_str(), "true" | "1"));
    assert!(!is_ci, "{test} needs {needs}. With CI=true, no test may be skipped");
    // The test harness captures `eprintln!` and hides it if the test passes. It does not capture
    // this write.
    let line = format!("SKIPPED {test}: it needs {needs}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    #[test]
    fn a_skip_is_visible_and_fails_in_ci() {
        const NAME: &str = "skip::tests::a_skip_is_visible_and_fails_in_ci";
        if std::env::var_os("HEADCOUNT_TEST_SKIP").is_some() {
            return super::skip("a tool");
        }
        let run = |ci| {
            let mut test = Command::new(std::env::current_exe().expect("the test has a path"));
            test.arg(NAME).env("HEADCOUNT_TEST_SKIP", "1").env("CI", ci);
            test.output().expect("the test runs")
        };
        let skipped = run("");
        assert!(skipped.status.success(), "{skipped:?}");
        let shown = String::from_utf8_lossy(&skipped.stderr);
        assert_eq!(shown, format!("SKIPPED {NAME}: it needs a tool\n"));
        assert!(!run("true").status.success());
    }
}
