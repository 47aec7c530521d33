//! A node restores a maps file or sets it aside, and never panics.
//!
//! An input is a header line, and then pages with a length of one byte before each. The target adds
//! the hashes, which a fuzzer cannot guess. What follows a length of zero is appended as it is.

#![no_main]

use std::fs;
use std::hint::black_box;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Network;
use headcount_fuzz::seed;
use xxhash_rust::xxh3::xxh3_64;

const PAGE_HEAD_BYTES: usize = 16;

/// The state file and the maps file of a node with an entry and a deletion. A node restores its
/// maps only if its state file says that it has saved them.
static SAVED: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let folder = tempfile::tempdir().unwrap();
    run(folder.path());
    ["state", "state.maps"].map(|name| fs::read(folder.path().join(name)).unwrap())
});

/// Starts a node in this folder, reads and changes its maps, and stops it. Returns the number of
/// entries that it has restored in the map `jobs`.
fn run(folder: &Path) -> usize {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let builder = Node::builder("fuzz").name("a").state_file(folder.join("state"));
        let transport = Network::new(0).bind(([127, 0, 0, 1], 7946).into());
        let node = builder.start_on(transport).await.expect("no maps file prevents a start");
        let complete = tokio::time::timeout(Duration::from_secs(60), node.store().complete());
        complete.await.expect("a single node is complete").expect("the node runs");
        let map = node.store().map("jobs", None);
        let restored = black_box(map.keys()).len();
        // Restored entries may fill the maps.
        let _ = (map.put("kept", "value"), map.put("deleted", "value"), map.delete("deleted"));
        node.shutdown().await;
        restored
    })
}

fn split_header(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1))
}

fn to_file(input: &[u8]) -> Vec<u8> {
    let (header, mut rest) = split_header(input);
    let mut file = header.to_vec();
    while let [length @ 1..=255, more @ ..] = rest {
        let page;
        (page, rest) = more.split_at(more.len().min(usize::from(*length)));
        let length = page.len() as u32;
        file.extend(length.to_le_bytes().into_iter().chain((!length).to_le_bytes()));
        file.extend(xxh3_64(page).to_le_bytes().iter().chain(page));
    }
    file.extend(rest.iter().skip(1));
    file
}

fn to_input(file: &[u8]) -> Vec<u8> {
    let (header, mut rest) = split_header(file);
    let mut input = header.to_vec();
    while let Some((head, more)) = rest.split_first_chunk::<PAGE_HEAD_BYTES>() {
        let page;
        (page, rest) = more.split_at(usize::from(head[0]));
        input.extend(head[..1].iter().chain(page));
    }
    input
}

fn restore(input: &[u8]) -> usize {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("state"), &SAVED[0]).unwrap();
    fs::write(folder.path().join("state.maps"), to_file(input)).unwrap();
    run(folder.path())
}

libfuzzer_sys::fuzz_target!(
    init: {
        let input = to_input(&SAVED[1]);
        assert_eq!(restore(&input), 1, "the seed is restored");
        seed("maps_file", [input]);
    },
    |input: &[u8]| {
        black_box(restore(input));
    }
);
