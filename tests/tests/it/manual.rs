//! The manual: its first commands work, and its links and paths lead somewhere.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use headcount::Node;
use headcount::keys::Ticket;
use headcount_tests::{program, skip};

use crate::snippets::MARKER;

const FIRST_PAGES: [&str; 2] =
    [include_str!("../../../README.md"), include_str!("../../../docs/run.md")];

/// Commands that this test skips, because they only run the tests or build the program.
const ELSEWHERE: [&str; 2] = ["tests/run", "cargo install --locked --path crates/cli"];

#[cfg(feature = "system-tests")]
#[test]
fn the_commands_of_the_first_pages_work_in_a_shell() {
    let ports = ["127.0.0.1:7946", "127.0.0.1:7947", "127.0.0.1:8946", "127.0.0.1:8947"];
    if let Some(taken) = ports.iter().find(|port| TcpListener::bind(port).is_err()) {
        return skip(format!("{taken}, which another program uses"));
    }
    FIRST_PAGES.into_iter().for_each(run_commands);
}

/// Runs the commands of one page in one shell, in a directory that has the scenarios as a clone
/// does.
fn run_commands(page: &str) {
    let blocks = page.split("```sh\n").skip(1).filter_map(|text| text.split("```").next());
    let lines = blocks.flat_map(str::lines).filter(|line| !ELSEWHERE.contains(line));
    let commands: Vec<String> =
        lines.map(|line| line.replace("cargo run -- ", "headcount ")).collect();
    assert!(commands.len() >= 8, "only {commands:?}");
    let unknown = commands.iter().find(|line| line.starts_with("cargo"));
    assert_eq!(unknown, None, "nobody tests it");

    // The shell ends at the first failure, and ends the agents that it has started. Not all shells
    // know their jobs within $( ).
    let end_agents = "trap 'jobs -p >jobs; kill $(cat jobs) 2>/dev/null || true; wait' EXIT";
    let script = format!("{end_agents}\n{}", commands.join("\n"));
    let folder = program().parent().expect("a file has a folder").to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([folder].into_iter().chain(std::env::split_paths(&path)));
    let dir = tempfile::tempdir().expect("a directory");
    std::os::unix::fs::symlink(project().join("simulations"), dir.path().join("simulations"))
        .expect("a link");
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(dir.path()).env("PATH", path.expect("paths"));
    let ended = shell.output().expect("a shell");
    let [output, problem] = [ended.stdout, ended.stderr].map(String::from_utf8_lossy_owned);
    assert!(ended.status.success(), "{output}\n{problem}");
}

/// Evaluates code, and asserts that the page contains the same code.
macro_rules! quoted_from {
    ($page:expr, $code:expr) => {{
        let dense = |text: &str| text.split_whitespace().collect::<String>();
        assert!(
            dense($page).contains(&dense(stringify!($code))),
            "not on the page: {}",
            stringify!($code)
        );
        $code
    }};
}

/// All that a command line prints.
fn output_of(line: &str, ticket: &str) -> [String; 2] {
    let mut command = Command::new(program());
    command.args(line.split(' ').skip(1)).env("HEADCOUNT_TICKET", ticket);
    let ended = command.output().expect("the program runs");
    [ended.stdout, ended.stderr].map(String::from_utf8_lossy_owned)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readme_inspects_the_node_that_it_embeds() {
    let (readme, command) = (FIRST_PAGES[0], "headcount members --node HOST:PORT");
    assert!(readme.contains(&format!("`{command}`")));
    let node =
        quoted_from!(readme, Node::builder("orders").name("orders-1").bind("127.0.0.1:0").start());
    let node = node.await.expect("it starts");
    let [shown, error] = output_of(&command.replace("HOST:PORT", &node.address().to_string()), "");
    assert!(shown.contains("orders  1 member") && shown.contains("orders-1"), "{shown}{error}");
    assert_eq!(node.members().iter().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_service_accepts_the_ticket_that_the_guide_links_to()
-> Result<(), Box<dyn std::error::Error>> {
    let example = include_str!("../../../crates/node/examples/service.rs");
    let command =
        &FIRST_PAGES[1][FIRST_PAGES[1].find("headcount ticket --new").expect("a command")..];
    // The seeds of the page are other hosts.
    let (command, _) = command.split_once(" --seed").expect("seeds");
    let seed = TcpListener::bind("127.0.0.1:0")?;
    let [text, _] = output_of(&format!("{command} --seed {}", seed.local_addr()?), "");

    let ticket = text.trim().to_owned();
    let builder =
        quoted_from!(example, Node::builder(ticket.parse::<Ticket>()?.cluster).ticket(ticket));
    let node = builder.bind("127.0.0.1:0").start().await?;
    let [view, error] =
        output_of(&format!("headcount view --json --node {}", node.address()), &text);
    assert!(view.contains(r#""cluster": "production""#), "{view}{error}");

    let refused = Node::builder("orders").ticket(text).bind("127.0.0.1:0").start().await;
    assert!(refused.is_err_and(|error| error.to_string().contains("\"production\"")));
    Ok(())
}

pub(crate) fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths =
        fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let ours = paths
        .filter(|path| ![".git", "target", "node_modules"].iter().any(|it| path.ends_with(it)));
    ours.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

pub(crate) fn pages(folder: &Path) -> Vec<PathBuf> {
    let files = files(folder).into_iter();
    files.filter(|path| path.extension().is_some_and(|it| it == "md")).collect()
}

/// The text of a page without its code blocks.
fn prose(page: &Path) -> String {
    fs::read_to_string(page).expect("text").split("```").step_by(2).collect()
}

fn has_anchor(page: &Path, anchor: &str) -> bool {
    prose(page).lines().filter(|line| line.starts_with('#')).any(|heading| {
        let words = heading.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-");
        words.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut followed, mut broken) = (0, Vec::new());
    for page in pages(&project()) {
        let text = prose(&page);
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            followed += 1;
            if !target.exists() || (!anchor.is_empty() && !has_anchor(&target, anchor)) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(followed > 100 && broken.is_empty(), "of {followed} links: {broken:#?}");
}

#[test]
fn every_path_that_a_page_names_exists() {
    let roots =
        ["benchmarks/", "crates/", "deploy/", "docs/", "examples/", "simulations/", "tests/"];
    // Capitals stand for what the reader fills in.
    let is_literal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "/._-@".contains(c);
    let mut missing = Vec::new();
    for page in pages(&project()) {
        let text = prose(&page);
        let words = text.split('`').skip(1).step_by(2).flat_map(str::split_whitespace);
        for path in words.filter(|word| roots.iter().any(|root| word.starts_with(root))) {
            let exists = project().join(path).exists() || page.with_file_name(path).exists();
            if !exists && path.chars().all(is_literal) {
                missing.push(format!("{}: {path}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// The source files that a text names in backticks, without patterns and absolute paths.
fn source_names(text: &str) -> impl Iterator<Item = &str> {
    const EXTENSIONS: [&str; 8] = [".rs", ".py", ".pyi", ".js", ".mjs", ".go", ".proto", ".sh"];
    let is_separator = |letter: char| letter.is_whitespace() || ":,=()".contains(letter);
    let spans = text.split('`').skip(1).step_by(2);
    spans
        .flat_map(move |span| span.split(is_separator))
        .filter(|word| EXTENSIONS.iter().any(|extension| word.ends_with(extension)))
        .filter(|word| !word.starts_with('/') && !word.contains('*'))
}

/// A name may be relative to its page, or be the end of a path, such as `links/reach.rs`. The test
/// of the links checks the files that a page links to.
#[test]
fn every_source_file_that_a_page_names_exists() {
    let written_by_the_reader = ["role.sh"];
    let files = files(&project());
    let mut checked = 0;
    let mut missing = Vec::new();
    for page in pages(&project()) {
        let text = prose(&page);
        for name in source_names(&text).filter(|name| !written_by_the_reader.contains(name)) {
            checked += 1;
            let is_beside_page = page.with_file_name(name).is_file();
            if !is_beside_page && !files.iter().any(|file| file.ends_with(name)) {
                missing.push(format!("{}: {name}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "no such file; correct the page: {missing:#?}");
    assert!(checked >= 50, "only {checked} names");
}

/// A crate compiles the recipes of its README, and this package compiles those of all other pages.
/// An excerpt is compiled in its source.
#[test]
fn every_rust_recipe_is_compiled_with_unused_results_denied() {
    let mut checked = 0;
    for page in pages(&project()) {
        let text = fs::read_to_string(&page).expect("text");
        let is_rust = |line: &&str| {
            ["```rust", "```ignore"].iter().any(|fence| line.trim().starts_with(fence))
        };
        let after_lines = std::iter::once("").chain(text.lines()).zip(text.lines());
        let own = after_lines.filter(|(previous, _)| !previous.trim().starts_with(MARKER));
        let fences = Vec::from_iter(own.map(|(_, line)| line).filter(is_rust));
        if fences.is_empty() {
            continue;
        }
        let name =
            page.strip_prefix(project()).expect("a page of the project").display().to_string();
        assert!(
            !fences.iter().any(|fence| fence.contains("ignore")),
            "{name} has an ignored recipe"
        );
        let (source, path) = match name.as_str() {
            _ if name.starts_with("crates/") => (page.with_file_name("src/lib.rs"), "README.md"),
            _ => (project().join("tests/src/lib.rs"), &*name),
        };
        let source = fs::read_to_string(source).expect("text");
        assert!(source.contains(&format!("../{path}\")")), "nothing compiles {name}");
        assert!(source.contains("deny(unused_must_use)"), "{name} may ignore results");
        checked += 1;
    }
    assert!(checked >= 8, "only {checked} pages have recipes");
}
