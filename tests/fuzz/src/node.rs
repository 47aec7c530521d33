//! Starts a node from a file. Its network is in memory, so no address in the file is ever
//! contacted.

use std::fs;
use std::hint::black_box;
use std::path::PathBuf;
use std::time::Duration;

use headcount::testing::Network;
use headcount::{Builder, Node};

/// Runs a node with a file of these contents, which `setting` configures. Returns the file as the
/// node leaves it, or `None` if the node refuses the file.
pub fn run_with_file(contents: &[u8], setting: fn(Builder, PathBuf) -> Builder) -> Option<Vec<u8>> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    fs::write(&path, contents).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        // The cluster and the name in the files of the releases.
        let builder = setting(Node::builder("released").name("r1"), path.clone());
        let node =
            builder.start_on(Network::new(0).bind(([127, 0, 0, 1], 7946).into())).await.ok()?;
        // A command that builds on the restored stamps and epochs. A full list of bans may refuse
        // it.
        let _ = node.evict("r4", Duration::from_secs(60), "").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        black_box(node.reliability());
        node.shutdown().await;
        Some(fs::read(&path).unwrap())
    })
}

/// The files of this name that releases wrote, and what this version makes of them.
pub fn seeds(name: &str, setting: fn(Builder, PathBuf) -> Builder) -> Vec<Vec<u8>> {
    let both = |old: Vec<u8>| [run_with_file(&old, setting).expect("a released file is read"), old];
    crate::released(name).into_iter().flat_map(both).collect()
}
