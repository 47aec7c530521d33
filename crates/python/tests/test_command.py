"""`python -m headcount`."""

from contextlib import ExitStack

import headcount
from support import free_address


def test_a_new_ticket_lists_the_members(python):
    seed = free_address()
    ticket = python("-m", "headcount", "ticket", "--cluster", "shop", "--seed", seed).expect("hc1_")
    with headcount.blocking.Node(ticket=ticket, name="api-1", tags={"role": "api"}):
        assert python("-m", "headcount", "--timeout", 120, HEADCOUNT_TICKET=ticket).stdout.readlines() == [
            "NAME   ADDRESS          STATUS  SERVING  TAGS\n",
            f"api-1  {seed}  alive   serving  role=api\n",
        ]


def test_a_seed_of_a_ticket_needs_no_port():
    tickets = [headcount.new_ticket(cluster="shop", seeds=seed) for seed in ["127.0.0.1", "127.0.0.1:7946"]]
    assert len(tickets[0]) == len(tickets[1])


def test_all_members_are_listed(python):
    with ExitStack() as stack:
        seed = stack.enter_context(headcount.blocking.Node(cluster="shop"))
        for _ in range(4):
            stack.enter_context(headcount.blocking.Node(cluster="shop", seeds=seed.address))
        seed.wait_for(5)
        for _ in range(3):
            command = python("-m", "headcount", "--cluster", "shop", "--seed", seed.address, "--timeout", 120)
            assert command.stdout.read().count(" alive ") == 5
        assert len(seed.members) == 5, "the command never joins"


def test_a_tcp_only_member_is_found_behind_a_dead_seed(python):
    with headcount.blocking.Node(cluster="shop", name="api-1", tcp_only=True) as node:
        seeds = ["--seed", free_address(), "--seed", node.address]
        command = python("-m", "headcount", "--cluster", "shop", *seeds, "--plain", "--tcp-only", "--timeout", 120)
        assert "api-1" in command.stdout.read()


def test_a_wrong_key_is_named(python):
    seed = free_address()
    right, wrong = (headcount.new_ticket(cluster="shop", seeds=seed) for _ in range(2))
    with headcount.blocking.Node(ticket=right):
        command = python("-m", "headcount", "--timeout", 120, HEADCOUNT_TICKET=wrong)
        assert command.wait() == 1 and "the key" in command.log()


def test_failures_have_a_message_and_a_code(python):
    for arguments, code, text in [
        ("", 2, "set HEADCOUNT_TICKET"),
        ("ticket --cluster shop --seed 127.0.0.1:http", 2, "host:port"),
        (f"--cluster shop --seed {free_address()} --timeout 0.1", 1, "no member answers"),
    ]:
        command = python("-m", "headcount", *arguments.split())
        assert command.wait() == code and text in command.log()
