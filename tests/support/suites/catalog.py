"""The suites of `tests/suites.toml`, and the digests of their files when they last passed."""

import hashlib
import json
import os
import re
import subprocess
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from stat import S_IXUSR

DEFINITIONS = "tests/suites.toml"
LOCK = "tests/suites.lock"
LIBRARIES = ("uv.lock", "packages/serving/uv.lock")


@dataclass(frozen=True, kw_only=True)
class Suite:
    root: Path
    tests: list[str]
    files: list[str]

    @property
    def paths(self) -> list[str]:
        """The files and folders that contain the tests."""
        return [pattern.partition("*")[0] for pattern in self.tests]

    def contains(self, node_id: str) -> bool:
        return bool(self._pattern.match(node_id))

    def digest(self) -> str:
        """Digest the selection of tests, and the files that Git does not ignore."""
        digest = hashlib.sha256(json.dumps(self.tests).encode())
        for pathspec in (*LIBRARIES, *self.paths, *self._list_companions(), *self.files):
            for name in self._list_files(pathspec):
                path = self.root / name
                content = bytes(path.readlink()) if path.is_symlink() else path.read_bytes()
                digest.update(f"{name}\0{path.lstat().st_mode & S_IXUSR}\0".encode())
                digest.update(hashlib.sha256(content).digest())
        return digest.hexdigest()

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        return re.compile("|".join(re.escape(one).replace(r"\*", ".*") for one in self.tests))

    def _list_companions(self) -> list[str]:
        """Return the `conftest.py` and the snapshots beside each test file."""
        tests = [Path(path) for path in self.paths if path.endswith(".py")]
        names = {one.with_name("conftest.py") for one in tests}
        names |= {one.parent / "__snapshots__" / f"{one.stem}.ambr" for one in tests}
        return sorted(str(name) for name in names if (self.root / name).exists())

    def _list_files(self, pathspec: str) -> list[str]:
        command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z", pathspec]
        listed = subprocess.check_output(command, cwd=self.root, text=True).split("\0")
        if names := sorted({name for name in listed if name and os.path.lexists(self.root / name)}):
            return names
        raise FileNotFoundError(f"{DEFINITIONS}: {pathspec} matches no file; has it moved?")


def read_suites(root: Path) -> dict[str, Suite]:
    definitions = tomllib.loads((root / DEFINITIONS).read_text())
    return {name: Suite(root=root, **fields) for name, fields in definitions.items()}


def find_unchanged(root: Path) -> list[str]:
    """Return the suites that have passed with their current files."""
    passed = read_lock(root)
    return [name for name, one in read_suites(root).items() if passed.get(name) == one.digest()]


def record(root: Path, digests: Mapping[str, str | None]) -> None:
    """Store the digests of passed suites. None removes the digest of a failed one."""
    kept = {name: digest for name, digest in (read_lock(root) | dict(digests)).items() if digest}
    (root / LOCK).write_text(json.dumps(kept, indent=2, sort_keys=True) + "\n")


def read_lock(root: Path) -> dict[str, str]:
    """Return the digest of each suite's last pass."""
    try:
        return json.loads((root / LOCK).read_text()) if (root / LOCK).exists() else {}
    except ValueError as error:
        raise ValueError(f"{LOCK} is damaged; after a merge conflict, take either side") from error
