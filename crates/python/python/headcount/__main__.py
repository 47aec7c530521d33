"""Prints the members of a cluster, and makes tickets."""

import argparse
import os
import sys
from typing import NoReturn

from . import HeadcountError, Members, NoAnswerError, __version__, _native, new_ticket
from ._members import member_of
from ._process import start_threads
from ._wait import result_blocking


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        super().error(_native.redact(message))


def _parser() -> argparse.ArgumentParser:
    parser = _Parser(
        prog="python -m headcount",
        description=__doc__,
        epilog="`members` asks a seed over TCP, without joining the cluster. It reads $HEADCOUNT_TICKET.",
    )
    parser.add_argument("command", nargs="?", choices=["members", "ticket"], default="members")
    parser.add_argument("--cluster", metavar="NAME", help="the name of the cluster")
    parser.add_argument("--seed", metavar="HOST:PORT", action="append", default=[], help="a member; may be repeated")
    parser.add_argument("--plain", action="store_true", help="the cluster uses no encryption")
    parser.add_argument("--tcp-only", action="store_true", help="has no effect: only TCP is used")
    parser.add_argument("--timeout", metavar="SECONDS", type=float, default=5.0, help="to wait for a seed (default: 5)")
    parser.add_argument("--version", action="version", version=__version__)
    return parser


def _members(arguments: argparse.Namespace, ticket: str | None) -> Members:
    start_threads()
    asked = _native.inspect(arguments.cluster, ticket, arguments.seed, arguments.plain, arguments.timeout)
    try:
        rows, has_joined = result_blocking(asked)
    except NoAnswerError as error:
        sys.exit("\n".join(filter(None, ["error: no member answers", str(error), "name a running one with --seed"])))
    if not has_joined:
        print("warning: no seed has joined its cluster, so members may be missing", file=sys.stderr)
    return Members(map(member_of, rows))


def main() -> None:
    """Run the command. Exits with 1 if no member answers, and with 2 for wrong arguments."""
    parser = _parser()
    arguments, ticket = parser.parse_args(), os.environ.get("HEADCOUNT_TICKET") or None
    is_described = arguments.cluster and arguments.seed
    try:
        if arguments.command == "ticket":
            if not is_described:
                parser.error("a ticket needs --cluster and --seed")
            print(new_ticket(cluster=arguments.cluster, seeds=arguments.seed))
        elif ticket or is_described:
            print(_members(arguments, ticket))
        else:
            parser.error("set HEADCOUNT_TICKET, or give --cluster and --seed")
    except HeadcountError as error:
        parser.exit(2, f"error: {error}\n")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
