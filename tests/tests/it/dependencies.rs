//! Limits the number of dependencies, because each one lengthens a newcomer's first build.

use std::collections::BTreeSet;
use std::process::Command;

/// The crates that a package needs, itself included, with their versions.
fn crates(package: &str) -> BTreeSet<String> {
    let mut command = Command::new(env!("CARGO"));
    command.args(["tree", "--offline", "--package", package, "--edges", "normal,build"]);
    let listed = command.args(["--prefix", "none"]).output().expect("cargo runs");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let words = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    String::from_utf8_lossy(&listed.stdout).lines().map(words).collect()
}

/// 30 of these crates are cryptography, 4 decode text, and 2 encode the values of named maps. 34 of the
/// program's are the consensus of the voters.
#[test]
fn the_program_and_the_library_need_few_crates() {
    for (package, most) in [("headcount-cli", 226), ("headcount", 107)] {
        let needed = crates(package);
        assert!(needed.len() <= most, "{package} needs {}: {needed:#?}", needed.len());
    }
}

/// The crates of a build with these flags, each with its features.
fn tree(flags: &[&str]) -> BTreeSet<String> {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    command.args(["tree", "--offline", "--prefix", "none"]);
    let listed = command.args(["--format", "{p} [{f}]"]).args(flags).output().expect("cargo runs");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    String::from_utf8_lossy(&listed.stdout).lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn a_plain_build_reuses_a_build_of_the_program_alone() {
    let alone = tree(&["--edges", "normal,build", "--package", "headcount-cli"]);
    let plain = tree(&["--edges", "normal,build"]);
    let rebuilt: Vec<_> = alone.difference(&plain).collect();
    assert!(rebuilt.is_empty(), "the workspace enables more features of {rebuilt:#?}");
}

/// Cargo would build such a crate with another profile. All macros, and all crates that use them,
/// would then be built again after `cargo run`.
#[test]
fn no_test_of_the_readme_links_a_dependency_of_the_proc_macros() {
    let linked = tree(&["--workspace", "--edges", "normal,dev,no-proc-macro"]);
    assert!(linked.iter().any(|line| line.starts_with("proptest ")), "{linked:#?}");
    assert_eq!(linked.iter().find(|line| line.starts_with("unicode-ident ")), None);
}
