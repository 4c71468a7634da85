"""What the steps of the form's pipelines do, with plain arguments and without Kubeflow."""

import re
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from uuid import uuid4

from sluice_components.deploy.stage import CONFLICT_PAUSES, ModelVersion
from sluice_components.errors import ProjectError
from sluice_components.ingest.fingerprint import fingerprint_plain
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.markdown import escape_markdown
from sluice_components.predict.job import BatchJob, BatchReport, ModelChoice
from sluice_components.predict.stage import predict_plain
from sluice_components.predict.target import check_target
from sluice_components.register.stage import champion_reference
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure
from sluice_kube.errors import ConflictError
from sluice_kube.login import own_namespace
from sluice_package.package import ModelPackage
from sluice_pipelines.arguments import build_arguments, has_freshness_rule

from sluice.services.kubeflow_ui.deployment import Release, connect, deploy_release
from sluice.services.kubeflow_ui.fields import parse_source, require_reachable
from sluice.services.kubeflow_ui.form import TrainingForm, read_form


@report_permanent_failure()
def prepare_training(
    form: Mapping[str, str], tracking_uri: str, summary: str, project_file: str
) -> dict[str, Any]:
    """Validate the form, write the project file and its summary, and return the steps' arguments.

    This step also fingerprints the data and looks up the champion, so it must never be cached.
    """
    with keep_snapshots():
        found = read_form(TrainingForm(**{key: text.strip() for key, text in form.items()}))
        project = found.project
        for source in project.sources:
            open_files(found.base, source)  # the fingerprint would ignore a missing file
        content = fingerprint_plain(found.base, [source.location for source in project.sources])
    if has_freshness_rule(project):  # unchanged data can expire, so validate it on every run
        content = f"{uuid4()}:{content}"
    champion = champion_reference(tracking_uri, project.registered_name) if project.champion else ""
    Path(project_file).write_text(found.text, encoding="utf-8")
    _write_summary(summary, f"Project {project.name}", found.findings, found.text)
    arguments = build_arguments(project)
    history = arguments.format_history() if project.time else {}
    return {
        **arguments.ingest,
        "base": found.base,
        "content": content,
        "contract": arguments.validate["schema"],
        "max_quarantined": float(project.max_quarantined),
        "split": arguments.plan,
        "plan": arguments.train,
        "search": arguments.search,
        "demands": history.get("demands", arguments.demands),
        "split_json": history.get("split", ""),
        "project_json": history.get("project", ""),
        "champion": champion,
        "title": f"{project.name}: evaluation",
        "refit": project.refit,
        "project": arguments.project,
        "name": project.name,
        "registered_name": project.registered_name,
        "alias": project.registration.alias,
    }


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
        # An indented block, unlike a fenced one, cannot be closed by its content.
        # Kubeflow's renderer ends it at a line that has only the indentation.
        code = re.split(r"\r\n?|\n", project_file.rstrip())
        indented = (f"    {line}" if line.strip() else "" for line in code)
        parts += ["", "## sluice.yaml", "", *indented]
    Path(path).write_text("\n".join(parts) + "\n", encoding="utf-8")
