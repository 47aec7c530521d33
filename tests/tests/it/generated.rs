//! Checks that the checked-in Rust code matches the `.proto` files. So `headcount-wire` builds
//! without a build script and without protoc.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

const COMMAND: &str = "HEADCOUNT_REGENERATE=1 cargo test -p headcount-tests --features system-tests --test it generated";

#[test]
fn generated_code_matches_the_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let checked_in = root.join("crates/wire/src/generated/headcount.v1.rs");
    let fresh = generate(&root.join("proto"));

    if env::var_os("HEADCOUNT_REGENERATE").is_some() {
        fs::write(&checked_in, &fresh).unwrap();
    }
    let current = fs::read_to_string(&checked_in).unwrap_or_default();
    assert!(current == fresh, "{} is not up to date; run: {COMMAND}", checked_in.display());
}

fn generate(proto: &Path) -> String {
    let files: Vec<PathBuf> = ["table", "datagram", "stream", "store", "request", "keys"]
        .map(|name| proto.join(format!("headcount/v1/{name}.proto")))
        .into();
    let descriptors = protox::compile(files, [proto]).unwrap();

    let out = env::temp_dir().join(format!("headcount-generated-{}", process::id()));
    fs::create_dir_all(&out).unwrap();
    prost_build::Config::new()
        .btree_map(["."])
        .bytes(["CallRequest.body", "MovedValue.value", "OwnerCall.body"])
        .out_dir(&out)
        .compile_fds(descriptors)
        .unwrap();
    let generated = fs::read_to_string(out.join("headcount.v1.rs")).unwrap();
    fs::remove_dir_all(&out).unwrap();
    generated
}
