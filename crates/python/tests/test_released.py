"""What a release promised. tests/released/README.md describes the records."""

import dis
import enum
import functools
import importlib
import inspect
import os
import pkgutil
import re
import subprocess
import sys

import headcount
from headcount import Seat, Stream, blocking, events, store
from support import RELEASED

# Their constructors are private.
MADE_BY_NODES = (Seat, Stream, blocking.Seat, events.Event, store.BlockingStore, store.SharedMap, store.Store)
MADE_BY_NODES += (headcount.Assignment, headcount.AssignmentChange, headcount.Ownership, headcount.Job, headcount.Jobs)
PROTOCOLS = re.compile(r"__(a?(enter|exit|iter|next)|(get|set|del)item|bool|contains|len)__")


def text(annotation):
    """A type without its modules, which may change."""
    return re.sub(r"\b[a-z_]+\.(?=\w)|[~+']", "", inspect.formatannotation(annotation))


def default(value):
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    return value.__name__ if inspect.isroutine(value) else repr(value)


def function_facts(function):
    """One fact for each parameter, so that a new optional parameter changes none."""
    signature = inspect.signature(function)
    parameters = [it for it in signature.parameters.values() if it.name != "self"]
    required = []
    for position, it in enumerate(parameters, 1):
        place = {it.KEYWORD_ONLY: "keyword ", it.VAR_POSITIONAL: "*", it.VAR_KEYWORD: "**"}.get(it.kind, f"{position} ")
        only = " /" if it.kind is it.POSITIONAL_ONLY else ""
        value = "" if it.default is it.empty else f" = {default(it.default)}"
        yield f"{place}{it.name}: {text(it.annotation)}{value}{only}"
        if it.default is it.empty and "*" not in place:
            required.append(it.name)
    yield f"requires ({', '.join(required)})"
    if signature.return_annotation is not signature.empty:
        yield f"{'async ' if inspect.iscoroutinefunction(function) else ''}-> {text(signature.return_annotation)}"


def is_ours(thing):
    return getattr(thing, "__module__", "").startswith("headcount")


def class_facts(path, cls):
    yield path, "class"
    bases = [it for it in cls.__mro__[1:-1] if it.__module__ != "headcount._base" and not it.__name__.startswith("_")]
    yield from ((path, f"is {it.__name__}") for it in bases)
    if issubclass(cls, enum.Enum):
        yield from ((path, f"{it.name} = {it.value!r}") for it in cls)
        return
    if issubclass(cls, tuple):
        yield path, f"unpacks as ({', '.join(cls._fields)})"
    if (issubclass(cls, tuple) or is_ours(cls.__init__)) and not issubclass(cls, MADE_BY_NODES):
        yield from ((path, it) for it in function_facts(cls))
    for position, name in enumerate(getattr(cls, "__match_args__", ()), 1):
        yield path, f"matches {position} {name}"
    for base in filter(is_ours, reversed(cls.__mro__)):
        for name, annotation in inspect.get_annotations(base).items():
            if not name.startswith("_"):
                yield f"{path}.{name}", text(annotation)
        if inspect.isfunction(base.__init__):
            stored = (it.argval for it in dis.get_instructions(base.__init__) if it.opname == "STORE_ATTR")
            yield from ((f"{path}.{name}", "exists") for name in stored if not name.startswith("_"))
    for name in dir(cls):
        member = inspect.getattr_static(cls, name)
        if name.startswith("_") and not PROTOCOLS.fullmatch(name):
            continue
        if isinstance(member, functools.cached_property):
            yield f"{path}.{name}", "exists"
        if isinstance(member, property | functools.cached_property):
            getter = member.fget if isinstance(member, property) else member.func
            yield f"{path}.{name}", text(inspect.signature(getter).return_annotation)
        elif inspect.isfunction(member) and is_ours(member):
            yield from ((f"{path}.{name}", it) for it in function_facts(member))


def facts():
    """Pairs of a public name and something that programs may rely on."""
    names = [f"headcount.{it.name}" for it in pkgutil.iter_modules(headcount.__path__) if not it.name.startswith("_")]
    for module in map(importlib.import_module, ["headcount", *names]):
        defined = [name for name, it in vars(module).items() if getattr(it, "__module__", "") == module.__name__]
        for name in getattr(module, "__all__", [it for it in defined if not it.startswith("_")]):
            path, thing = f"{module.__name__}.{name}", getattr(module, name)
            if inspect.isclass(thing):
                yield from class_facts(path, thing)
            elif inspect.isfunction(thing):
                yield from ((path, it) for it in function_facts(thing))
            else:
                yield path, "exists"


def test_every_released_name_has_the_same_signature():
    now, record = set(facts()), RELEASED / "api.txt"
    lines = (line.split(": ", 1) for line in record.read_text().splitlines())
    released = {(name, fact) for name, listed in lines for fact in listed.split("; ")}
    if "HEADCOUNT_RECORD" in os.environ:
        by_name = {}
        for name, fact in sorted(released | now):
            by_name.setdefault(name, []).append(fact)
        record.write_text("".join(f"{name}: {'; '.join(listed)}\n" for name, listed in by_name.items()))
    assert released
    assert not sorted(released - now), "programs rely on these, and they are gone or changed"


def test_the_program_of_0_1_1_runs_unchanged():
    # The program leaves out its last part without FastAPI.
    importlib.import_module("fastapi")
    ended = subprocess.run([sys.executable, RELEASED / "released.py"], capture_output=True, text=True)
    assert (ended.returncode, ended.stdout) == (0, "ok\n"), ended.stderr
