"""The CLI reference, with every `sluice` command and its options as typer describes them."""

from sluice_cli.main import app
from typer import Context
from typer.cli import get_docs_for_click
from typer.main import get_command

from tools.page.mark import marked_page


def page() -> str:
    """Return the page, with one section per command."""
    command = get_command(app)
    context = Context(command, info_name="sluice")
    text = get_docs_for_click(obj=command, ctx=context, name="sluice", title="The command line")
    return marked_page(text, source="packages/cli/src/sluice_cli/")
