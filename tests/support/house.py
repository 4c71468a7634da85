"""Access to the repository for tests: files, docs pages and their code blocks."""

import re
import subprocess
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OWN_LOCKS = ("packages/serving", "packages/serving-v1")
"""Units with their own lock file, outside the workspace."""
UNITS = tuple(
    path.parent.relative_to(ROOT).as_posix()
    for path in sorted((*ROOT.glob("*/src"), *ROOT.glob("*/*/src")))
    if path.with_name("pyproject.toml").exists()
)
"""The folder of each Python package."""
_FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_CODE = re.compile(r"`([^`\n]+)`")


@dataclass(frozen=True, slots=True, kw_only=True)
class Snippet:
    """A fenced code block."""

    page: Path
    line: int
    language: str
    text: str

    def __str__(self) -> str:
        return f"{self.page.relative_to(ROOT)}:{self.line}"


@cache
def version() -> str:
    """The workspace version, which is also the tag of all images."""
    return str(tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["sluice"]["version"])


@cache
def files() -> tuple[Path, ...]:
    """Every file in the repository, including uncommitted ones."""
    listed = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard", "-z"],
        cwd=ROOT,
        check=True,
        capture_output=True,
        text=True,
    )
    paths = (ROOT / name for name in listed.stdout.split("\0") if name)
    return tuple(sorted(path for path in paths if path.is_file()))


def pages() -> tuple[Path, ...]:
    """Every Markdown file."""
    return tuple(path for path in files() if path.suffix == ".md")


def snippets(*languages: str) -> Iterator[Snippet]:
    """Every fenced block in these languages; "" means no language."""
    for page in pages():
        text = page.read_text(encoding="utf-8")
        for found in _FENCE.finditer(text):
            if found[1] in languages:
                line = text.count("\n", 0, found.start()) + 2
                yield Snippet(page=page, line=line, language=found[1], text=found[2])


def inline_code(page: Path) -> list[str]:
    """The code spans of a page, outside its fenced blocks."""
    return _CODE.findall(_FENCE.sub("", page.read_text(encoding="utf-8")))


def commands(program: str) -> Iterator[tuple[str, str]]:
    """Every command line of a program that a page names, and where."""
    for page in pages():
        text = page.read_text(encoding="utf-8")
        lines = [line.strip() for found in _FENCE.finditer(text) for line in found[2].splitlines()]
        named = [*lines, *inline_code(page)]
        for line in named:
            if line.startswith(f"{program} "):
                yield str(page.relative_to(ROOT)), line.partition("#")[0].strip()


def read_image_versions(folder: str) -> dict[str, str]:
    """The locked version of each library for the images' Python. Later ones may get a newer one."""
    packages = tomllib.loads((ROOT / folder / "uv.lock").read_text())["package"]
    return {one["name"]: one["version"] for one in reversed(packages)}
