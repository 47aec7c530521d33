"""The Python code blocks of the manual."""

import ast
import inspect
import re
from pathlib import Path
from typing import Any, NamedTuple

from support import GUIDE, README

_HEADING_OR_BLOCK = re.compile(
    r"^#+ (?P<heading>[^\n]+)|(?P<excerpt>^<!-- excerpt of \S+ -->\n)?^ *```(?P<language>\w*)\n(?P<code>.*?)^ *```",
    re.MULTILINE | re.DOTALL,
)


class Snippet(NamedTuple):
    page: Path
    heading: str
    code: str
    is_excerpt: bool

    def replace(self, old: str, new: str) -> "Snippet":
        assert self.code.count(old) == 1, f"{self.heading} must have {old} once"
        return self._replace(code=self.code.replace(old, new))

    async def run(self, **names: Any) -> dict[str, Any]:
        """Run the code as if it were in an `async def` that sees these names. Returns the names afterwards."""
        result = eval(compile(self.code, self.heading, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names)
        if inspect.iscoroutine(result):
            await result
        return names


def on_page(page: Path) -> list[Snippet]:
    snippets = []
    heading = ""
    for found in _HEADING_OR_BLOCK.finditer(page.read_text()):
        heading = found["heading"] or heading
        if found["language"] in ("python", "py"):
            snippets.append(Snippet(page, heading, found["code"], bool(found["excerpt"])))
    return snippets


def in_guide(heading: str, position: int = 0) -> Snippet:
    return [snippet for snippet in on_page(GUIDE) if snippet.heading == heading][position]


def in_readme(heading: str, position: int = 0) -> Snippet:
    return [snippet for snippet in on_page(README) if snippet.heading == heading][position]


def seeds_in_guide() -> list[str]:
    """Return the seeds of the ticket that the guide makes for several hosts."""
    command = next(line for line in GUIDE.read_text().splitlines() if "headcount ticket" in line)
    return re.findall(r"--seed ([\w.:-]+)", command)
