"""The entry points. Ctrl-C exits quietly even while modules are still being imported."""

import gc
import os
import shlex
import sys
from contextlib import suppress
from pathlib import Path


def main() -> None:
    """Run `sluice`."""
    # By default, collections take a sixth of the import time and find almost nothing.
    gc.set_threshold(50_000)
    try:
        from sluice_cli.main import main as run  # noqa: PLC0415 - takes a second to import
    except KeyboardInterrupt:
        sys.exit(130)
    if os.environ.get("_SLUICE_COMPLETE") and Path(sys.argv[0]).name == "sluice":
        from sluice_cli import completion  # noqa: PLC0415 - only needed for completion

        completion.lighten_typer()
        completion.join_bash_words()
    run()


def complete_for_kubectl() -> None:
    """Complete `kubectl sluice ...`, as the program `kubectl_complete-sluice`.

    kubectl passes the words after `sluice`, and the last one is being typed. It reads one line per
    choice, then a directive for when there are none. Directive 0 completes file names.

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
