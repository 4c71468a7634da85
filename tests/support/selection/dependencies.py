"""Computes which files a test depends on, and how directly."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath

from support.imports import list_imports

_MODULE_IN_TEXT = re.compile(r"""["' ]((?:sluice\w*|support)(?:\.\w+)+|sluice_\w+)\b""")
"""Matches a module in a string, as in `python -m`, a lazy import or a class that MLServer loads."""
_PATH_IN_TEXT = re.compile(
    r'(?:ROOT|parents\[\d\])((?: / "[^"]+")+)|"((?:docs|examples|helm|manifests)/[^" ]+)"'
)
"""Matches a path in the repository, as tests write it."""


class Dependencies:
    """A graph of files, from imports, paths, `conftest.py` files, data and declared needs."""

    def __init__(self, root: Path, files: Collection[str], needs: Mapping[str, list[str]]) -> None:
        self._root, self._files, self._needs = root, frozenset(files), needs
        self._edges: dict[str, set[str]] = {}
        self._modules: dict[str, set[str]] = {}
        self._data: dict[str, set[str]] = {}
        for file in files:
            if not file.endswith((".py", ".pyi")):
                self._data.setdefault(self._find_owner(file), set()).add(file)
            elif name := _name_module(file):
                self._modules.setdefault(name, set()).add(file)

    def measure(self, path: str, changed: Collection[str]) -> int | None:
        """Return the number of steps from the tests in a path to the nearest changed file."""
        level = {file for file in self._files if file.startswith(path)}
        seen, steps = set(level), 0
        while level and level.isdisjoint(changed):
            level = {other for file in level for other in self._list_needs(file)} - seen
            seen |= level
            steps += 1
        return steps if level else None

    def _list_needs(self, file: str) -> set[str]:
        if file not in self._edges:
            self._edges[file] = {*self._read_needs(file), *self._data.get(file, ())}
        return self._edges[file]

    def _read_needs(self, file: str) -> Iterator[str]:
        path = self._root / file
        if path.suffix not in {".py", ".pyi"} or not path.exists():
            return
        text = path.read_text(encoding="utf-8")
        written = _PATH_IN_TEXT.findall(text) if file.startswith("tests/") else ()
        paths = {whole or "/".join(parts.split('"')[1::2]) for parts, whole in written}
        paths.discard("tests")  # the start of a computed path, which would link all tests
        if prefixes := (*paths, *self._needs.get(file, ())):
            yield from (other for other in self._files if other.startswith(prefixes))
        if path.name.startswith("test_"):
            conftests = (f"{folder}/conftest.py" for folder in PurePosixPath(file).parents)
            yield from self._files.intersection(conftests)
        quoted = _MODULE_IN_TEXT.findall(text)
        yield from self._resolve({*list_imports(path, _name_module(file)), *quoted})

    def _resolve(self, names: Iterable[str]) -> Iterator[str]:
        for name in names:
            yield from self._modules.get(f"{name}.__main__", ())
            parts = name.split(".")
            for length in range(1, len(parts) + 1):
                yield from self._modules.get(".".join(parts[:length]), ())

    def _find_owner(self, file: str) -> str:
        """Return the test of a snapshot, or the package or `conftest.py` that has a data file."""
        path = PurePosixPath(file)
        if path.parent.name == "__snapshots__":
            return str(path.parent.with_name(f"{path.stem}.py"))
        folders = [folder for folder in path.parents if len(folder.parts) > 1]
        owners = (f"{one}/{name}" for one in folders for name in ("__init__.py", "conftest.py"))
        return next((owner for owner in owners if owner in self._files), "")


def _name_module(file: str) -> str:
    """Return the import name of a file, or an empty string if nothing can import it."""
    found = re.fullmatch(r"(?:.*?/src/|tests/(?=support/))(.*?)(?:/__init__)?\.pyi?", file)
    return found[1].replace("/", ".") if found else ""
