"""A file or folder that DVC tracks, at a revision of its Git repository.

DVC runs as a program, so that it and the packages for its remotes can have their own environment.
"""

import os
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_base.processes import run_program

from sluice_components.errors import SourceError
from sluice_components.ingest.kinds import files
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.snapshot import make_folder
from sluice_components.project.source import Source

_VARIABLES: Final = {"DVC_NO_ANALYTICS": "1", "GIT_TERMINAL_PROMPT": "0"}
_INSTALL: Final = {
    "git": "install Git",
    "dvc": "install it with `uv tool install dvc`, or `uv tool install 'dvc[s3]'` for an S3 remote",
}
_COMMIT: Final = re.compile(r"[0-9a-f]{40}")
_LONGEST: Final = 400


def list_table(address: str, source: Source) -> Listing:
    """Download the files of the stated revision, or of `HEAD`, and return them with its commit.

    Raises:
        SourceError: DVC is not installed, or the revision or its data does not exist.
    """
    revision = "HEAD" if source.version is None else str(source.version)
    if source.repo is None:
        repo, path = _find_repository(address, source)
        commit = _resolve_local(repo, revision, source)
    else:
        repo, path = source.repo, source.path
        commit = _resolve_remote(repo, revision, source)
    copy = make_folder() / Path(path).name
    done = _run(source, "dvc", "get", f"--rev={commit}", f"--out={copy}", "--", repo, path)
    if done.returncode:
        raise SourceError(
            f"{source.title}: DVC cannot get the data of commit {commit[:12]}:"
            f" {_format_output(done)}",
            hint="check that this commit tracks the path, and that its data was pushed with `dvc"
            " push` and not removed by `dvc gc`",
            code="DvcFailed",
        )
    shown = source.title.removesuffix("/")
    found = files.list_table(str(copy), source).files
    named = [replace(file, name=shown + file.name.removeprefix(str(copy))) for file in found]
    return Listing(files=named, version=commit)


def _find_repository(address: str, source: Source) -> tuple[str, str]:
    """Return the root of the enclosing Git repository, and the path below it."""
    if "://" not in address:
        target = Path(os.path.abspath(address))  # noqa: PTH100 - may be a link into DVC's cache
        target = target.parent.resolve() / target.name
        for folder in target.parents:
            if (folder / ".git").exists():
                return str(folder), str(target.relative_to(folder))
    raise SourceError(
        f"{source.title}: the path is not inside a Git repository",
        hint="correct `path`, or set `repo` to the URL of the repository",
        code="TableNotFound",
    )


def _resolve_local(repo: str, revision: str, source: Source) -> str:
    asked = "rev-parse", "--verify", "--quiet", "--end-of-options", f"{revision}^{{commit}}"
    done = _run(source, "git", "-C", repo, *asked)
    if done.returncode:
        raise _refuse_revision(source, revision, _format_output(done) or "check `git log`")
    return done.stdout.strip()


def _resolve_remote(repo: str, revision: str, source: Source) -> str:
    if _COMMIT.fullmatch(revision):
        return revision
    done = _run(source, "git", "ls-remote", "--", repo)
    if done.returncode:
        raise SourceError(
            f"{source.title}: the Git repository cannot be read: {_format_output(done)}",
            hint="check `repo` and your credentials for Git",
            code="DvcFailed",
        )
    commits = {name: commit for commit, name in map(str.split, done.stdout.splitlines())}
    tag, branch = f"refs/tags/{revision}", f"refs/heads/{revision}"
    for name in (f"{revision}^{{}}", revision, f"{tag}^{{}}", tag, branch):
        if name in commits:
            return commits[name]
    raise _refuse_revision(source, revision, "use a tag, a branch or all 40 digits of a commit")


def _refuse_revision(source: Source, revision: str, remedy: str) -> SourceError:
    return SourceError(
        f"{source.title}: the Git repository has no revision {revision!r}",
        hint=remedy,
        code="UnknownTableVersion",
    )


def _run(source: Source, program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    if (found := shutil.which(program)) is None:
        raise SourceError(
            f"{source.title}: a DVC source requires the program `{program}` in PATH; "
            f"{_INSTALL[program]}",
            code="MissingProgram",
        )
    return run_program([found, *arguments], env=os.environ | _VARIABLES)


def _format_output(done: subprocess.CompletedProcess[str]) -> str:
    return hide_passwords(" ".join(done.stderr.split()))[-_LONGEST:]
