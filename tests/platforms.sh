#!/usr/bin/env bash
# Checks that all crates and the README's tests compile for macOS, and the libraries for Windows. Nothing is linked or
# run, so any host will do.
set -euo pipefail
cd "$(dirname "$0")/.."
macos=aarch64-apple-darwin windows=x86_64-pc-windows-msvc

for platform in $macos $windows; do
    [ -d "$(rustc --print target-libdir --target "$platform")" ] ||
        { echo "the standard library for $platform is missing; run: rustup target add $platform" >&2 && exit 1; }
done

cargo check --target $macos --workspace --all-targets
# The agent, the failover hooks and the end-to-end tests need Unix sockets, signals and process groups.
cargo check --target $windows --workspace --exclude=headcount-{cli,lab,tests}
