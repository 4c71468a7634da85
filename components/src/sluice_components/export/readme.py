"""The README of an edge bundle, with runnable examples."""

import json
import shlex

from sluice_base.text import format_size
from sluice_package.compiled import Compilation
from sluice_package.example_requests import build_example_inputs
from sluice_package.package import ModelPackage
from sluice_package.portable.problems import format_names
from sluice_package.schema import Column

from sluice_components.markdown import escape_markdown, format_code, format_table


def build_readme(package: ModelPackage, compilation: Compilation, name: str, size: int) -> str:
    """Return the README for a bundle in directory `name` whose files take `size` bytes."""
    contract = package.contract
    columns = {one["name"]: one["data"] for one in build_example_inputs(contract, package.profile)}
    row = json.dumps({column: value for column, (value,) in columns.items()})
    inputs = [(one.name, one.type, _describe_values(one)) for one in contract.input.columns]
    return f"""\
# {escape_markdown(name)}

Predicts {format_code(contract.target)} with Python 3.11 or later, ONNX Runtime and numpy.
Model and code take {format_size(size)}. Exported by Sluice from the package
`{package.digest}`.
{compilation.describe()}

From the parent folder, run `pip install -r {name}/requirements.txt`, and then:

```python
from {name} import predict

print(predict({columns!r}))
```

Invalid input raises `InvalidInputError`, which lists every problem. The command line
reads one JSON object per line, from a file or standard input:

```sh
printf '%s\\n' {shlex.quote(row)} | python {name}
```

A rejected row produces a line with `error`, and the exit status is 2. The files are checked against
`SHA256SUMS` at every start. `python {name} --verify` also prints the digest of the bundle.

## Inputs

Timestamps are ISO 8601, in UTC unless they have a zone. A missing value is `None` (JSON: `null`).

{format_table(("name", "type", "values"), inputs)}
"""


def _describe_values(column: Column) -> str:
    bounds = {"from": column.minimum, "up to": column.maximum}
    parts = [
        " ".join(f"{word} {end:.15g}" for word, end in bounds.items() if end is not None),
        format_names(column.categories or ()),
        "may be missing" if column.nullable else "",
    ]
    return "; ".join(filter(None, parts))
