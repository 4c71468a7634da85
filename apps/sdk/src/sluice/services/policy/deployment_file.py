"""`sluice rollout init`: generate a starter ModelDeployment for a trained model."""

import shlex
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_base.text import Text, join_texts
from sluice_components.errors import ProjectError
from sluice_components.project.yaml_document import parse_value
from sluice_core.api.gate import Labels
from sluice_core.api.load import load
from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import Model
from sluice_core.errors import ModelNotFoundError, SpecError
from sluice_package.package import ModelPackage
from sluice_package.segments import read_segments

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.governance_objects import is_governed
from sluice.services.installation.registry import Registry
from sluice.services.installation.replicas import read_needed_replicas
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.notices import inform, warn
from sluice.services.policy.default_policy import (
    QualityGate,
    add_days,
    add_labels,
    add_segments,
    build_prediction_gate,
    build_quality_gate,
)
from sluice.services.policy.label_options import resolve_default, warn_about_retention
from sluice.services.policy.retraining_draft import count_rows, read_project
from sluice.services.project import require_name
from sluice.services.rollouts.status import open_rollouts

if TYPE_CHECKING:
    from sluice.services.installation.cluster_services import ClusterServices

_HEAD: Final = """\
# How {name} is served, and how new versions are rolled out.
# {usage}
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {{{metadata}}}
spec:
{model_comment}
  model: {{uri: {uri}{digest}{replicas}}}
{retraining}"""
_PINNED: Final = """\
  # To roll out a new version, change {pinned} and apply the file again.
  # With models:/{name}@challenger, a rollout starts whenever that alias moves."""
_FOLLOWING: Final = "  # A rollout starts whenever `sluice train` or retraining moves this alias."
_ONLINE: Final = """\
  # The first version serves all requests at once. A later one first gets copies of the requests,
  # then 10% and 50% of the traffic. `sluice rollout plan -f {file}{where}` explains the steps.
{labels}
  strategy:
    type: Canary
    steps:
{backtest}\
    - mirror: {{percent: 100}}
    - analysis: {{gates: [{awaited}, slo, rejections], maxDuration: {max_duration}}}
    - setWeight: 10
    - analysis: {{gates: [slo], minDuration: 2m, maxDuration: 24h}}
    - setWeight: 50
    - analysis: {{gates: [slo], minDuration: 2m, maxDuration: 24h}}
  gates:
{gates}
{service_gates}
  # compatibility: {{accept: [input/NAME]}}  # allow a new input that clients already send
  {access}access: {{tokens: {{}}}}  # require a token: sluice token create {name} CLIENT{where}
  # outputs: {{}}           # flag predictions outside the range seen in training
  # fallback: {{}}          # if a version fails, the previous one serves the request
"""
SERVICE_GATES: Final = """\
  # Fewer than 2% of the requests may fail.
  - {name: slo, role: Objective, metric: ErrorRate, comparison: Absolute, margin: "0.02"}
  # The candidate must accept the requests that stable accepts, apart from rare values.
  - {name: rejections, metric: RejectionRate, margin: "0.04", tolerance: "0.02"}
  # Roll back a candidate that fails, or takes over 100 ms, clearly more often than stable.
  - {name: errors, metric: ErrorRate, margin: "1.5", tolerance: "1.2"}
  - {name: latency, metric: LatencyExceedance, threshold: 100ms, margin: "2", tolerance: "1.5"}"""
_BATCH: Final = """\
  # The first version is the champion at once. A later one is a challenger: each `sluice predict`
  # job also scores its rows with it, and it takes over once their labels prove it safe. Submit them
  # with `sluice ledger label{where}`. This policy does not check errors or latency of requests.
  # To require a proven gain, set `margin` and `tolerance` of the quality gate to "0".
  strategy:
    type: Shadow
    steps:
{backtest}\
    - mirror: {{percent: 100}}
    - analysis: {{gates: [{awaited}], maxDuration: 30d}}
  gates:
{gates}
  {access}access: {{tokens: {{}}}}  # require a token for online requests
"""
_BACKTEST: Final = """\
    # A Safe result of `sluice rollout backtest {name} TABLE{where}` replaces the wait for labels.
    - backtest: {{}}
"""
_RECORDING: Final = (
    "  # recording: {{}}         # store inputs for backtests, reviews and retraining\n"
)

_ANYWHERE: Final = "Local mode: sluice apply -f {file}    In a cluster: kubectl apply -f {file}"
_IN_CLUSTER: Final = "Apply it with `sluice apply -f {file}{where}`, or with kubectl."
_WITH_LABELS: Final = (
    "The shadow step needs labels: submit them with `sluice ledger label{where}`. If you get no"
    " labels, write this file with `sluice rollout init {name} --no-labels{where}` instead."
    " If the model only scores batches, use `--batch`."
)
_WITHOUT_LABELS: Final = "This policy compares predictions only. It does not judge their quality."


def write_deployment(
    target: Target,
    name: str,
    file: Path,
    workspace: Path,
    *,
    has_labels: bool,
    labels: Labels | None,
    is_batch: bool,
    project: Path | None = None,
) -> str:
    """Write a ModelDeployment for the newest version of a model, and describe the next steps.

    Args:
        target: The installation that will serve the model.
        name: The registered name of the model, which is the name of the project.
        file: The output file.
        workspace: The workspace in which the model was trained, unless the target is a cluster.
        has_labels: Whether the policy can wait for labels.
        labels: How labels arrive.
        is_batch: Whether the model only scores batches.
        project: The project file, if the deployment retrains its model.

    Raises:
        ModelNotFoundError: The model is not registered.
        ProjectError: The name or the project is invalid, or the file exists.
        PackageError: The package of the version is missing or damaged.
    """
    require_name(name)
    check_batch_option(is_batch=is_batch, has_labels=has_labels)
    retrained = read_project(project, name) if project else None
    with choose_installation(target).open_served_registry(workspace) as registry:
        uri = _find_newest(registry, name)
        with registry.open_package(uri) as package:
            gate = build_default_gate(
                package, has_labels=has_labels, labels=labels, may_take_days=not is_batch
            )
            is_pinned = not retrained and is_governed(open_rollouts(target), {})
            digest, rows = package.digest if is_pinned else "", count_rows(package)
        namespace, needs_token = inspect_cluster(registry.installation)
    replicas = draft_replicas(target, is_batch=is_batch)
    text = format_deployment(
        name,
        retrained.uri if retrained else uri,
        gate,
        digest=digest,
        file=file,
        namespace=namespace,
        replicas=replicas,
        needs_token=needs_token,
        has_labels=has_labels,
        is_batch=is_batch,
        retraining=retrained.format_settings(file, namespace) if retrained else "",
    )
    try:
        with file.open("x", encoding="utf-8") as created:
            created.write(text)
    except FileExistsError:
        model, advice = _read_model(file), f"set its model URI to {uri}"
        if model and model.uri.startswith(f"models:/{name}@"):
            advice = f"it follows {model.uri}, so apply it"
        raise ProjectError(
            Text("{} already exists; {}, or choose another file with {--file}", file, advice),
            code="FileExists",
        ) from None
    report_draft(target, str(file), gate, labels)
    first = []
    if retrained and labels:
        retrained.add_label_delay(labels.maturity)
    if retrained and has_labels and retrained.add_reserve(rows):
        first.append(Text("{sluice train} to keep the reserved rows out of the first version too"))
    return format_next_steps(
        target, name, file, needs_token=needs_token and not is_batch, first=first
    )


def format_next_steps(
    target: Target, name: str, file: Path, *, needs_token: bool, first: Sequence[str] = ()
) -> str:
    """Return the commands that serve a new deployment file."""
    steps: list[tuple[str, ...]] = [] if choose_installation(target).is_running() else [("up",)]
    steps += [("token", "create", name, "CLIENT")] if needs_token else []
    hints = (format_hint(target, *words) for words in (*steps, ("apply", "-f", str(file))))
    return f"created {file}; run " + join_texts(", then ", (*first, *hints))


def check_batch_option(*, is_batch: bool, has_labels: bool) -> None:
    """Raise `SpecError` for a batch policy without labels."""
    if is_batch and not has_labels:
        raise SpecError(
            "a batch policy needs labels to find the better model",
            hint=Text("remove {--batch} or {--no-labels}"),
            code="ConflictingArguments",
        )


def report_draft(target: Target, subject: str, gate: QualityGate, labels: Labels | None) -> None:
    """Report which metric a new policy uses, and what may keep it from reaching a verdict."""
    if gate.choice:
        inform(f"{subject}: {gate.choice}")
    for warning in gate.warnings:
        warn(f"{subject}: {warning}")
    warn_about_retention(target, labels)


def build_spec(
    gate: QualityGate, *, has_labels: bool = True, is_batch: bool = False
) -> dict[str, Any]:
    """Return the `spec` of the default policy, with a placeholder as the model URI."""
    text = format_deployment(
        "model", "models:/model/1", gate, has_labels=has_labels, is_batch=is_batch
    )
    return dict(parse_value(text)["spec"])


def build_default_gate(
    package: ModelPackage,
    *,
    has_labels: bool,
    labels: Labels | None = None,
    may_take_days: bool = True,
) -> QualityGate:
    """Return the gate that the shadow step of the default policy waits for.

    `may_take_days` is false for batches, which may run monthly, and for a user's own steps.
    """
    if not has_labels:
        return build_prediction_gate(package)
    gate = add_labels(build_quality_gate(package), resolve_default(labels, package))
    if may_take_days:
        gate = add_days(gate, package)
    return add_segments(gate, read_segments(package))


def format_deployment(  # noqa: PLR0913 - each fills a part of the template
    name: str,
    uri: str,
    gate: QualityGate,
    *,
    digest: str = "",
    file: Path = Path(),
    namespace: str = "",
    replicas: int | None = None,
    needs_token: bool = False,
    has_labels: bool = True,
    is_batch: bool = False,
    retraining: str = "",
) -> str:
    """Return the commented ModelDeployment with the default policy."""
    shown, where = shlex.quote(str(file)), f" -n {namespace}" if namespace else ""
    labels = _WITH_LABELS.format(name=name, where=where) if has_labels else _WITHOUT_LABELS
    gates = (gate, *gate.companions)
    pinned = "this URI, update or remove the digest," if digest else "this URI"
    text = _HEAD + (_BATCH if is_batch else _ONLINE) + (_RECORDING if has_labels else "")
    # Quote the namespace, because YAML reads a name such as `2026` or `no` as another type.
    return text.format(
        service_gates=SERVICE_GATES,
        backtest=_BACKTEST.format(name=name, where=where) if has_labels else "",
        name=name,
        metadata=f'name: {name}, namespace: "{namespace}"' if namespace else f"name: {name}",
        usage=(_IN_CLUSTER if namespace else _ANYWHERE).format(file=shown, where=where),
        uri=uri,
        replicas=f", replicas: {replicas}" if replicas else "",
        digest=f', digest: "{digest}"' if digest else "",
        model_comment=_FOLLOWING if retraining else _PINNED.format(name=name, pinned=pinned),
        retraining=retraining,
        file=shown,
        where=where,
        access="" if needs_token else "# ",
        labels=_format_comment(labels),
        awaited=", ".join(one.name for one in gates),
        max_duration=format_with_days(gate.max_duration),
        gates="\n".join(map(format_gate, gates)),
    )


def format_gate(gate: QualityGate) -> str:
    """Return an Objective gate with its comment."""
    comment = _format_comment(f"{gate.choice} {gate.comment}".lstrip())
    return f"{comment}\n  - {{name: {gate.name}, role: Objective, {gate.fields}}}"


def _find_newest(registry: Registry, name: str) -> str:
    if version := registry.find_newest(name):
        return f"models:/{name}/{version.version}"
    raise ModelNotFoundError(
        f"{registry.place}: model {name} is not registered there",
        hint=registry.format_advice(),
        code="ModelNotRegistered",
    )


def inspect_cluster(services: "ClusterServices | None") -> tuple[str, bool]:
    """Return the namespace, if any, and whether its gateway may require `spec.access`."""
    if services is None:
        return "", False
    settings = services.operator_settings
    is_required = settings is None or settings.get("SLUICE_REQUIRE_ACCESS") == "true"
    return services.namespace, is_required


def draft_replicas(target: Target, *, is_batch: bool = False) -> int | None:
    """Return `model.replicas` for a new deployment, or None if the default is enough."""
    if is_batch or not target.traits.runs_pods:
        return None
    rollouts = open_rollouts(target)  # the user may not be allowed to list Services
    needed = read_needed_replicas(rollouts.cluster, rollouts.namespace)
    return needed if needed > 1 else None


def _format_comment(text: str) -> str:
    return textwrap.fill(
        text, 100, initial_indent="  # ", subsequent_indent="  # ", break_on_hyphens=False
    )


def advise_on_file(
    file: Path, name: str, version: str, alias: str, digest: str, *, target: Target | None = None
) -> str:
    """Return instructions for making a deployment file serve a version that just got an alias."""
    model, uri = _read_model(file), f"models:/{name}/{version}"
    apply, moved = (
        format_hint(target or Target(), "apply", "-f", str(file)),
        f"models:/{name}@{alias}",
    )
    if model and model.uri != moved and model.uri.startswith(f"models:/{name}@"):
        return f"{file} follows {model.uri}; to serve it, move that alias to version {version}"
    edits = [] if model and model.uri in {uri, moved} else [uri]
    if model and model.digest not in {"", digest}:
        edits.append(f"the digest {digest}")
    if edits:
        return f"to serve it, specify {' and '.join(edits)} in {file} and run {apply}"
    if model and model.uri == moved:
        return (
            f"{file} follows {moved}, which now points to this version; if you have not applied the"
            f" file yet, run {apply}"
        )
    return f"to serve it, run {apply}"


def _read_model(file: Path) -> Model | None:
    try:
        return load(file).spec.model
    except SpecError:  # `sluice apply` reports the error
        return None
