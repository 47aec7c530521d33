#!/usr/bin/env bash
# Checks that all crates compile for macOS, and the libraries for Windows. Nothing is linked or run, so any host will do.
set -euo pipefail
cd "$(dirname "$0")/.."
macos=aarch64-apple-darwin windows=x86_64-pc-windows-msvc

for platform in $macos $windows; do
    [ -d "$(rustc --print target-libdir --target "$platform")" ] ||
        { echo "the standard library for $platform is missing; run: rustup target add $platform" >&2 && exit 1; }
done

# The end-to-end tests need Linux namespaces.
crates=(--workspace --exclude headcount-tests --exclude headcount-skip)
cargo check --target $macos "${crates[@]}"
# The agent and the failover hooks need Unix sockets, signals and process groups.
cargo check --target $windows "${crates[@]}" --exclude headcount-cli --exclude headcount-lab
