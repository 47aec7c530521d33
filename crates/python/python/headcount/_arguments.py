"""Conversions of the arguments that many functions take."""

from collections.abc import Iterable
from typing import TypeAlias

from ._members import Member
from .errors import ConfigError

Data: TypeAlias = bytes | bytearray | memoryview | str


def to_bytes(data: Data) -> bytes:
    if not isinstance(data, Data):
        raise TypeError(f"expected bytes or str, not {type(data).__name__}; encode it first, such as by json.dumps")
    return data.encode() if isinstance(data, str) else bytes(data)


def to_name(member: Member | str) -> str:
    return member.name if isinstance(member, Member) else member


def to_names(members: Iterable[Member | str]) -> list[str]:
    """A single member or name is one item."""
    return [to_name(it) for it in ([members] if isinstance(members, Member | str) else members)]


def to_list(argument: str, texts: Iterable[str]) -> list[str]:
    """A single string is a list with commas, as in an environment variable."""
    if isinstance(texts, str):
        return [item.strip() for item in texts.split(",") if item.strip()]
    items = list(texts) if isinstance(texts, Iterable) else None
    if items is None or not all(isinstance(item, str) for item in items):
        raise ConfigError(f"{argument}: use a list of strings, or one string with commas, not {texts!r}")
    return items
