"""Reads the commands that the manual prints."""

import re
import textwrap

from machines import ROOT


def blocks(page, heading):
    """The code blocks between a heading and the next heading, without prompts."""
    text = (ROOT / page).read_text()
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^##|\Z)", text, re.MULTILINE | re.DOTALL)
    assert section, f"{page} has no section {heading}"
    found = re.findall(r"```\w+\n(.*?) *```", section[1], re.DOTALL)
    return [re.sub(r"^\$ ", "", textwrap.dedent(block), flags=re.MULTILINE) for block in found]
