"""The suites of `tests/suites.toml`, and the digests of their files when they last passed."""

import hashlib
import json
import re
import subprocess
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

DEFINITIONS = "tests/suites.toml"
LOCK = "tests/suites.lock"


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
        for pathspec in ("uv.lock", *self.paths, *self.files):
            for name in self._list_files(pathspec):
                digest.update(f"{name}\0".encode())
                digest.update(hashlib.sha256((self.root / name).read_bytes()).digest())
        return digest.hexdigest()

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        return re.compile("|".join(re.escape(one).replace(r"\*", ".*") for one in self.tests))

    def _list_files(self, pathspec: str) -> list[str]:
        command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z", pathspec]
        listed = subprocess.check_output(command, cwd=self.root, text=True).split("\0")
        if names := sorted({name for name in listed if (self.root / name).is_file()}):
            return names
        raise FileNotFoundError(f"{DEFINITIONS}: {pathspec} matches no file; has it moved?")


def read_suites(root: Path) -> dict[str, Suite]:
    definitions = tomllib.loads((root / DEFINITIONS).read_text())
    return {name: Suite(root=root, **fields) for name, fields in definitions.items()}


def find_unchanged(root: Path) -> list[str]:
    """Return the suites that have passed with their current files."""
    passed = _read_lock(root)
    return [name for name, one in read_suites(root).items() if passed.get(name) == one.digest()]


def record(root: Path, digests: Mapping[str, str | None]) -> None:
    """Store the digests of passed suites. None removes the digest of a failed one."""
    kept = {name: digest for name, digest in (_read_lock(root) | dict(digests)).items() if digest}
    (root / LOCK).write_text(json.dumps(kept, indent=2, sort_keys=True) + "\n")


def _read_lock(root: Path) -> dict[str, str]:
    return json.loads((root / LOCK).read_text()) if (root / LOCK).exists() else {}
