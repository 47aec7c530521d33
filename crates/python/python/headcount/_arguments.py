"""Conversions of the arguments that many functions take."""

from collections.abc import Iterable
from typing import TypeAlias

from ._members import Member

Data: TypeAlias = bytes | bytearray | memoryview | str


def to_bytes(data: Data) -> bytes:
    if not isinstance(data, Data):
        raise TypeError(f"expected bytes or str, not {type(data).__name__}; encode it first, such as by json.dumps")
    return data.encode() if isinstance(data, str) else bytes(data)


def to_name(member: Member | str) -> str:
    return member.name if isinstance(member, Member) else member


def to_list(texts: Iterable[str]) -> list[str]:
    """A single string is one item, not its characters."""
    return [texts] if isinstance(texts, str) else list(texts)
