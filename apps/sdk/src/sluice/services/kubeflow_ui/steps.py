"""What the steps of the form's pipelines do, with plain arguments and without Kubeflow.

A deployment from the form changes no rollout policy.
"""

import re
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from sluice_components.artifacts import Artifact
from sluice_components.cluster import OPTIONS
from sluice_components.deploy.stage import (
    CONFLICT_PAUSES,
    PRECONDITIONS,
    ModelVersion,
    describe_ended_rollout,
    describe_later_version,
)
from sluice_components.errors import ProjectError
from sluice_components.evaluate.show import PlotSink
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.markdown import escape_markdown
from sluice_components.predict.job import BatchJob, BatchReport, ModelChoice
from sluice_components.predict.stage import predict_plain
from sluice_components.predict.target import check_target
from sluice_components.project.config import Project
from sluice_components.project.yaml_document import parse_value
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure
from sluice_core.api.server import get_model_uri
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ConflictError
from sluice_kube.login import login, own_namespace
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of
from sluice_package.package import ModelPackage
from sluice_pipelines.graph import resolve
from sluice_pipelines.step_call import StepCall, Values
from sluice_pipelines.train import training_graph

from sluice.services.kubeflow_ui.form import (
    TrainingForm,
    load_text,
    parse_source,
    read_form,
    require_reachable,
)
from sluice.services.policy.deployment_file import build_default_gate, format_deployment

_PROJECT: Final = "sluice.yaml"
_BASE: Final = "base.txt"
"""The file with the location that relative source paths start at."""

_FIELD_MANAGER: Final = "sluice-kubeflow-ui"
"""It differs from the `deploy` step's, whose policy an apply of only the model would remove."""


@report_permanent_failure()
def prepare_training(
    form: Mapping[str, str],
    summary: Artifact,
    project_file: Artifact,
    data: Artifact,
    quarantine: Artifact,
) -> None:
    """Validate the form, and write the project with its validated and split rows to `data`."""
    folder = Path(data.path)
    with keep_snapshots():
        found = read_form(TrainingForm(**{key: text.strip() for key, text in form.items()}))
        _write_summary(summary.path, f"Project {found.project.name}", found.findings, found.text)
        done = _run_tasks(found.project, {"base": found.base}, folder, {}, last="split")
    for path in (Path(project_file.path), folder / _PROJECT):
        path.write_text(found.text, encoding="utf-8")
    (folder / _BASE).write_text(found.base, encoding="utf-8")
    with Path(summary.path).open("a", encoding="utf-8") as file:
        file.write(f"\n{Path(done['validate']['report'].path).read_text(encoding='utf-8')}")
    data.metadata.update(done["split"]["counts"].metadata)
    _publish(done["validate"]["quarantine"], quarantine)
    raw = Path(done["ingest"]["raw"].path)  # training needs only its metadata
    if raw.is_dir():
        shutil.rmtree(raw)
    raw.unlink(missing_ok=True)


@report_permanent_failure()
def train_model(
    data: Artifact,
    tracking_uri: str,
    report: Artifact,
    metrics: Artifact,
    plots: PlotSink,
    package: Artifact,
) -> dict[str, str]:
    """Train, evaluate and package the model of `prepare_training`'s data, and return its names."""
    text, base = (Path(data.path, name).read_text(encoding="utf-8") for name in (_PROJECT, _BASE))
    project = load_text(text)
    prepared = {
        task.name: StepCall(step=task.step, arguments={}, folder=stored).read_outputs()
        for task in training_graph(project).tasks
        if (stored := Path(data.path, task.name)).is_dir()
    }
    with TemporaryDirectory() as folder:
        parameters = {"base": base, "tracking_uri": tracking_uri}
        done = _run_tasks(project, parameters, Path(folder), prepared, last="package")
        _publish(done["evaluate"]["report"], report)
        _publish(done["package"]["package"], package)
    metrics.metadata.update(done["evaluate"]["metrics"].metadata)
    drawn = done["evaluate"]["classification"].metadata
    if "confusion_matrix" in drawn:
        plots.log_confusion_matrix(**drawn["confusion_matrix"])
    if "roc_curve" in drawn:
        plots.log_roc_curve(**drawn["roc_curve"])
    alias = project.registration.alias
    package.metadata.update(name=project.name, alias=alias)
    return {"registered_name": project.registered_name, "alias": alias}


def _run_tasks(
    project: Project, given: Mapping[str, str], folder: Path, done: Mapping[str, Values], last: str
) -> dict[str, Values]:
    """Continue the project's pipeline in this process, and return the outputs of each task."""
    graph, outputs = training_graph(project), dict(done)
    parameters = {**graph.parameters, **given}
    for task in (one for one in graph.tasks if one.name not in done):
        print(f"Running {task.name}", flush=True)  # noqa: T201 - to the log
        values = {name: resolve(one, outputs, parameters) for name, one in task.arguments.items()}
        call = StepCall(step=task.step, arguments=values, folder=folder / task.name)
        StepCall.decode(call.encode()).execute()  # with the values that other runners pass
        outputs[task.name] = call.read_outputs()
        if task.name == last:
            break
    return outputs


def _publish(written: Artifact, output: Artifact) -> None:
    shutil.move(written.path, output.path)
    output.metadata.update(written.metadata)


@report_permanent_failure()
def finish_training(
    registered: Mapping[str, Any], target: Mapping[str, Any], package: str, summary: str
) -> str:
    """Deploy the version if `target` requests it, write a summary, and return the model's URI.

    Args:
        registered: The metadata of the registered version.
        target: Whether to `deploy`, the `name` of the ModelDeployment, and the moved `alias`.
        package: The folder of the model package.
        summary: The Markdown file to write.
    """
    version = ModelVersion.parse(registered)
    lines = [f"Registered {version.uri} with the alias {target['alias']}."]
    if target["deploy"]:
        release = Release(
            namespace=own_namespace() or "default",
            name=target["name"],
            version=version,
            alias=target["alias"],
        )
        cluster, opened = connect(), ModelPackage.open(Path(package), version.digest)
        lines += retry(
            lambda: deploy_release(cluster, release, opened), ConflictError, CONFLICT_PAUSES
        )
        lines.append(f"To follow it, run: sluice rollout get {release.name} -n {release.namespace}")
    else:
        lines.append("To deploy this version, clone the run and set deploy to true.")
    _write_summary(summary, f"{version.name}, version {version.number}", lines)
    return version.uri


@report_permanent_failure()
def predict_table(
    form: Mapping[str, Any], tracking_uri: str, predictions: str, summary: str
) -> dict[str, Any]:
    """Predict each row of the form's source, write a summary, and return the row counts.

    Args:
        form: The fields of the prediction form.
        tracking_uri: The registry, or an empty string for the one in the environment.
        predictions: The CSV file to write if the form has no `output`.
        summary: The Markdown file to write.
    """
    model, output = form["model"].strip(), form["output"].strip()
    if not model:
        raise ProjectError(
            "model: enter the name of a ModelDeployment, or models:/NAME/VERSION",
            code="InvalidFormField",
        )
    if output:
        require_reachable("output", output)
    with TemporaryDirectory() as folder:
        job = BatchJob(
            model=ModelChoice(uri=model) if "/" in model else ModelChoice(deployment=model),
            source=parse_source(form["source"].strip(), form["source_options"]),
            target=output or f"{folder}/predictions.csv",
            probabilities=form["probabilities"],
        )
        check_target(job)
        report = Path(folder) / "report.json"
        counts = predict_plain(
            job.model_dump(mode="json", exclude_unset=True, exclude_none=True),
            {"base": "", "tracking_uri": tracking_uri, "ledger": ""},
            str(report),
        )
        done = BatchReport.model_validate_json(report.read_bytes())
        if not output:
            shutil.move(job.target, predictions)
    lines = [
        f"{done.model.uri} predicted {done.summary.rows:,} of {done.rows:,} rows of {done.source}.",
        f"The result is in {done.target if output else 'the artifact predictions, as CSV'}.",
        *(f"Rejected rows: {count:,} ({reason})" for reason, count in done.reasons.items()),
        *(f"Warning: {warning}" for warning in done.warnings),
    ]
    _write_summary(summary, "Predictions", lines)
    return counts


def _escape(text: str) -> str:
    """Also escape underscores inside a word, which Kubeflow's renderer treats as emphasis."""
    return re.sub(r"(?<!\\)_", r"\\_", escape_markdown(text))


def _write_summary(path: str, title: str, lines: Iterable[str], project_file: str = "") -> None:
    """Write the lines to the log and as Markdown, in which the user's text has no effect."""
    parts = [f"# {_escape(title)}", ""]
    for line in lines:
        print(line, flush=True)  # noqa: T201 - to the log
        parts.append(f"- {_escape(line)}")
    if project_file:
        print(project_file, flush=True)  # noqa: T201 - a task that fails has no artifacts
        # An indented block, unlike a fenced one, cannot be closed by its content.
        # Kubeflow's renderer ends it at a line that has only the indentation.
        code = re.split(r"\r\n?|\n", project_file.rstrip())
        indented = (f"    {line}" if line.strip() else "" for line in code)
        parts += ["", "## sluice.yaml", "", *indented]
    Path(path).write_text("\n".join(parts) + "\n", encoding="utf-8")


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """A registered version and the ModelDeployment that should serve it."""

    namespace: str
    name: str
    version: ModelVersion
    alias: str
    """The alias that registration has moved to the version."""


def connect(kubeconfig: Path | None = None) -> KubernetesClient:
    """Return a client for `deploy_release`, by default with the Pod's credentials."""
    role = "set the Helm value kfp.runner.mayDeploy to true"
    options = replace(OPTIONS, field_manager=_FIELD_MANAGER, role=role)
    return KubernetesClient(login(kubeconfig), options)


def deploy_release(cluster: KubernetesClient, release: Release, package: ModelPackage) -> list[str]:
    """Create the ModelDeployment or change its model, and return sentences that describe it.

    Raises:
        ProjectError: The ModelDeployment serves another model, or follows another alias.
        ClusterError: A request failed, or another client changed the object at the same time.
    """
    existing = cluster.get(MODEL_DEPLOYMENT, release.namespace, release.name)
    if existing is not None:
        return list(filter(None, _change_model(cluster, existing, release)))
    gate = build_default_gate(package, has_labels=True)
    manifest = parse_value(format_deployment(release.name, release.version.uri, gate))
    manifest["metadata"] = {"name": release.name, "namespace": release.namespace}
    # Fields that are posted, unlike applied ones, survive the later applies of only the model.
    cluster.post(MODEL_DEPLOYMENT, manifest)
    return [
        f"Created the ModelDeployment {release.name} with the default rollout policy.",
        "This first version serves all requests as soon as it is ready.",
        "If the gateway requires access, requests get 403 until you add spec.access.",
        f"Later versions must pass a quality gate. {gate.comment}",
    ]


def _change_model(cluster: KubernetesClient, existing: Object, release: Release) -> list[str]:
    current, version = existing["spec"]["model"], release.version
    uri = get_model_uri(current)
    if uri == version.uri:
        return [f"The ModelDeployment {release.name} already has this version."]
    if kept := describe_later_version(existing, version):
        return [kept]
    ended = describe_ended_rollout(existing, version.uri)
    if uri == f"models:/{version.name}@{release.alias}" and not current.get("digest"):
        follows = f"The ModelDeployment {release.name} follows the alias {release.alias}."
        return [follows, ended, _describe_policy(existing)]
    if not uri.startswith(f"models:/{version.name}/"):
        raise ProjectError(
            f"{version.uri} is registered but not deployed, because the ModelDeployment"
            f" {name_of(existing)} specifies {uri}",
            hint="edit its `spec.model`, or use another model name",
            code="DeploymentHasAnotherModel",
        )
    # A digest that the owner did not ask for would block the owner's next change of the URI.
    model = {"uri": version.uri} | ({"digest": version.digest} if current.get("digest") else {})
    metadata = {key: existing["metadata"][key] for key in ("name", "namespace", *PRECONDITIONS)}
    cluster.apply(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": {"model": model}})
    changed = f"Changed the ModelDeployment {release.name} from {uri} to {version.uri}."
    return [changed, ended, _describe_policy(existing)]


def _describe_policy(deployment: Object) -> str:
    strategy = deployment["spec"]["strategy"]
    if strategy["type"] == "Immediate" or strategy.get("ungated"):
        return "Warning: its own policy allows a rollout without quality gates."
    return f"Its own {strategy['type']} policy decides whether this version is promoted."
