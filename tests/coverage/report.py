#!/usr/bin/env python3
"""Reports the lines of product code that no test has run. Test code and generated code do not count."""

import argparse
import itertools
import re
import subprocess
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
PRODUCT_FILE = re.compile(r"(crates/[^/]+|simulations)/src/(?!(.*/)?(tests|fixture|model|generated)[/.])")
# Test code is at the end of its file.
TEST_CODE = re.compile(r"^#\[cfg\((all\()?test\b.*\n.*\{$", re.MULTILINE)
GAPS_SHOWN = 40

# For each file and each of its lines with code: whether the line has run.
Coverage = dict[str, dict[int, bool]]


def product_line_count(file: str) -> int:
    return TEST_CODE.split((PROJECT / file).read_text())[0].count("\n")


def read_lcov(path: Path) -> Coverage:
    coverage: Coverage = {}
    for record in path.read_text().split("SF:")[1:]:
        file = record.partition("\n")[0].removeprefix(f"{PROJECT}/")
        if PRODUCT_FILE.match(file):
            last = product_line_count(file)
            counts = re.findall(r"^DA:(\d+),(\d+)", record, re.MULTILINE)
            coverage[file] = {int(line): int(count) > 0 for line, count in counts if int(line) <= last}
    return coverage


def only_new_lines(coverage: Coverage, commit: str) -> Coverage:
    command = ["git", "diff", "--no-color", "--no-ext-diff", "--no-prefix", "--find-renames", "--unified=0", commit]
    diff = subprocess.run(command, cwd=PROJECT, check=True, capture_output=True, text=True, errors="replace").stdout
    new: Coverage = {}
    for change in diff.split("\n+++ ")[1:]:
        file = change.partition("\n")[0]
        hunks = re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", change, re.MULTILINE)
        added = {line for first, count in hunks for line in range(int(first), int(first) + int(count or 1))}
        new[file] = {line: has_run for line, has_run in coverage.get(file, {}).items() if line in added}
    return new


def print_table(coverage: Coverage) -> None:
    crates: dict[str, list[bool]] = {}
    for file, lines in sorted(coverage.items()):
        crates.setdefault(file.partition("/src/")[0], []).extend(lines.values())
    crates["all"] = [has_run for lines in crates.values() for has_run in lines]

    print(f"{'':20}{'lines':>8}{'never run':>11}{'run':>9}")
    for name, results in crates.items():
        if results:
            print(f"{name:20}{len(results):8}{results.count(False):11}{sum(results) / len(results):9.1%}")


def print_gaps(coverage: Coverage) -> None:
    gaps: list[tuple[int, str]] = []
    for file, lines in coverage.items():
        for has_run, group in itertools.groupby(sorted(lines), key=lines.__getitem__):
            numbers = list(group)
            if not has_run:
                gaps.append((len(numbers), f"{file}:{numbers[0]}-{numbers[-1]}"))

    print("\nthe longest gaps:")
    for length, place in sorted(gaps, reverse=True)[:GAPS_SHOWN]:
        print(f"{length:4}  {place}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("lcov", type=Path, help="the output of `llvm-cov export --format=lcov`")
    parser.add_argument("commit", nargs="?", help="also reports the lines that are new since this commit")
    args = parser.parse_args()

    coverage = read_lcov(args.lcov)
    if not any(any(lines.values()) for lines in coverage.values()):
        parser.error(f"no line of the product has run according to {args.lcov}; measure with tests/coverage/run")
    parts = {"all lines": coverage}
    if args.commit:
        parts[f"new since {args.commit}"] = only_new_lines(coverage, args.commit)
    for title, part in parts.items():
        print(f"\n== {title} ==")
        print_table(part)
        print_gaps(part)


if __name__ == "__main__":
    main()
