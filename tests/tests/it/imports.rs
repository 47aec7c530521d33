//! Enforces the layers of each crate: a module imports only from lower layers, so there is no
//! cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Each paragraph names a folder, and then lists its layers from the top, one on each line.
const LAYERS: &str = "\
crates/swim/src
    engine
    contact detector spread stream_protocol quorum facts reconnect leave store_news view will
    shared event
    lifecycle member
    config logging optional_time stats timers transport

crates/swim/src/engine
    incoming outgoing commands queries
    upkeep
    apply

crates/swim/src/detector
    inputs outputs
    name_conflict
    observers probe verification
    condition parts suspicion
    links rejoin
    base
    conclusion local_health own_history query_sender records
    timing

crates/node/src
    internal
    testing
    start
    driver
    net
    status ownership
    handle
    store
    files rpc seeds
    published
    diagnosis
    presence transport
    base

crates/node/src/store
    flush map task
    backup delivery map_notes members refresh session topic
    saving transfer
    first_sync
    behind compare
    replica
    downloads initial link status

crates/node/src/store/saving
    schedule
    saver
    check restore
    file
    room

crates/node/src/ownership/owned_map
    calls
    moves
    entries

crates/node/src/ownership/rounds
    answers questions
    peer permit

crates/node/src/diagnosis
    watchers
    rules
    alone cluster notes old_release seeds
    reports
    finding
    kind remedy

crates/node/src/rpc
    client
    dial
    pool
    attempt
    in_flight
    service
    peers request
    capacity
    admission
    answer_times backlog counts progress

crates/node/src/net/streams
    incoming outgoing
    faults inspections operations unauthenticated

crates/store/src
    subscription
    map_cursor map_watch watch
    store
    news
    message
    forgotten shared snapshot topic
    content error
    item limits rules span

crates/arbiter/src
    slow_disk_tests
    elections
    start
    restart voter
    hand_over lost_logs members progress
    lag leader raft_election
    published shared voter_file
    client running
    dialer storage
    disk snapshots
    appends latency
    network
    contact message
    age known_logs log_isolation problem state voters
    runtime

crates/cli/src
    help local ui
    agent commands lead messaging report sim watch
    client filter runner
    show
    assessment tag
    api
    output
    child log_queue signals
    failure input main version

crates/failover/src
    service watch
    action duty record retry

simulations/src/simulation
    cluster
    campaigns fault_log stores streams view_sampler wills
    world
    translation
    node
    frozen_processes slow_processes
    action
    addresses clock counters event_queue hooks trace_hash
";

type Segments = Vec<String>;

/// Collects the paths in `use` items, code and macro bodies, without those of items for tests.
fn collect(tokens: TokenStream, prefix: &[String], found: &mut Vec<Segments>) {
    let (mut path, mut colons) = (Segments::new(), 0);
    let mut tokens = tokens.into_iter();
    while let Some(token) = tokens.next() {
        match token {
            TokenTree::Punct(punct) if punct.as_char() == ':' => {
                colons += 1;
                continue;
            }
            TokenTree::Ident(name) if colons == 2 => path.push(name.to_string()),
            TokenTree::Group(list) if colons == 2 => {
                collect(list.stream(), &std::mem::take(&mut path), found);
            }
            other => {
                found.extend(Some(std::mem::take(&mut path)).filter(|path| path.len() > 1));
                match other {
                    TokenTree::Ident(name) => path = [prefix, &[name.to_string()]].concat(),
                    TokenTree::Group(group) if group.to_string() == "[cfg (test)]" => {
                        tokens.find(ends_item);
                    }
                    TokenTree::Group(group) => collect(group.stream(), &[], found),
                    _ => {}
                }
            }
        }
        colons = 0;
    }
    found.extend(Some(path).filter(|path| path.len() > 1));
}

fn ends_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        token => token.to_string() == ";",
    }
}

/// The paths that the source of `module` names, from the root of its crate.
fn paths(source: &str, module: &[String]) -> Vec<Segments> {
    let mut found = Vec::new();
    collect(source.parse().expect("Rust"), &[], &mut found);
    let resolve = |path: Segments| {
        let mut resolved = module.to_vec();
        for segment in path {
            match segment.as_str() {
                "crate" => resolved.clear(),
                "super" => drop(resolved.pop()),
                "self" => {}
                _ => resolved.push(segment),
            }
        }
        resolved
    };
    found.into_iter().map(resolve).collect()
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(_) if path.ends_with("tests") => Vec::new(),
        Ok(entries) => entries.flat_map(|entry| files(&entry.expect("an entry").path())).collect(),
        Err(_) if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("tests.rs") => {
            vec![path.to_owned()]
        }
        Err(_) => Vec::new(),
    }
}

fn module_of(path: &Path) -> Segments {
    let path = path.with_extension("");
    let names = path.iter().rev().map(|name| name.to_string_lossy().into_owned());
    let below_src = names.take_while(|name| name != "src");
    let mut module: Segments = below_src.filter(|name| name != "mod" && name != "lib").collect();
    module.reverse();
    module
}

/// For each file or folder directly in `folder`, the others that it imports.
fn imports(folder: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let root = module_of(folder);
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    // The names that the root exports, and their modules.
    let mut exported = BTreeMap::new();
    for file in files(folder) {
        let module = module_of(&file);
        let paths = paths(&fs::read_to_string(&file).expect("text"), &module);
        let inside = paths.iter().filter_map(|path| path.strip_prefix(&root[..]));
        let ends = inside.filter_map(|path| Some((path.last()?.clone(), path.first()?.clone())));
        match module.get(root.len()) {
            Some(name) => imports.entry(name.clone()).or_default().extend(ends.map(|(_, of)| of)),
            None => exported.extend(ends),
        }
    }
    let modules: BTreeSet<String> = imports.keys().cloned().collect();
    for (module, named) in &mut imports {
        let owner = |name| modules.get(name).or_else(|| modules.get(exported.get(name)?));
        *named = named.iter().filter_map(owner).filter(|it| *it != module).cloned().collect();
    }
    imports
}

#[test]
fn modules_import_only_from_lower_layers() {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut wrong = Vec::new();
    for paragraph in LAYERS.split("\n\n") {
        let (folder, layers) = paragraph.split_once('\n').expect("a folder and its layers");
        let depth = |module: &str| {
            layers.lines().position(|layer| layer.split_whitespace().any(|name| name == module))
        };
        let imports = imports(&project.join(folder));
        let listed: BTreeSet<&str> = layers.split_whitespace().collect();
        assert_eq!(listed, imports.keys().map(String::as_str).collect(), "modules of {folder}");
        for (module, imported) in &imports {
            let not_lower = imported.iter().filter(|other| depth(other) <= depth(module));
            wrong.extend(not_lower.map(|other| format!("{folder}: {module} imports {other}")));
        }
    }
    assert!(wrong.is_empty(), "against the layers in `LAYERS`: {wrong:#?}");
}

/// The scanner sees no import of `FailureDetector`, because the root of the folder defines it.
#[test]
fn the_parts_of_the_detector_and_their_base_do_not_name_the_detector() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/swim/src/detector");
    for part in ["links", "rejoin", "records", "base.rs", "own_history.rs"] {
        for file in files(&folder.join(part)) {
            let source = fs::read_to_string(&file).expect("text");
            assert!(!source.contains("FailureDetector"), "{}", file.display());
        }
    }
}

/// A method of `Store` can call any part of the store, and the scanner sees no method calls.
#[test]
fn the_parts_of_the_store_do_not_name_the_store() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/node/src/store");
    let above_the_parts = "backup flush map map_notes members refresh session task topic";
    for file in files(&folder) {
        let module = module_of(&file);
        let is_part =
            module.get(1).is_some_and(|it| !above_the_parts.split(' ').any(|name| name == it));
        let paths = paths(&fs::read_to_string(&file).expect("text"), &module);
        let names_store = paths.iter().any(|path| *path == ["store", "Store"]);
        assert!(!(is_part && names_store), "{}", file.display());
    }
}

#[test]
fn the_import_scanner_finds_every_form_of_path_outside_test_code() {
    let source = "use crate::{a::A, b}; use self::c::C; #[cfg(test)] mod tests { use crate::t; }
        macro_rules! m { () => { $crate::d::f() } } fn f(x: super::super::e::E) { child::g() }";
    let found = paths(source, &["top".to_owned(), "file".to_owned()]);
    let found: Vec<String> = found.iter().map(|path| path.join("::")).collect();
    assert_eq!(found, ["a::A", "b", "top::file::c::C", "d::f", "e::E", "top::file::child::g"]);
}

/// A parent module and its descendants may import each other.
#[test]
fn no_two_files_of_the_cli_import_each_other() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/cli/src");
    let mut named: BTreeMap<Segments, Vec<Segments>> = BTreeMap::new();
    for file in files(&folder) {
        let module = module_of(&file);
        let paths = paths(&fs::read_to_string(&file).expect("text"), &module);
        named.insert(module, paths);
    }

    let file_of = |path: &[String]| {
        named.keys().rfind(|module| path.starts_with(module)).expect("at least the root")
    };
    let mut imports = BTreeSet::new();
    for (module, paths) in &named {
        for path in paths {
            // A name that a module exports belongs to the child that defines it.
            let parent = file_of(path);
            let name = path.get(parent.len());
            let same_name = named[parent].iter().filter(|source| source.last() == name);
            let mut sources = same_name.map(|source| file_of(source));
            let child = sources.find(|file| file.len() > parent.len() && file.starts_with(parent));
            imports.insert((module, child.unwrap_or(parent)));
        }
    }

    let mutual: Vec<String> = imports
        .iter()
        .filter(|&&(one, other)| one < other && imports.contains(&(other, one)))
        .filter(|(one, other)| !other.starts_with(one))
        .map(|(one, other)| format!("{} and {}", one.join("::"), other.join("::")))
        .collect();
    assert!(mutual.is_empty(), "these import each other: {mutual:#?}");
}
