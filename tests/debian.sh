#!/usr/bin/env bash
# Packages a binary, and checks the contents of the Debian package and the tarball. tests/guest installs them.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
binary=$(realpath "${1:?usage: tests/debian.sh BINARY}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'echo "error: line $LINENO: $BASH_COMMAND" >&2' ERR
cd "$work"

# Compressing an unoptimised binary would take most of the time.
DPKG_DEB_COMPRESSOR_TYPE=none "$root/deploy/package" --binary "$binary" . >/dev/null
sha256sum --check --quiet SHA256SUMS
[ "$(wc -l <SHA256SUMS)" = 2 ]
read -r _ version < <("$binary" -V)

deb=$(echo headcount_*.deb)
[ "$(dpkg-deb --field "$deb" Version)" = "$version" ]
[[ $(dpkg-deb --field "$deb" Depends) == *libc6* ]]
[ "$(dpkg-deb --contents "$deb" | awk '{ print $2 }' | sort -u)" = root/root ]
dpkg-deb --raw-extract "$deb" deb
cmp "$binary" deb/usr/bin/headcount
test -x deb/usr/bin/headcount
for unit in headcount headcount-lead@ headcount-watch@; do
    sed s,/usr/local/bin/,/usr/bin/, "$root/deploy/systemd/$unit.service" | cmp - "deb/usr/lib/systemd/system/$unit.service"
done
cmp "$root/deploy/systemd/agent.toml" deb/usr/share/headcount/agent.toml
cmp "$root/deploy/haproxy/haproxy-reload" deb/usr/share/headcount/haproxy-reload
for file in man/man1/headcount{,-agent,-lead,-watch}.1.gz bash-completion/completions/headcount \
    fish/vendor_completions.d/headcount.fish zsh/vendor-completions/_headcount doc/headcount/{copyright,LICENSE-MIT}; do
    test -s "deb/usr/share/$file"
done
# dpkg must never ask about a configuration file, or delete one.
test ! -e deb/etc
test ! -e deb/DEBIAN/conffiles
grep --quiet "$(sha256sum <deb/usr/share/headcount/agent.toml | cut -c -64)" deb/DEBIAN/postrm
# debhelper has added no commands that start a unit.
if grep --recursive 'Automatically added' deb/DEBIAN; then false; fi

mkdir tarball
tar --extract --file headcount-"$version"-*.tar.gz --directory tarball --strip-components=1
cmp "$binary" tarball/headcount
diff --recursive "$root/deploy/systemd" tarball/deploy/systemd
diff --recursive "$root/deploy/haproxy" tarball/deploy/haproxy
for file in LICENSE-{APACHE,MIT} man/headcount.1 completions/headcount deploy/docker/Dockerfile \
    deploy/kubernetes/kustomization.yaml deploy/kubernetes-persistent/{kustomization,volume}.yaml; do
    test -s "tarball/$file"
done
cmp "$root/README.md" tarball/README.md
for file in README.md THIRD-PARTY-NOTICES; do
    zcat "deb/usr/share/doc/headcount/$file.gz" | cmp - "tarball/$file"
done
# A copyright line, an indirect dependency with a second license, a crate that has no license file, and Rust's library.
for notice in 'Copyright .* Tokio Contributors' '^matchit .*LICENSE.httprouter' '^openraft ' 'library/backtrace'; do
    grep --quiet "$notice" tarball/THIRD-PARTY-NOTICES
done
echo "the Debian package and the tarball have the expected files"
