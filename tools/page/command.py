"""The CLI reference, with every `sluice` command and its options as typer describes them."""

import re
from collections import Counter

from sluice_cli.main import app
from typer import Context
from typer.cli import get_docs_for_click
from typer.main import get_command

from tools.page.mark import marked_page

SHARED_FROM = 15
"""The number of commands with the same option from which the page describes it only once."""
_OPTIONS = re.compile(r"\*\*Options\*\*:\n\n((?:\* .*\n)+)\n")
_FLAG = re.compile(r"--[\w-]+")


def page() -> str:
    """Return the page, with the shared options and then one section per command."""
    command = get_command(app)
    context = Context(command, info_name="sluice")
    text = get_docs_for_click(obj=command, ctx=context, name="sluice", title="The command line")
    counts = Counter(line for block in _OPTIONS.findall(text) for line in block.splitlines())
    shared = {line: _FLAG.findall(line)[0] for line in counts if counts[line] >= SHARED_FROM}

    def shorten(block: re.Match[str]) -> str:
        lines = block[1].splitlines()
        own = [line for line in lines if line not in shared]
        if flags := [f"`{shared[one]}`" for one in lines if shared.get(one, "--help") != "--help"]:
            own.append(f"* [Shared options](#shared-options): {', '.join(flags)}")
        return "**Options**:\n\n" + "\n".join(own) + "\n\n" if own else ""

    start, _, commands = _OPTIONS.sub(shorten, text).partition("\n## ")
    section = "## Shared options\n\n" + "\n".join(shared)
    return marked_page(
        f"{start}\n{section}\n\n## {commands.rstrip()}\n", source="apps/cli/src/sluice_cli/"
    )
