"""A call to the owner of a key, beside a plain call, tonic and Valkey."""

from contextlib import ExitStack
from itertools import product
from statistics import median

from . import valkey
from .processes import (
    HOST,
    Process,
    Rate,
    Setting,
    address,
    figure,
    print_head,
    print_row,
    ratio,
    read_rate,
    start_members,
)

SECONDS = 1


def call(client: Process, members: list[Process], how: str, in_flight: int) -> Rate:
    client.send(f"calls {how} {in_flight} {SECONDS}")
    rate = read_rate(client, members)
    client.read()
    return rate


def call_tonic(setting: Setting, is_encrypted: bool, in_flight: int) -> Rate:
    with ExitStack() as stack:
        common = (setting.programs / "tonic-calls", address(), setting.secrets(is_encrypted))
        server = Process(stack, *common)
        server.read()
        client = Process(stack, *common, 100, in_flight, SECONDS)
        return read_rate(client, [server, client])


def call_valkey(setting: Setting, in_flight: int) -> Rate:
    with ExitStack() as stack:
        server = valkey.Server(stack, setting)
        arguments = ("valkey", f"{HOST}:{server.port}", in_flight, SECONDS)
        client = Process(stack, setting.programs / "store-client", *arguments)
        return read_rate(client, [server, client])


def measure(setting: Setting) -> None:
    print_head("owners", "encrypted", "in flight", "`call`, µs", "`try_call`, µs", "ratio", "tonic, µs", "Valkey, µs")
    for owners, is_encrypted in product((3, 50), (False, True)):
        with ExitStack() as stack:
            members = start_members(stack, setting, is_encrypted, owners)
            for in_flight in (1, 128):
                rounds = [
                    (
                        call(members[-1], members, "owner", in_flight),
                        call(members[-1], members, "plain", in_flight),
                        call_tonic(setting, is_encrypted, in_flight),
                        call_valkey(setting, in_flight),
                    )
                    for _ in range(setting.rounds)
                ]
                own, plain, *rivals = (median(rate.cpu_us for rate in rates) for rates in zip(*rounds, strict=True))
                cells = (figure(own), figure(plain), ratio(own, plain, 1.1), *map(figure, rivals))
                print_row(owners, "yes" if is_encrypted else "no", in_flight, *cells)

    with ExitStack() as stack:
        owner, _ = start_members(stack, setting, True, 1)
        local_us = median(call(owner, [owner], "owner", 1).cpu_us for _ in range(setting.rounds))
        print(f"\nA call to a local owner takes {figure(local_us)} µs.")
