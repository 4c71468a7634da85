"""Run a `sluice` command line in the test process.

A separate process spends most of a short command's time on imports. Process behaviour, such as
signals, terminals and startup, is tested with a real process.
"""

import io
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import pytest
from sluice_cli.main import main


def sluice(
    folder: Path, *words: str | Path, **variables: str
) -> "subprocess.CompletedProcess[str]":
    """Run the command in a folder, with additional environment variables."""
    typed = [str(word) for word in words]
    said, complained = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8") for _ in range(2))
    with (
        pytest.MonkeyPatch.context() as patch,
        redirect_stdout(said),
        redirect_stderr(complained),
    ):
        patch.chdir(folder)
        patch.setattr(sys, "argv", ["sluice", *typed])
        for name, value in variables.items():
            patch.setenv(name, value)
        code = exit_code()
    texts = []
    for stream in (said, complained):
        stream.flush()
        texts.append(stream.buffer.getvalue().decode())
    return subprocess.CompletedProcess(typed, code, *texts)


def complete(folder: Path, line: str, **variables: str) -> list[str]:
    """Return what bash would offer for the last word of a command line."""
    words = {"COMP_WORDS": f"sluice {line}", "COMP_CWORD": str(len(line.split(" ")))}
    return sluice(folder, _SLUICE_COMPLETE="complete_bash", **words, **variables).stdout.split()


def exit_code() -> int:
    try:
        main()
    except SystemExit as error:
        return error.code if isinstance(error.code, int) else int(error.code is not None)
    return 0
