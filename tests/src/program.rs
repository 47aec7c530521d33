//! Builds and runs the `headcount` program and the examples.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

use crate::parallel::await_turn;

/// Path of the program. Built with the profile of this test, unless `HEADCOUNT_PROGRAM` has the
/// absolute path of one.
pub fn program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    await_turn();
    // Cargo sets the first variable for the tests of the CLI, for which it has built the program.
    let given =
        || ["CARGO_BIN_EXE_headcount", "HEADCOUNT_PROGRAM"].iter().find_map(std::env::var_os);
    PROGRAM.get_or_init(|| match given() {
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
    // target/<profile>/build/<package>/<hash>/out/<test>
    let profile = test.ancestors().nth(5).expect("a target directory");
    let program = profile.join(path);
    if is_fresh(&program, &Path::new(env!("CARGO_MANIFEST_DIR")).join("..")) {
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
fn is_fresh(program: &Path, root: &Path) -> bool {
    let crates = root.join("crates").read_dir().into_iter().flatten().flatten();
    let packages = crates.map(|entry| entry.path()).filter(|path| !path.ends_with("python"));
    let packages = packages.chain([root.join("simulations")]);
    // Only what cargo compiles into the program: it would not build the program again for any other
    // file.
    let is_example = program.parent().is_some_and(|folder| folder.ends_with("examples"));
    let parts = ["Cargo.toml", "src", if is_example { "examples" } else { "scenarios" }];
    let sources = packages.flat_map(|package| parts.map(|part| package.join(part)));
    let mut sources = sources.chain(["Cargo.toml", "Cargo.lock"].map(|file| root.join(file)));
    let built = program.metadata().and_then(|file| file.modified());
    built.is_ok_and(|built| sources.all(|source| last_change(&source) <= Some(built)))
}

/// When a file, or any file below a folder, was last written.
fn last_change(path: &Path) -> Option<SystemTime> {
    match path.read_dir() {
        Ok(entries) => entries.flatten().filter_map(|entry| last_change(&entry.path())).max(),
        Err(_) => path.metadata().and_then(|file| file.modified()).ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, create_dir_all};
    use std::time::Duration;

    use super::*;

    fn write_at(path: &Path, second: u64) {
        create_dir_all(path.parent().unwrap()).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        File::create(path).unwrap().set_modified(time).unwrap();
    }

    #[test]
    fn only_a_later_change_of_its_sources_outdates_a_program() {
        for (program, file, is_source) in [
            ("headcount", "Cargo.lock", true),
            ("headcount", "Cargo.toml", true),
            ("headcount", "crates/cli/Cargo.toml", true),
            ("headcount", "crates/cli/src/agent/page/dom.js", true),
            ("headcount", "simulations/src/lib.rs", true),
            ("headcount", "simulations/scenarios/ring.toml", true),
            ("headcount", "simulations/regressions/late.toml", false),
            ("headcount", "crates/health/proptest-regressions/quorum.txt", false),
            ("headcount", "crates/node/tests/it/main.rs", false),
            ("headcount", "crates/node/examples/embed.rs", false),
            ("headcount", "crates/python/src/lib.rs", false),
            ("examples/embed", "crates/node/examples/embed.rs", true),
            ("examples/embed", "crates/node/src/lib.rs", true),
        ] {
            let root = tempfile::tempdir().unwrap();
            let (root, program) = (root.path(), root.path().join("target/debug").join(program));
            write_at(&root.join(file), 10);
            assert!(!is_fresh(&program, root), "the program is not built");
            write_at(&program, 20);
            assert!(is_fresh(&program, root), "{file}");
            write_at(&root.join(file), 30);
            assert_eq!(is_fresh(&program, root), !is_source, "{file}");
        }
    }
}
