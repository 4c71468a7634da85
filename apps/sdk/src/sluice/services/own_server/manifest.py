"""`sluice rollout init --url` and `--log-only`: the commented ModelDeployment for a server."""

import math
import shlex
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import yaml
from sluice_base.allowlist import format_host, qualify_image
from sluice_base.text import Option, Text
from sluice_components.errors import ProjectError
from sluice_components.model_inputs import class_text
from sluice_components.project.yaml_document import parse_value
from sluice_core.api.defaults import build_log_quality_gates
from sluice_core.api.gate import Labels
from sluice_core.api.load import parse, parse_documents
from sluice_core.api.scalars import format_with_days
from sluice_core.api.server import BASE_PATH, ServerGoal
from sluice_core.api.v1alpha1 import API_VERSION, KIND
from sluice_core.errors import SpecError
from sluice_kube.resources import Object
from sluice_ledger.label_parser import parser_for
from sluice_ledger.logs import LoggedVersion

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import is_governed
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.own_server.detect import BINARY, ask_for
from sluice.services.own_server.draft import (
    GOALS,
    admit_callers,
    draft_feedback_model,
    draft_model,
    list_options,
    list_texts,
)
from sluice.services.own_server.feedback import build_feedback_gate, choose_first_weight
from sluice.services.own_server.options import Server
from sluice.services.policy.default_policy import build_canary_gate
from sluice.services.policy.deployment_file import (
    SERVICE_GATES,
    build_default_gate,
    draft_replicas,
    format_gate,
    format_next_steps,
    inspect_cluster,
    report_draft,
)
from sluice.services.policy.label_options import warn_about_retention
from sluice.services.project import require_name
from sluice.services.rollouts.status import open_rollouts

_TEMPLATE: Final = """\
# Callers use the base URL GATEWAY{base_path}.
# `sluice rollout plan -f {file}{where}` explains the steps and gates.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {metadata}
spec:
  model:
{model}
  strategy:
    type: Canary
    steps:
    - {first_step}
    - analysis: {{gates: [{awaited}, slo, rejections], maxDuration: {max_duration}}}
{later_steps}\
  gates:
{gates}
{service_gates}
  {access}access: {{tokens: {{}}}}  # require a token: sluice token create {name} CLIENT{where}
"""
_LOG_TEMPLATE: Final = """\
# Sluice serves and routes nothing. It judges the predictions that you log.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {metadata}
spec:
  backend: {backend}
  model:
    # To judge the next version, change `version`. `baseline` is the one that really serves.
{model}
  strategy: {strategy}
  gates:
{gates}
"""
_STEP: Final = """\
    - setWeight: {}
    - analysis: {{gates: [slo], minDuration: 2m, maxDuration: 24h}}
"""
_SLOW_GATES: Final = "\n  # The same for a server that usually takes longer." + "".join(
    f"\n  - {{name: latency-{one}, metric: LatencyExceedance, threshold: {one},"
    ' margin: "2", tolerance: "1.5", alpha: "0.002"}'
    for one in ("500ms", "2500ms")
)
_SEND_FEEDBACK: Final = (
    "\nname each user in the header x-sluice-user, and send events called `feedback` with the"
    " request ID from the response header x-sluice-request-id"
)
_COMMENTS: Final = {
    "version": "To roll out the next version, change these two lines and apply the file again.",
    "request": "Each version must answer `example` before it gets traffic.",
    "otherPaths": "Stable serves these with any method, including any administrative routes.",
    "credentials": "Callers send their own. `Secret` would sign in every caller with the Secret.",
    "identity": "Shows that another model has taken a URL.",
    "probes": "Sent every minute. Remove them if the same request can get other predictions.",
    "baseline": "A new deployment starts with this version. Update it when you retire that one.",
    "response": "JMESPath expressions select what is recorded. Responses stay unchanged.",
    "allowMirroring": "A candidate gets copies of requests, which repeat any side effects.",
}

_OPTIONS: Final = frozenset(
    {"log_only", "random_split", "version", "candidate_version", "classes", "objective", "positive"}
)


def format_manifest(
    target: Target,
    name: str,
    server: Server,
    *,
    file: Path = Path(),
    has_labels: bool,
    labels: Labels | None,
    is_batch: bool,
) -> str:
    """Return a valid ModelDeployment with the default policy for the server's objective."""
    require_name(name)
    if is_batch:
        raise SpecError(
            "batch prediction needs a model package",
            hint=Text("omit {--batch}, or import the model with {sluice package --from}"),
            code="ConflictingArguments",
        )
    with choose_installation(target).open_services() as services:
        namespace, needs_token = inspect_cluster(services)
    replicas = draft_replicas(target)
    is_feedback = server.objective == ServerGoal.FEEDBACK
    if server.log_only and not is_feedback:
        spec = _draft_log_spec(server, labels, has_labels=has_labels)
        text = _LOG_TEMPLATE.format(
            metadata=_dump({"name": name} | ({"namespace": namespace} if namespace else {})),
            backend=_dump(spec["backend"]),
            model="\n".join(f"    {key}: {_dump(one)}" for key, one in spec["model"].items()),
            strategy=_dump(spec["strategy"]),
            gates="\n".join(f"  - {_dump(one)}" for one in spec["gates"]),
        )
        parse_documents([parse_value(text)])
        warn_about_retention(target, labels)
        return text
    is_shadow = server.allow_mirroring
    build = build_default_gate if is_shadow else build_canary_gate
    if is_feedback:
        gate = build_feedback_gate(server, labels, has_labels=has_labels)
        model = draft_feedback_model(target, server)
    else:
        model, gate = draft_model(
            target, name, server, partial(build, has_labels=has_labels, labels=labels)
        )
    model = admit_callers(model, has_access=needs_token)
    model = {**model, "replicas": replicas} if replicas else model
    if server.image and is_governed(open_rollouts(target), {}):
        model = {**model, "digest": model["image"].partition("@")[2]}
    gates, weight = (gate, *gate.companions), choose_first_weight(server) if is_feedback else 10
    text = _TEMPLATE.format(
        name=name,
        base_path=BASE_PATH.format(deployment=name),
        file=shlex.quote(str(file)),
        where=f" -n {namespace}" if namespace else "",
        metadata=_dump({"name": name} | ({"namespace": namespace} if namespace else {})),
        model="\n".join(f"    {line}" for line in _format_model(model)),
        first_step="mirror: {percent: 100}" if is_shadow else f"setWeight: {weight}",
        awaited=", ".join(one.name for one in gates),
        max_duration=format_with_days(gate.max_duration),
        later_steps="".join(map(_STEP.format, (10, 50) if is_shadow else (50,))),
        gates="\n".join(map(format_gate, gates)),
        service_gates=SERVICE_GATES + _SLOW_GATES,
        access="" if needs_token else "# ",
    )
    parse_documents([parse_value(text)])
    report_draft(target, name, gate, labels)
    if target.traits.runs_pods or server.image:
        _report_allowlist(model)
    return text


def write_manifest(target: Target, name: str, server: Server, file: Path, **policy: Any) -> str:
    """Write the result of `format_manifest` to a new file, and describe the next steps."""
    if file.exists():
        raise ProjectError(
            f"{file} already exists",
            hint=Text("change its `version` and address, or choose another file with {--file}"),
            code="FileExists",
        )
    text = format_manifest(target, name, server, file=file, **policy)
    with file.open("x", encoding="utf-8") as created:
        created.write(text)
    if server.image and not target.traits.runs_pods:
        target = replace(target, namespace="NAMESPACE")
    steps = format_next_steps(target, name, file, needs_token="access" in parse_value(text)["spec"])
    if server.log_only:
        call = f'log("{name}", version="{server.version or 1}", request_id=ID, prediction=VALUE)'
        return steps + f"\nthen call {call} on a sluice_client.PredictionLogger"
    gateway = choose_installation(target).format_gateway()
    steps += f"\ncallers then use the base URL {gateway}{BASE_PATH.format(deployment=name)}"
    return steps + _SEND_FEEDBACK * (server.objective == ServerGoal.FEEDBACK)


def _report_allowlist(model: Object) -> None:
    both = (model["baseline"], model)
    if "image" in model:
        key, entries = "Images", {qualify_image(one["image"]).partition("@")[0] for one in both}
    else:
        key, entries = "Hosts", {format_host(one["url"]) for one in both}
    inform(f"the cluster's seldon.relay.allowed{key} must allow {', '.join(sorted(entries))}")


def _format_model(model: Object) -> list[str]:
    lines = []
    for key in sorted(model, key=lambda one: one not in {"version", "url", "image", "baseline"}):
        lines += [f"# {_COMMENTS[key]}"] if key in _COMMENTS else []
        if key in {"request", "response", "identity"}:
            lines.append(f"{key}:")
            for name, one in model[key].items():
                lines += [f"  # {_COMMENTS[name]}"] if name in _COMMENTS else []
                lines.append(f"  {name}: {_dump(one)}")
        else:
            lines.append(f"{key}: {_dump(model[key])}")
    return lines


def _dump(value: Any) -> str:
    """Return one line of YAML. Strings are quoted, because kubectl reads even `y` as a boolean."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {_dump(one)}" for key, one in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_dump, value))}]"
    if not isinstance(value, str):
        return str(value).lower()
    style = "'" if '"' in value and value.isprintable() else '"'
    return yaml.safe_dump(value, default_style=style, width=math.inf, allow_unicode=True).strip()


def _draft_log_spec(given: Server, labels: Labels | None, *, has_labels: bool) -> dict[str, Any]:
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
