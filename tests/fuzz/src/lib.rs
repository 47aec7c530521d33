//! What the fuzz targets share. Each target writes its own seeds when it starts.

pub mod node;
pub mod wire;

use std::fs;
use std::path::{Path, PathBuf};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// Adds `seeds` to the corpus of `target`.
pub fn seed(target: &str, seeds: impl IntoIterator<Item = Vec<u8>>) {
    let corpus = Path::new(CRATE).join("corpus").join(target);
    fs::create_dir_all(&corpus).unwrap();
    for (number, seed) in seeds.into_iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).unwrap();
    }
}

/// The contents of all files below `folder` of the repository whose names end with `suffix`.
pub fn files(folder: &str, suffix: &str) -> Vec<Vec<u8>> {
    let mut pending: Vec<PathBuf> = vec![Path::new(CRATE).join("../..").join(folder)];
    let mut contents = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.to_string_lossy().ends_with(suffix) {
            contents.push(fs::read(path).unwrap());
        }
    }
    assert!(!contents.is_empty(), "{folder} has no file that ends with {suffix}");
    contents
}

/// The files of this name that releases wrote.
pub fn released(name: &str) -> Vec<Vec<u8>> {
    files("tests/released/files", name)
}
