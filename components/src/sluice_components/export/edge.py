"""Export of an edge bundle: a package's compiled model and the server's inference code.

Invariant: the same package, Sluice version and directory name give the same digest.
"""

import json
import keyword
import re
import shlex
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from sluice_base.text import Text, format_size
from sluice_package import portable
from sluice_package.compiled import Compilation, read_compilation
from sluice_package.digest import canonical_json
from sluice_package.example_requests import build_example_inputs
from sluice_package.layout import ONNX_MODEL
from sluice_package.learned_texts import find_learned_texts
from sluice_package.package import ModelPackage
from sluice_package.portable.problems import format_names
from sluice_package.portable.session import SessionError
from sluice_package.portable.spelling import find_spelling
from sluice_package.schema import Column

from sluice_components.errors import ExportError
from sluice_components.export import bundle
from sluice_components.export.bundle.checksums import CHECKSUMS, format_checksums
from sluice_components.export.bundle.model import DESCRIPTION, ONNX_FILE
from sluice_components.markdown import escape_markdown, format_code, format_table

_TAKEN_NAMES: Final = frozenset({*keyword.kwlist, *sys.stdlib_module_names, "numpy", "onnxruntime"})


@dataclass(frozen=True, slots=True, kw_only=True)
class EdgeBundle:
    """The result of an export."""

    folder: Path
    digest: str
    package: str
    """Digest of the package."""
    total_bytes: int
    model_bytes: int


def export_edge(package: ModelPackage, to: Path) -> EdgeBundle:
    """Write the bundle atomically, after verifying its model on the check rows.

    Raises:
        ExportError: The package has feature views or no compiled model that runs here, or the
            folder cannot be used.
    """
    _require_no_views(package)
    files = _build_files(package, _require_compiled(package), to.name)
    try:
        _require_free_folder(to)
        digest = _write_checked(files, to)
    except OSError as error:
        raise ExportError(
            f"{to}: cannot be written: {error.strerror}",
            hint="choose another folder",
            code="WriteFailed",
        ) from error
    except SessionError as error:
        raise ExportError(
            f"cannot export an edge bundle: {error}",
            hint="train or import the model again on this machine",
            code="CompiledModelFailed",
        ) from error
    return EdgeBundle(
        folder=to,
        digest=digest,
        package=package.digest,
        total_bytes=sum(map(len, files.values())),
        model_bytes=len(files[ONNX_FILE]),
    )


def name_bundle(model: str) -> str:
    """Return an importable bundle name, such as `late_trips_edge` for `late-trips`."""
    name = re.sub(r"[^A-Za-z0-9]+", "_", model).strip("_").removesuffix("_edge") or "model"
    return f"model_{name}_edge" if name[0].isdigit() else f"{name}_edge"


def _require_no_views(package: ModelPackage) -> None:
    if package.views is not None:
        names = ", ".join(view.name for view in package.views.views)
        raise ExportError(
            f"cannot export an edge bundle: the model reads feature views ({names}), and a bundle"
            " has no online store",
            hint=Text("use a model server or {sluice predict}, or train without views"),
            code="ViewsUnsupported",
        )


def _require_compiled(package: ModelPackage) -> Compilation:
    found = read_compilation(package)
    if found is None:
        raise ExportError(
            "cannot export an edge bundle: the package was created by an older version of Sluice"
            " that did not compile models",
            hint="train or import the model again",
            code="OutdatedPackage",
        )
    if not found.is_compiled:
        raise ExportError(
            f"cannot export an edge bundle: the package has no compiled model: {found.reason}",
            hint=Text("change that part of the model, or use a model server or {sluice predict}"),
            code="NoCompiledModel",
        )
    return found


def _require_free_folder(to: Path) -> None:
    if not to.name.isidentifier() or to.name in _TAKEN_NAMES:
        raise ExportError(
            f"{to}: Python cannot import a bundle with this name",
            hint=f"name it {name_bundle(to.name)}",
            code="InvalidBundleName",
        )
    if to.exists() and not (to.is_dir() and not any(to.iterdir())):
        raise ExportError(
            f"{to}: already exists", hint="remove it, or choose another folder", code="OutputExists"
        )


def _build_files(package: ModelPackage, compilation: Compilation, name: str) -> dict[str, bytes]:
    description = {
        "package": package.digest,
        "contract": package.contract.model_dump(mode="json"),
        "learned": find_learned_texts(package.contract, package.profile),
        "spellings": package.spellings,
        "compiled": compilation.model_dump(mode="json"),
    }
    spellings = (find_spelling(package.spellings, c.name) for c in package.contract.input.columns)
    zones = "tzdata\n" if any(one and one.timezone for one in spellings) else ""
    files = _collect_code() | {
        ONNX_FILE: package.read(ONNX_MODEL),
        DESCRIPTION: canonical_json(description),
        "requirements.txt": f"numpy>=2.3\nonnxruntime=={compilation.runtime}\n{zones}".encode(),
    }
    size = sum(map(len, files.values()))
    files["README.md"] = _build_readme(package, compilation, name, size).encode()
    return files | {CHECKSUMS: format_checksums(files)}


def _collect_code() -> dict[str, bytes]:
    """Return the files of `bundle/` and a copy of `portable/`, with imports pointed at the copy."""
    shared, own = (Path(one.__path__[0]).glob("*.py") for one in (portable, bundle))
    return {f"portable/{file.name}": file.read_bytes() for file in shared} | {
        file.name: file.read_bytes().replace(b"from sluice_package.portable", b"from .portable")
        for file in own
    }


def _write_checked(files: dict[str, bytes], to: Path) -> str:
    to.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(prefix=".exporting-", dir=to.parent) as scratch:
        folder = Path(scratch) / to.name
        for path, content in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_bytes(content)
        digest = bundle.Model(folder).digest
        folder.rename(to)
    return digest


def _build_readme(package: ModelPackage, compilation: Compilation, name: str, size: int) -> str:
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
