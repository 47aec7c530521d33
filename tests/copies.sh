#!/usr/bin/env bash
# Tests that copies of the README's program and of the examples `service` and `gossip` compile outside the workspace,
# with the newest versions of the dependencies that their text lists.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# block LANGUAGE FILE: the first code block in that language, of a page or of a module's comment.
block() { sed -E 's|^//! ?||' "$root/$2" | awk -v fence='```'"$1" '/^```/ { inside = $0 == fence && !seen++; next } inside'; }

# check_copy NAME FILE: checks the program on standard input, with the dependencies that FILE lists. Each program is a
# project of its own, because a workspace would unify their features.
check_copy() {
    local project=$work/$1
    local check=(cargo check --quiet --manifest-path "$project/Cargo.toml" --target-dir "$target/outsider")
    mkdir -p "$project/src"
    cat >"$project/src/main.rs"
    printf '%s\n' '[package]' "name = \"$1\"" 'edition = "2024"' '[workspace]' '[lints.rust]' 'warnings = "deny"' \
        "$(block toml "$2" | sed "s|\.\./headcount/|$root/|")" >"$project/Cargo.toml"
    "${check[@]}"
    "${check[@]}" --tests
    echo "a copy of the program in $2 compiles"
}

block rust README.md | check_copy readme README.md
for example in crates/node/examples/service.rs crates/fanout/examples/gossip.rs; do
    check_copy "$(basename "$example" .rs)" "$example" <"$root/$example"
done
