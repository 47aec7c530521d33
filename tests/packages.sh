#!/usr/bin/env bash
# Tests the crates as they would be published: each package has the licences, and a program outside the checkout builds
# from the packages alone. With --all, every package is also compiled, which takes a few minutes.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
target="${CARGO_TARGET_DIR:-$root/target}"
[[ ${1:-} =~ ^(--all|)$ ]] || { echo "usage: tests/packages.sh [--all]" >&2 && exit 2; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The excluded crates are those with `publish = false`.
cargo package --quiet --manifest-path "$root/Cargo.toml" --workspace --no-verify --allow-dirty --exclude-lockfile \
    --exclude headcount-lab --exclude headcount-tiers --exclude headcount-tests --target-dir "$work/packaged"

mkdir "$work/packages" "$work/src"
cp "$root/crates/node/examples/embed.rs" "$work/src/main.rs"
# The lock file of the workspace, so that cargo downloads nothing.
cp "$root/Cargo.lock" "$work"
cat >"$work/Cargo.toml" <<'TOML'
[package]
name = "from-packages"
version = "0.1.0"
edition = "2024"

[workspace]
exclude = ["packages"]

[dependencies]
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
TOML

patches=()
for archive in "$work"/packaged/package/*.crate; do
    tar --extract --file "$archive" --directory "$work/packages"
    folder=packages/$(basename "$archive" .crate)
    name=$(basename "${folder%-*}")
    for licence in LICENSE-APACHE LICENSE-MIT; do
        cmp -s "$root/$licence" "$work/$folder/$licence" ||
            { echo "the package $name lacks $licence; add a symbolic link to it in the crate's folder" >&2 && exit 1; }
    done
    patches+=("$name = { path = \"$folder\" }")
    if [[ ${1:-} == --all || $name == headcount ]]; then echo "$name = \"${folder##*-}\"" >>"$work/Cargo.toml"; fi
done
printf '%s\n' '[patch.crates-io]' "${patches[@]}" >>"$work/Cargo.toml"

# Shares the other dependencies with tests/embed.sh.
cargo build --quiet --manifest-path "$work/Cargo.toml" --target-dir "$target/outsider"
echo "${#patches[@]} packages have their licences, and a program builds from them"
