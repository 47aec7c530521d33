#!/usr/bin/env bash
# Tests that a program outside the workspace can embed a node. The program is crates/node/examples/embed.rs, whose only
# Headcount dependency is the path of the `headcount` crate. It joins a running cluster and prints the members and events.
#
# Takes the path of the program `headcount`, or builds it. With --build, only compiles the embedding program.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"
work=$(mktemp -d)
agent=
trap '[ -z "$agent" ] || kill "$agent" 2>/dev/null; rm -rf "$work"' EXIT

mode=${1:-}

mkdir "$work/src"
cp "$root/crates/node/examples/embed.rs" "$work/src/main.rs"
cat > "$work/Cargo.toml" <<TOML
[package]
name = "outsider"
version = "0.1.0"
edition = "2024"

[dependencies]
headcount = { path = "$root/crates/node" }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
TOML
# Uses the lock file of the workspace, so that cargo downloads nothing.
cp "$root/Cargo.lock" "$work/Cargo.lock"

headcount="${1:-$target/debug/headcount}"
[ $# -gt 0 ] || cargo build --quiet --manifest-path "$root/Cargo.toml" --package headcount-cli
cargo build --quiet --manifest-path "$work/Cargo.toml" --target-dir "$target/outsider"
[ "$mode" != --build ] || exit 0

# The loop below may read this file before the background job has opened it.
touch "$work/agent.out"
"$headcount" agent --name host --cluster orders --bind 127.0.0.1:0 --http 127.0.0.1:0 \
    > "$work/agent.out" 2> "$work/agent.err" &
agent=$!
for _ in $(seq 300); do
    seed=$(sed -n 's/.*gossip=\([^ ]*\).*/\1/p' "$work/agent.out")
    [ -n "$seed" ] && break
    sleep 0.1
done
timeout 8 "$target/outsider/debug/outsider" "$seed" > "$work/outsider.out" || true
cat "$work/outsider.out"
grep -q host "$work/outsider.out" || { echo "the embedded node did not see the agent \"host\""; exit 1; }
