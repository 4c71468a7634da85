"""The entry points: Ctrl-C ends the command quietly even while its modules are still being read."""

import os
import shlex
import sys
from contextlib import suppress
from pathlib import Path


def main() -> None:
    """Run `sluice`."""
    try:
        from sluice_cli.main import main as run  # noqa: PLC0415 - reading it takes a second
    except KeyboardInterrupt:
        sys.exit(130)
    if os.environ.get("_SLUICE_COMPLETE") and Path(sys.argv[0]).name == "sluice":
        from sluice_cli import completion  # noqa: PLC0415 - for a shell alone

        completion.lighten_typer()
        completion.join_bash_words()
    run()


def complete_for_kubectl() -> None:
    """Complete `kubectl sluice ...`, as the program `kubectl_complete-sluice`.

    kubectl passes the words behind `sluice`, the last of which is being typed, and reads a line for
    each choice and one for what to do without any: 0 is to complete names of files.

    Source: k8s.io/kubectl pkg/cmd/plugin/plugin_completion.go
    """
    words = ["sluice", *sys.argv[1:]]
    os.environ["_SLUICE_COMPLETE"] = "complete_bash"
    os.environ["COMP_WORDS"] = shlex.join(words)
    os.environ["COMP_CWORD"] = str(len(words) - 1)
    sys.argv = ["sluice"]
    with suppress(SystemExit):
        main()
    sys.stdout.write(":0\n")
