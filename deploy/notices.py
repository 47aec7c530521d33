#!/usr/bin/env python3
"""Prints the license notices of Rust's standard library and of the third-party crates in a package's binary."""

import argparse
import html
import json
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
NOTICE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)


def cargo(folder: Path, arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments.split(), "--locked", "--quiet"], cwd=folder, encoding="utf-8")


def standard_library_notices() -> str:
    sysroot = subprocess.check_output(["rustc", "--print", "sysroot"], cwd=ROOT, encoding="utf-8").strip()
    page = Path(sysroot, "share/doc/rust/COPYRIGHT-library.html")
    if not page.is_file():
        sys.exit(f"error: {page} is missing; use a Rust toolchain from rustup, which has this file")
    body = page.read_text(encoding="utf-8").split("<body>")[-1]
    text = html.unescape(re.sub(r"<[^>]*>", "", body))
    return re.sub(r"\n\s*\n", "\n\n", text).strip()


def notice_files(folder: Path, expression: str) -> list[Path]:
    files = sorted(file for file in folder.iterdir() if file.is_file() and NOTICE_FILE.match(file.name))
    if files:
        return files
    # The text of this license names no copyright holder, so any copy will do.
    if "Apache-2.0" in expression.split(" OR "):
        return [ROOT / "LICENSE-APACHE"]
    sys.exit(f"error: the crate {folder.name} has no license file for {expression}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, default=ROOT / "crates/cli", help="default: crates/cli")
    folder = parser.parse_args().folder
    tree = cargo(folder, "tree --edges normal,no-proc-macro --prefix none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    crates_by_text: dict[str, list[str]] = {}
    for package in json.loads(cargo(folder, "metadata --format-version 1 --filter-platform host-tuple"))["packages"]:
        crate = f"{package['name']} v{package['version']}"
        if package["source"] and crate in linked:
            expression = package["license"] or "a license of its own"
            for file in notice_files(Path(package["manifest_path"]).parent, expression):
                text = file.read_text(encoding="utf-8").strip("\n")
                crates_by_text.setdefault(text, []).append(f"{crate} ({expression}): {file.name}")
    print("This build of Headcount contains the following crates. Each notice follows the crates that it applies to.")
    for text, crates in crates_by_text.items():
        print("", "=" * 80, *crates, "-" * 80, text, sep="\n")
    print("", "=" * 80, "The Rust standard library", "-" * 80, standard_library_notices(), sep="\n")


if __name__ == "__main__":
    main()
