//! Builds and runs the `headcount` program and the examples.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

use crate::parallel::await_turn;

/// Path of the program. Built with the profile of this test, unless `HEADCOUNT_PROGRAM` has the absolute path of one.
pub fn program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    await_turn();
    PROGRAM.get_or_init(|| match std::env::var_os("HEADCOUNT_PROGRAM") {
        Some(path) => path.into(),
        None => build("headcount", &["--package", "headcount-cli", "--bin", "headcount"]),
    })
}

/// Path of a package's example. Built with the profile of this test.
pub fn example(package: &str, name: &str) -> PathBuf {
    await_turn();
    build(&format!("examples/{name}"), &["--package", package, "--example", name])
}

/// Builds with these cargo flags unless the result is up to date. `path` is relative to the
/// directory of the test's profile.
fn build(path: &str, flags: &[&str]) -> PathBuf {
    let test = std::env::current_exe().expect("the test binary has a path");
    // target/<profile>/deps/<test>
    let profile = test.parent().and_then(Path::parent).expect("a target directory");
    let program = profile.join(path);
    if is_fresh(&program) {
        return program;
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet"]).args(flags);
    cargo.args(["--profile", if profile.ends_with("release") { "release" } else { "test" }]);
    cargo.arg("--target-dir").arg(profile.parent().expect("a target directory"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    assert!(cargo.status().expect("cargo runs").success(), "{path} does not build");
    program
}

/// Whether the program is newer than all sources. A test of the whole workspace has already built
/// it, and building it alone would compile many dependencies again with other features.
fn is_fresh(program: &Path) -> bool {
    let built = program.metadata().and_then(|file| file.modified());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let changed = ["crates", "simulations/src"].map(|dir| newest_source(&root.join(dir)));
    built.is_ok_and(|built| changed.into_iter().flatten().all(|changed| changed <= built))
}

fn newest_source(dir: &Path) -> Option<SystemTime> {
    let entries = dir.read_dir().ok()?.flatten().map(|entry| entry.path());
    let newest = |path: PathBuf| match path.is_dir() {
        true => newest_source(&path),
        false => path.metadata().and_then(|file| file.modified()).ok(),
    };
    // These are no part of the program, so cargo does not build it again when they change.
    let is_source = |path: &PathBuf| !path.ends_with("crates/python") && !path.ends_with("tests");
    entries.filter(is_source).filter_map(newest).max()
}
