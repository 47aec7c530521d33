"""Prints the members of a cluster, and makes tickets."""

import argparse
import logging
import os
import sys

from . import HeadcountError, Members, Serving, __version__, blocking, new_ticket


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m headcount",
        description=__doc__,
        epilog="`members` joins for a moment, as a member that takes no work. It reads $HEADCOUNT_TICKET.",
    )
    parser.add_argument("command", nargs="?", choices=["members", "ticket"], default="members")
    parser.add_argument("--cluster", metavar="NAME", help="the name of the cluster")
    parser.add_argument("--seed", metavar="HOST:PORT", action="append", default=[], help="a member; may be repeated")
    parser.add_argument("--plain", action="store_true", help="the cluster uses no encryption")
    parser.add_argument("--tcp-only", action="store_true", help="the cluster uses no UDP")
    parser.add_argument("--timeout", metavar="SECONDS", type=float, default=5.0, help="to join (default: 5)")
    parser.add_argument("--version", action="version", version=__version__)
    return parser


def _members(arguments: argparse.Namespace, ticket: str | None) -> Members:
    logging.getLogger("headcount").setLevel(logging.CRITICAL)
    with blocking.Node(
        ticket=ticket,
        cluster=arguments.cluster,
        seeds=arguments.seed,
        # Never the port of a seed, which may be restarting.
        bind="0.0.0.0:0" if ticket or arguments.plain else "127.0.0.1:0",
        plain=arguments.plain,
        tcp_only=arguments.tcp_only,
        will=False,
        serving=Serving.NOT_SERVING,
        tags={"headcount": "visitor"},
    ) as node:
        try:
            node.wait_for(2, timeout=arguments.timeout)
            # A seed names itself before it sends the other members.
            node.ready(timeout=arguments.timeout)
            members = node.members
        except TimeoutError:
            problems = [problem.text for problem in node.problems() if problem.kind.startswith("seed")]
            sys.exit("\n".join(["error: no member answers", *(problems or ["name a running one with --seed"])]))
    return Members(member for member in members if member.tags.get("headcount") != "visitor")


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
