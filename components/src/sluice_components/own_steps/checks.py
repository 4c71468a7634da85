"""Predicts the hold-out for a team's checks, and adds their results to the evaluation."""

import operator
import pickle
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from sluice_package.portable.output_rule import NO_RULE

from sluice_components.dataset import read_frame, write_frame
from sluice_components.evaluate.report import html_report, markdown_verdict
from sluice_components.evaluation_report import CheckResult, CheckState, Evaluation
from sluice_components.holdout_predictions import class_texts, predict_holdout, predict_numbers
from sluice_components.model_inputs import class_text, select_inputs
from sluice_components.own_code.call import LoadedFunction, load_function
from sluice_components.own_steps.stage import describe_type
from sluice_components.parameter import unpack
from sluice_components.project.own_code import OwnCode
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]


@report_permanent_failure()
def predict_plain(model: str, holdout: str, evaluation: str, plan: Plain, predictions: str) -> None:
    """Write the hold-out with the columns `prediction` and `probability_CLASS`, as evaluated."""
    plan, found, rows = unpack(plan), _read_evaluation(evaluation), read_frame(holdout)
    dropped = found.selection.dropped if found.selection else ()
    inputs = select_inputs(rows, [name for name in plan["features"] if name not in dropped])
    fitted, rule = _read_model(model), found.output_rule or NO_RULE
    truth = rows[str(plan["target"])]
    added: Plain = {}
    if found.classes:
        said = predict_holdout(fitted, inputs, class_texts(truth.to_numpy()), found.classes, rule)
        values = {class_text(one): one for one in (*truth.unique(), *fitted.classes_)}
        added["prediction"] = np.array([values[name] for name in said.classes])[said.predicted]
        if said.probability is not None:
            names = (f"probability_{name}" for name in said.classes)
            added.update(zip(names, said.probability.T, strict=True))
    else:
        numbers = truth.to_numpy(dtype=np.float64)
        added["prediction"] = predict_numbers(fitted, inputs, numbers, rule=rule).predicted
    table = rows.rename(columns={name: f"{name}_input" for name in added}).assign(**added)
    write_frame(table, predictions)


@report_permanent_failure()
def run_check_plain(paths: Mapping[str, str], code: Plain, plan: Plain) -> Evaluation:
    """Run a check, and write the evaluation, the report and the verdict with its result.

    Raises:
        OwnCodeError: The function failed, is random, or returned neither a Boolean nor a reason.
    """
    check, found = OwnCode.model_validate(unpack(code)), _read_evaluation(paths["earlier"])
    optional: dict[str, Callable[[], Any]] = {
        "train": lambda: read_frame(paths["train"]),
        "metrics": lambda: dict(found.metrics),
    }
    if not check.libraries:  # the model may need the versions that the check replaces
        optional["model"] = lambda: _read_model(paths["model"])
    rows = read_frame(paths["predictions"])
    with load_function(check, int(plan["seed"])) as function:
        named = {name: optional[name]() for name in function.parameters[1:] if name in optional}
        reason = function.call_repeatedly(
            lambda: _read_verdict(function, function(rows, **named)), operator.eq, repeats=9
        )
    result = CheckResult(
        name=check.function,
        state=CheckState.FAILED if reason else CheckState.PASSED,
        reason=reason or "the check returned True",
    )
    found = found.model_copy(update={"checks": (*found.checks, result)})
    Path(paths["evaluation"]).write_text(found.model_dump_json(indent=1), encoding="utf-8")
    Path(paths["report"]).write_text(html_report(found, plan["title"]), encoding="utf-8")
    Path(paths["verdict"]).write_text(markdown_verdict(found), encoding="utf-8")
    return found


def _read_verdict(function: LoadedFunction, returned: object) -> str:
    """Return why the model is rejected. Only True accepts it, so a missing `return` cannot."""
    if isinstance(returned, bool | np.bool_):
        return "" if returned else "the check returned False"
    if isinstance(returned, str) and returned.strip():
        return " ".join(returned.split())
    raise function.build_error(
        f"returned {'an empty string' if isinstance(returned, str) else describe_type(returned)}",
        hint="return True to accept the model, and False or the reason as a string to reject it",
        code="InvalidFunctionResult",
    )


def _read_evaluation(path: str) -> Evaluation:
    return Evaluation.model_validate_json(Path(path).read_bytes())


def _read_model(path: str) -> Any:
    return pickle.loads(Path(path).read_bytes())  # noqa: S301 - made by `train`
