"""Runs the backtest step for the monitor. The retraining worker hands such a request over."""

import argparse
import json
import os
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial

from sluice_components.predict.job import LEDGER_URL, ModelChoice
from sluice_components.predict.progress import ProgressLog
from sluice_components.project.load import load_project
from sluice_components.registry_address import find_default_uri
from sluice_core.api.trainingrun import TrainingState
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.types import REGISTRY_PREFIX
from sluice_kube.resources import Object, namespace_of
from sluice_ledger.url import open_ledger
from sluice_monitor.retraining.launcher import TRAINER, Report, Request
from sluice_monitor.retraining.worker import main
from sluice_operator.controller.restore import parse_status
from sluice_pipelines.settings import FILE, ClusterSettings, load_settings

from sluice.services.backtest.result import BacktestResult
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice.services.installation.registry import tracking_uri
from sluice.services.messages.errors import KNOWN_ERRORS, format_message

_log = partial(print, file=sys.stderr)


def carry_out(given: argparse.Namespace, request: Request) -> Report:
    """Run the backtest of a request."""
    return report_backtest(partial(_run, given, json.loads(request.backtest)))


def report_backtest(run: Callable[[], BacktestResult]) -> Report:
    """Run a backtest, and report a failure unless it has stored a result."""
    try:
        result = run()
    except KNOWN_ERRORS as error:
        message = getattr(error, "without_data", "") or format_message(error)
        return Report(state=TrainingState.FAILED, message=message)
    if result.is_stored:
        return Report(state=TrainingState.SUCCEEDED, message=result.message)
    empty = f"{result.source} has no labelled row that is mature and new to both models."
    return Report(state=TrainingState.FAILED, message=" ".join((empty, *result.notes)))


def _run(given: argparse.Namespace, body: Object) -> BacktestResult:
    spec, candidate = Spec.model_validate(body["spec"]), body["status"]["candidate"]
    if given.workspace:
        settings = ClusterSettings(tracking_uri=tracking_uri(given.workspace))
    else:
        _check_permitted(given, spec, body)
        file = given.project and given.project.parent / FILE
        settings = load_settings(file, _log) if file and file.exists() else ClusterSettings()
    if not (url := os.environ.get(LEDGER_URL)):
        raise SpecError(
            f"{LEDGER_URL} is not set", hint="set it in the CronJob", code="LedgerNotFound"
        )
    with closing(open_ledger(url, namespace_of(body))) as ledger:
        registry = settings.tracking_uri or find_default_uri()
        place = Place(body=body, spec=spec, registry=registry, ledger=ledger, actor=TRAINER)
        model = ModelChoice(uri=candidate["uri"], digest=candidate.get("digest", ""))
        options = BacktestOptions(project=given.project, base=settings.base)
        return run_backtest(place, model, options, ProgressLog(_log).show)


def _check_permitted(given: argparse.Namespace, spec: Spec, body: Object) -> None:
    """Keep the author of a deployment from choosing what runs with the CronJob's credentials."""
    step, status = spec.strategy.backtest, parse_status(body)
    for field in ("source", "query"):
        if (value := getattr(step, field)) and value not in getattr(given, f"allow_{field}"):
            raise SpecError(
                f"the CronJob does not allow the {field} of the backtest step",
                hint=f"add --allow-{field} with the same value to its command",
                code="BacktestNotAllowed",
            )
    name = f"{load_project(given.project).registered_name}/" if given.project else ""
    models = filter(None, (status.stable, status.candidate, status.anchor))
    if not all(one.uri.startswith(REGISTRY_PREFIX + name) for one in models):
        raise SpecError(
            f"the CronJob loads only models whose URI starts with {REGISTRY_PREFIX}{name}",
            hint="run `sluice rollout backtest` with your own credentials",
            code="BacktestNotAllowed",
        )


if __name__ == "__main__":
    sys.exit(main(run=carry_out))
