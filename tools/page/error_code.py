"""The error codes, collected from the `code="..."` arguments in the source of each unit."""

import re
import tomllib
from pathlib import Path

from tools.page.mark import marked_page

ROOT = Path(__file__).resolve().parents[2]
MEANINGS = "tools/page/error_codes.toml"
CODE = re.compile(r'\bcode(?:: str = |=)"([A-Z]\w+)"(?: if .* else "([A-Z]\w+)")?')
PAGE = """\
# Error codes

An error's code identifies its cause and does not change between releases. The message can change,
so match on the code in scripts. The `sluice` command prints the code in brackets after the message,
and Python exceptions have it as the attribute `code`.

An exception class that has only one cause is not listed here. Its code is the name of the class
without `Error`: `ConflictError` has the code `Conflict`.

A failed training step has two codes: its cause, and the class of that cause. `sluice train` prints
both, as in `[TooManyQuarantined] [Contract]`. In Python, they are `cause_code` and `code`.
A run in Kubeflow only has the code `RunFailed`. The log of its step has a line `Error code: CAUSE`.

| Code | Meaning |
| --- | --- |
{rows}
"""


def page() -> str:
    """Return the page, with the codes in alphabetical order."""
    paths = (*ROOT.glob("*/src/**/*.py"), *ROOT.glob("*/*/src/**/*.py"))
    texts = (path.read_text(encoding="utf-8") for path in paths)
    codes = {code for text in texts for found in CODE.findall(text) for code in found if code}
    meanings = tomllib.loads((ROOT / MEANINGS).read_text(encoding="utf-8"))
    if missing := sorted(codes - meanings.keys()):
        raise SystemExit(f"{MEANINGS}: add the meaning of {', '.join(missing)}")
    if unused := sorted(meanings.keys() - codes):
        raise SystemExit(f"{MEANINGS}: no error has the code {', '.join(unused)}")
    rows = "\n".join(f"| `{code}` | {meanings[code]} |" for code in sorted(codes))
    return marked_page(PAGE.format(rows=rows), source=MEANINGS)
