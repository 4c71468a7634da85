"""The error codes, collected from the `code="..."` arguments in the source of each unit."""

import re
from pathlib import Path

from tools.page.mark import marked_page

ROOT = Path(__file__).resolve().parents[2]
CODE = re.compile(r'\bcode(?:: str = |=)"([A-Z]\w+)"')
PAGE = """\
# Error codes

An error's code identifies its cause and does not change between releases. The message can change,
so match on the code in scripts. The `sluice` command prints the code in brackets after the message,
and Python exceptions have it as the attribute `code`.

An exception class that has only one cause is not listed here. Its code is the name of the class
without `Error`: `ConflictError` has the code `Conflict`.

A pipeline step runs in another process, and only the class of its error reaches the command.
A failed `sluice train` therefore shows the code of that class, such as `Source` or `Acceptance`.

{rows}
"""


def page() -> str:
    """Return the page, with the codes in alphabetical order."""
    paths = (*ROOT.glob("*/src/**/*.py"), *ROOT.glob("packages/*/src/**/*.py"))
    texts = (path.read_text(encoding="utf-8") for path in paths)
    codes = sorted({code for text in texts for code in CODE.findall(text)})
    rows = "\n".join(f"- `{code}`" for code in codes)
    return marked_page(PAGE.format(rows=rows), source="*/src/")
