"""Load tests a package in the real runtime and reports which acceptance rules it meets.

A failed rule is a result, not an error. `register` records it and rejects the package.
"""

from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_core.text import format_count
from sluice_package.package import ModelPackage

from sluice_components.evaluate.acceptance import check_rule
from sluice_components.evaluation_report import RuleResult
from sluice_components.model_inputs import EXAMPLE_ROWS, read_some_rows
from sluice_components.parameter import unpack
from sluice_components.project.checks import Acceptance, ServingTest
from sluice_components.project.field_types import Section
from sluice_components.project.metrics import PERCENTILES, ServingMetric
from sluice_components.serving_report import ServingReport
from sluice_components.serving_test.cases import Case, build_cases
from sluice_components.serving_test.features import locate_store, store_features
from sluice_components.serving_test.load import Response, send_load
from sluice_components.serving_test.server import serve_package
from sluice_components.step_failure import report_permanent_failure

_NO_ERRORS: Final = Acceptance(metric=ServingMetric.REQUEST_ERROR_RATE, maximum=0)
_QUOTED_BYTES: Final = 200


class ServingDemands(Section):
    """The project sections that the serving test uses."""

    serving_test: ServingTest = ServingTest()
    acceptance: tuple[Acceptance, ...] = ()


def run_serving_test(
    package: ModelPackage, holdout: pd.DataFrame, demands: ServingDemands
) -> ServingReport:
    """Start a server, send the load, stop the server.

    Raises:
        ModelServerError: The runtime is not installed, does not start, or refuses the package.
    """
    with TemporaryDirectory(prefix="sluice-features-") as folder:
        if package.views is not None:
            holdout = store_features(package.views, holdout, Path(folder))
        cases = build_cases(package, holdout, demands.serving_test)
        with serve_package(package, locate_store(Path(folder))) as server:
            responses = send_load(server.url, [case.body for case in cases], demands.serving_test)
    return build_report(package, cases, responses, demands, server.engine)


def build_report(
    package: ModelPackage,
    cases: Sequence[Case],
    responses: Sequence[Response],
    demands: ServingDemands,
    engine: str,
) -> ServingReport:
    """Compute the metrics of a load test and check the acceptance rules."""
    failed = [one for one in responses if one.status != HTTPStatus.OK]
    wrong = [
        output
        for case, one in zip(cycle(cases), responses)
        if one.status == HTTPStatus.OK and (output := case.find_wrong_output(one.body))
    ]
    milliseconds = [one.seconds * 1000 for one in responses]
    metrics = {
        metric.value: float(np.percentile(milliseconds, percent, method="inverted_cdf"))
        for metric, percent in PERCENTILES.items()
    }
    metrics[ServingMetric.REQUEST_ERROR_RATE.value] = len(failed) / len(responses)
    metrics["wrong_answers"] = len(wrong)
    cause = f"{len(failed):,} failed, first: {_describe(failed[0], package)}" if failed else ""
    return ServingReport(
        digest=package.digest,
        load=demands.serving_test.describe(),
        engine=engine,
        metrics=metrics,
        acceptance=(*_check_rules(demands.acceptance, metrics, cause), _check_answers(wrong)),
    )


def _check_rules(
    rules: Sequence[Acceptance], metrics: dict[str, float], cause: str
) -> Iterator[RuleResult]:
    """Check the rules. Errors are fast, so none are allowed unless a rule limits their rate."""
    limits_errors = any(rule.metric is _NO_ERRORS.metric for rule in rules)
    for rule in rules if limits_errors else (*rules, _NO_ERRORS):
        found = check_rule(rule, metrics)
        if rule.metric is _NO_ERRORS.metric and not found.passed:
            found = found.model_copy(update={"reason": f"{found.reason} ({cause})"})
        yield found


def _check_answers(wrong: Sequence[str]) -> RuleResult:
    outputs = " or ".join(sorted(set(wrong)))
    reason = (
        f"the server's {outputs} differed from the trained model's in "
        f"{format_count(len(wrong), 'response')}"
    )
    return RuleResult(
        rule="wrong_answers <= 0", value=len(wrong), passed=not wrong, reason=outputs and reason
    )


def _describe(response: Response, package: ModelPackage) -> str:
    """Describe a failed response, omitting the body if it might quote personal data."""
    columns = (*package.contract.input.columns, *package.request_contract.input.columns)
    is_personal = any(column.personal for column in columns)
    message = "" if is_personal else response.body[:_QUOTED_BYTES].decode(errors="replace")
    return response.failure or f"HTTP {response.status} {message}".strip()


@report_permanent_failure()
def serving_test_plain(
    package: str, holdout: str, demands: dict[str, Any], report: str
) -> dict[str, float]:
    """Run `run_serving_test` with plain pipeline arguments and return the metrics.

    A model that evaluation rejected is not started, and its report is `null`.
    """
    opened, file = ModelPackage.open(package), Path(report)
    file.parent.mkdir(parents=True, exist_ok=True)
    if not opened.metrics.get("accepted", True):
        file.write_text("null", encoding="utf-8")
        return {}
    wanted = ServingDemands.model_validate(unpack(demands))
    found = run_serving_test(opened, read_some_rows(holdout, EXAMPLE_ROWS), wanted)
    file.write_text(found.model_dump_json(), encoding="utf-8")
    return found.metrics
