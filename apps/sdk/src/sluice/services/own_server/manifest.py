"""`sluice rollout init --url`: the commented ModelDeployment for a server."""

import math
import shlex
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import yaml
from sluice_base.allowlist import format_host, qualify_image
from sluice_base.text import Text
from sluice_components.errors import ProjectError
from sluice_components.project.yaml_document import parse_value
from sluice_core.api.gate import Labels
from sluice_core.api.load import parse_documents
from sluice_core.api.scalars import format_with_days
from sluice_core.api.server import BASE_PATH, ServerGoal
from sluice_core.errors import SpecError
from sluice_kube.resources import Object

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import is_governed
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.own_server.draft import admit_callers, draft_feedback_model, draft_model
from sluice.services.own_server.feedback import build_feedback_gate, choose_first_weight
from sluice.services.own_server.log_only import draft_log_spec
from sluice.services.own_server.options import Server
from sluice.services.policy.canary_policy import build_canary_gate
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
        spec = draft_log_spec(server, labels, has_labels=has_labels)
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
