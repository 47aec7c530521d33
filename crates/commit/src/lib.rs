//! The git commit that the `headcount` binary is built from.
//!
//! This crate is internal to the binary, and is not meant for users.
//!
//! This is a macro because a build script would recompile its whole package, and all that depend on
//! it, after every commit. The macro recompiles only the target that calls it.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Names the commit in a build without git history.
const VARIABLE: &str = "HEADCOUNT_BUILD_COMMIT";

/// The path of the calling package in Headcount's repository.
const PACKAGE: &str = "crates/cli/";

/// Expands to the commit as a `&'static str`: `HEADCOUNT_BUILD_COMMIT` if that is set, otherwise
/// the abbreviated hash, with `-dirty` if tracked files differ from it, otherwise `unknown`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let given = std::env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let (commit, files) = given
        .map(|commit| (commit, Vec::new()))
        .or_else(|| head(&package))
        .unwrap_or_else(|| ("unknown".to_owned(), Vec::new()));
    // The unused constants add nothing to the binary. They make cargo recompile it when their
    // sources change.
    let mut code = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    for file in files.iter().filter_map(|file| file.to_str()) {
        code += &format!("const _: &[u8] = include_bytes!({file:?});");
    }
    format!("{{ {code} {commit:?} }}").parse().expect("valid Rust")
}

/// The commit that is checked out, and files of which at least one changes with it.
fn head(package: &Path) -> Option<(String, Vec<PathBuf>)> {
    // Sources that were copied into another project's repository must not report that project's
    // commit.
    git(package, &["rev-parse", "--show-prefix"]).filter(|prefix| prefix == PACKAGE)?;
    let hash = git(package, &["rev-parse", "--short=7", "HEAD"])?;
    let changes = git(package, &["status", "--porcelain", "--untracked-files=no"])?;
    let branch = git(package, &["rev-parse", "--symbolic-full-name", "HEAD"])?;
    // A packed branch has no file until its next commit, which the reflog shows.
    let files = ["HEAD", &branch, "logs/HEAD", "reftable/tables.list"]
        .into_iter()
        .filter_map(|name| git(package, &["rev-parse", "--git-path", name]))
        .filter_map(|path| package.join(path).canonicalize().ok())
        .collect();
    Some((if changes.is_empty() { hash } else { hash + "-dirty" }, files))
}

fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    let output =
        git.arg("--no-optional-locks").args(arguments).current_dir(folder).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(all(test, feature = "system-tests"))]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_commit_follows_the_checkout_and_a_watched_file_changes_with_it() {
        let root = tempfile::tempdir().expect("a folder");
        let package = root.path().join(PACKAGE);
        fs::create_dir_all(&package).expect("a folder");
        if git(&package, &["--version"]).is_none() {
            return headcount_tiers::skip("git (apt install git)");
        }
        let run = |line: &str| {
            let line = format!("-c user.name=test -c user.email= -c commit.gpgsign=false {line}");
            git(root.path(), &line.split(' ').collect::<Vec<_>>()).expect("git succeeds")
        };
        assert_eq!(head(&package), None);

        run("init");
        fs::write(package.join("file"), "first").expect("written");
        run("add .");
        run("commit -m first");
        assert_eq!(head(&root.path().join("crates")), None);
        for change in ["commit --allow-empty -m second", "checkout --detach HEAD~"] {
            run("pack-refs --all");
            let (_, files) = head(&package).expect("a commit");
            let contents = || files.iter().map(|file| fs::read(file).ok()).collect::<Vec<_>>();
            let before = contents();
            run(change);
            assert_ne!(contents(), before, "{change}");
            assert_eq!(head(&package).expect("a commit").0, run("rev-parse --short=7 HEAD"));
        }

        fs::write(package.join("file"), "edited").expect("written");
        assert!(head(&package).expect("a commit").0.ends_with("-dirty"));
    }
}
