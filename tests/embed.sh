#!/usr/bin/env bash
# Tests that programs outside the workspace can embed a node:
# - The README's program and the examples `service` and `gossip` compile with the dependencies that their text lists.
# - crates/node/examples/embed.rs. Its only Headcount dependency is the path of the `headcount` crate. It
#   joins a running cluster and prints the members and events.
# - tests/released/api, which was written for an earlier release. It compiles unchanged, and prints `ok`.
#
# Takes the path of the program `headcount`, or builds it. With --build, only compiles the programs. With --newest, only
# checks the README's program, `service` and `gossip`, against the newest versions of their dependencies.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"
work=$(mktemp -d)
agent=
trap '[ -z "$agent" ] || kill "$agent" 2>/dev/null; rm -rf "$work"' EXIT

# block LANGUAGE FILE: the first code block in that language, of a page or of a module's comment.
block() { sed -E 's|^//! ?||' "$root/$2" | awk -v fence='```'"$1" '/^```/ { inside = $0 == fence && !seen++; next } inside'; }

# check_copy NAME FILE: checks the program on standard input, with the dependencies that FILE lists. Each program is a
# project of its own, because a workspace would unify their features.
check_copy() {
    local project=$work/copies/$1
    local check=(cargo check --quiet --manifest-path "$project/Cargo.toml" --target-dir "$target/outsider")
    mkdir -p "$project/src"
    cat >"$project/src/main.rs"
    printf '%s\n' '[package]' "name = \"$1\"" 'edition = "2024"' '[workspace]' '[lints.rust]' 'warnings = "deny"' \
        "$(block toml "$2" | sed "s|\.\./headcount/|$root/|")" >"$project/Cargo.toml"
    [ "$mode" = --newest ] || cp "$root/Cargo.lock" "$project"
    "${check[@]}"
    "${check[@]}" --tests
    echo "a copy of the program in $2 compiles"
}

mode=${1:-}
block rust README.md | check_copy readme README.md
for example in crates/node/examples/service.rs crates/fanout/examples/gossip.rs; do
    check_copy "$(basename "$example" .rs)" "$example" <"$root/$example"
done
[ "$mode" != --newest ] || exit 0

# One workspace, so that both share a build.
cp -r "$root/tests/released/api/." "$work"
sed "s|HEADCOUNT_PATH|$root|; s|^\[workspace\]$|&\nmembers = [\"outsider\"]|" \
    "$root/tests/released/api/Cargo.toml" > "$work/Cargo.toml"
mkdir -p "$work/outsider/src"
cp "$root/crates/node/examples/embed.rs" "$work/outsider/src/main.rs"
cat > "$work/outsider/Cargo.toml" <<TOML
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
cargo build --quiet --manifest-path "$work/Cargo.toml" --target-dir "$target/outsider" --workspace \
    --features embed-api/tonic
[ "$mode" != --build ] || exit 0

"$target/outsider/debug/embed-api"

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
