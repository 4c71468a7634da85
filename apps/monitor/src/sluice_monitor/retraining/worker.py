"""Compute the fingerprints of a project, train it and write a report. Started by launchers."""

import argparse
import os
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from tempfile import gettempdir

from sluice_base.masking import hide_passwords
from sluice_core.api.trainingrun import TrainingState
from sluice_pipelines.module_runner import fork_module_runner

from sluice_monitor.retraining.launcher import (
    REQUEST_VARIABLE,
    TERMINATION_LOG,
    Report,
    Request,
    dump_report,
)

BACKTEST_WORKER = (sys.executable, "-P", "-m", "sluice.services.backtest.worker")
"""A backtest needs the operator's judge, so another program with the same options runs it."""


def main(
    arguments: Sequence[str] | None = None,
    run: Callable[[argparse.Namespace, Request], Report] | None = None,
) -> int:
    """Execute the request from the environment, and return the exit code."""
    parser = _build_parser()
    options = parser.parse_args(arguments)
    if REQUEST_VARIABLE not in os.environ:
        parser.error("only the monitor can start this program; run `sluice retrain NAME` instead")
    request = Request.model_validate_json(os.environ[REQUEST_VARIABLE])
    if request.backtest and run is None:
        os.execv(sys.executable, [*BACKTEST_WORKER, *(arguments or sys.argv[1:])])  # noqa: S606 - our own module
    if options.project is None and not request.backtest:
        parser.error("retraining needs a project file")
    try:
        report = (run or _run)(options, request)
    except KeyboardInterrupt:
        report = Report(state=TrainingState.INTERRUPTED, message="the run was stopped by a signal")
    message = hide_passwords(" ".join(report.message.split()))
    sys.stderr.write(f"{report.state}: {message}\n")
    text = dump_report(report.model_copy(update={"message": message}))
    options.report.write_text(text, encoding="utf-8")
    return int(report.state is not TrainingState.SUCCEEDED)


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("project", type=Path, nargs="?", help="the project file")
    for field in ("source", "query"):
        parser.add_argument(
            f"--allow-{field}",
            action="append",
            default=[],
            help=f"a {field} that the backtest step may use in a cluster",
        )
    parser.add_argument(
        "--report", type=Path, default=TERMINATION_LOG, help="file to write the result to"
    )
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--kubeflow", action="store_true", help="train in a Kubeflow run")
    where.add_argument(
        "--workspace",
        type=Path,
        help="train in local mode, with the registry in this directory and no cluster.yaml",
    )
    return parser


def _run(options: argparse.Namespace, request: Request) -> Report:
    with nullcontext() if request.is_check or options.kubeflow else fork_module_runner() as runner:
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        # import after the fork, which requires a process that has not loaded numpy
        from sluice_monitor.retraining.training import TrainingOptions, carry_out  # noqa: PLC0415

        chosen = TrainingOptions(
            file=options.project,
            workspace=options.workspace or Path(gettempdir()) / "workspace",
            is_in_pod=options.workspace is None,
            uses_kubeflow=options.kubeflow,
            runner=runner,
        )
        return carry_out(request, chosen)


if __name__ == "__main__":
    sys.exit(main())
