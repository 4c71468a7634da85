"""Writes the workflow files of a project."""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from importlib.metadata import PackageNotFoundError, distribution
from importlib.resources import files
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from sluice_components.errors import ProjectError

from sluice.services.ci.provider import Provider
from sluice.services.project import require_name

_GITLAB_MAIN: Final = ".gitlab-ci.yml"
_PLACEHOLDER: Final = re.compile(r"@(NAME|PROJECT|REQUIREMENT)@")
_SERVER_CHANGES: Final = {
    "--ci github": "--ci github-server",
    "ubuntu-latest": "[self-hosted, linux]",
    r"checkout@v\d+": "checkout@v4",
    r"setup-python@v\d+": "setup-python@v5",
    r"-artifact@v\d+": "-artifact@v3-node20",
    r" +overwrite: true\n": "",
}
"""GitHub Enterprise Server has no hosted runners, older actions and an older artifact service."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Workflow:
    """The files of a workflow, before they are written."""

    texts: dict[Path, str]
    advice: tuple[str, ...]
    """What the user must still do."""

    def write(self) -> list[str]:
        """Create the missing files, and return a line about each file."""
        lines = []
        for path, text in self.texts.items():
            if path.exists():
                lines.append(f"{path} is up to date")
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("x", encoding="utf-8") as file:
                file.write(text)
            lines.append(f"created {path}")
        return lines


def read_project_name(file: Path, given: str | None) -> str:
    """Return the name of an existing project.

    Raises:
        ProjectError: The project is invalid, or `given` is another name.
    """
    from sluice_components.project.load import load_project  # noqa: PLC0415 - slow to import

    name = load_project(file).name
    if given not in {None, name}:
        raise ProjectError(
            f"{file} already exists and is named {name}",
            hint="omit the name, or choose another file with --file",
            code="FileExists",
        )
    return name


def plan_workflow(provider: Provider, name: str, project: Path) -> Workflow:
    """Return the workflow for a project file, at the root of its Git repository.

    Raises:
        ProjectError: A file exists with other content, or a workflow cannot contain the path.
    """
    require_name(name)
    root, requirement = _find_root(project), find_requirement()
    relative = (project.parent.resolve() / project.name).relative_to(root.resolve()).as_posix()
    if "$" in relative or not relative.isprintable():
        raise ProjectError(
            f"{relative!r}: CI systems would expand `$` and mangle control characters in this path",
            hint="rename the file or its folder",
            code="UnsafeProjectPath",
        )
    values = {"NAME": name, "PROJECT": _quote(relative), "REQUIREMENT": _quote(requirement)}
    text = _PLACEHOLDER.sub(lambda found: values[found[1]], _read_template(provider))
    folder = ".gitlab" if provider is Provider.GITLAB else ".github/workflows"
    own = f"{folder}/sluice-{name}.yml"
    _refuse_other_content(root / own, text)
    texts, advice = {root / own: text}, [f"add the secrets that are listed at the top of {own}"]
    if not requirement:
        advice.insert(0, f"set SLUICE_REQUIREMENT in {own}, so that CI can install Sluice")
    if provider is Provider.GITLAB:
        main = root / _GITLAB_MAIN
        if not main.exists():
            texts[main] = f"include:\n  - local: {own}\n"
        elif own not in main.read_text(encoding="utf-8", errors="replace"):
            advice.insert(0, f"add `- local: {own}` to `include` in {main}, which was not changed")
    return Workflow(texts=texts, advice=tuple(advice))


def find_requirement() -> str:
    """Return the Git commit that Sluice was installed from, as a pip requirement, or "".

    The name alone would install an unrelated package from PyPI.
    """
    with suppress(PackageNotFoundError):
        return parse_requirement(distribution("sluice").read_text("direct_url.json") or "{}")
    return ""


def parse_requirement(direct_url: str) -> str:
    """Convert `direct_url.json` to a requirement without credentials, if CI could install it.

    Source: https://packaging.python.org/en/latest/specifications/direct-url-data-structure/
    """
    origin = json.loads(direct_url)
    url, source = urlsplit(origin.get("url", "")), origin.get("vcs_info")
    if not source or url.scheme == "file" or "$" in url.path:
        return ""
    host = url.netloc.rpartition("@")[2]
    netloc = f"git@{host}" if url.scheme == "ssh" else host
    return f"sluice @ {source['vcs']}+{url.scheme}://{netloc}{url.path}@{source['commit_id']}"


def _read_template(provider: Provider) -> str:
    if provider is not Provider.GITHUB_SERVER:
        return files(__package__).joinpath(f"{provider}.yml").read_text(encoding="utf-8")
    text = _read_template(Provider.GITHUB)
    for pattern, replacement in _SERVER_CHANGES.items():
        text = re.sub(pattern, replacement, text)
    return text


def _find_root(project: Path) -> Path:
    """Return the repository's root, or else the project's folder. It is relative if possible."""
    folder = project.parent.resolve()
    root = next((one for one in (folder, *folder.parents) if (one / ".git").exists()), folder)
    return root.relative_to(Path.cwd()) if root.is_relative_to(Path.cwd()) else root


def _refuse_other_content(path: Path, text: str) -> None:
    if path.exists() and path.read_text(encoding="utf-8", errors="replace") != text:
        raise ProjectError(
            f"{path} already exists with other content",
            hint="to create it again, move it away first",
            code="FileExists",
        )


def _quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
