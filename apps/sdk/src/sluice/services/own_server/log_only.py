"""`sluice rollout init --log-only`: the commented ModelDeployment for logged predictions."""

from typing import Any, Final

from sluice_base.text import Option, Text
from sluice_components.model_inputs import class_text
from sluice_core.api.gate import Labels
from sluice_core.api.load import parse
from sluice_core.api.log_defaults import build_log_quality_gates
from sluice_core.api.v1alpha1 import API_VERSION, KIND
from sluice_core.errors import SpecError
from sluice_ledger.label_parser import parser_for
from sluice_ledger.logs import LoggedVersion

from sluice.services.own_server.detect import BINARY, ask_for
from sluice.services.own_server.draft import GOALS, list_options, list_texts
from sluice.services.own_server.options import Server

_OPTIONS: Final = frozenset(
    {"log_only", "random_split", "version", "candidate_version", "classes", "objective", "positive"}
)


def draft_log_spec(given: Server, labels: Labels | None, *, has_labels: bool) -> dict[str, Any]:
    """Return the `spec`, with its quality gates written out.

    Raises:
        SpecError: An option is missing, is invalid, or does not apply.
    """
    for name in sorted(list_options(given) - _OPTIONS) + ["no_labels"] * (not has_labels):
        problem = Text("{} does not apply to {--log-only}", Option(f"--{name.replace('_', '-')}"))
        raise SpecError(problem, hint="omit it", code="ConflictingArguments")
    classes, positive = list_texts(given.classes), class_text(given.positive)
    if given.objective == "score" and not classes:
        classes = ["0", "1"]
    if not (classes or given.objective == "amount"):
        raise ask_for(
            "the kind of prediction is unknown", Text("pass {--classes}, or {--objective amount}")
        )
    if (len(classes) == BINARY and not given.objective) or (
        given.objective == "detect" and not positive
    ):
        raise ask_for("it is unknown whether a class is rare, and which", "pass " + GOALS)
    parser = parser_for(LoggedVersion.declare("", "", classes, None).target)
    if labels and labels.default and parser.find_class(labels.default) is None:
        problem = Text("{--label-default} is {!r}, which the model cannot predict", labels.default)
        raise SpecError(problem, hint="correct it", code="InvalidDefaultLabel")
    response: dict[str, Any] = {"classes": classes}
    if positive or len(classes) == BINARY:
        response["positive"] = positive or ("1" if set(classes) == {"0", "1"} else classes[1])
    first = str(given.version or 1)
    spec: dict[str, Any] = {
        "backend": {"type": "External"}
        | ({"randomAssignment": True} if given.random_split else {}),
        "model": {
            "version": str(given.candidate_version or first),
            "baseline": {"version": first},
            **({"response": response} if classes else {}),
            "objective": {"goal": given.objective or "classify"},
        },
        "strategy": {"type": "Canary" if given.random_split else "Shadow"},
    }
    parsed = parse(
        {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "draft"}, "spec": spec}
    )
    gates = [
        one.to_dict() | ({"labels": labels.to_dict()} if labels else {})
        for one in build_log_quality_gates(parsed.spec)
    ]
    usual = {"alpha", "alphaSafe", "onNoData"}
    return spec | {"gates": [{key: one[key] for key in one if key not in usual} for one in gates]}
