"""The content of a dossier, in the order of Annex IV of the EU AI Act.

Source: Regulation (EU) 2024/1689, Annex IV, points 1 to 9.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from sluice_core.api.incident import Incident
from sluice_ledger.audit import AuditEntry, AuditKind

from sluice.services.audit_trail import wording
from sluice.services.audit_trail.history import DeploymentHistory
from sluice.services.audit_trail.results import (
    AuditedDeployment,
    AuditedModel,
    RecordedException,
)
from sluice.services.audit_trail.wording import Row, Wording

Plain = Mapping[str, Any]
BOM: Final = "model.cdx.json"
MAX_ROWS: Final = 200
"""The rows of a table over time. The JSON file and the log have all of them."""


@dataclass(frozen=True, slots=True)
class Table:
    """A titled table. Without a head, each row is a name and a value."""

    title: str
    rows: Sequence[Row]
    head: Row = ()
    empty: str = ""
    """What to state if there are no rows. If this is empty too, the table is omitted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Section:
    """One point of the annex."""

    number: int
    title: str
    tables: Sequence[Table] = ()
    gaps: Sequence[str] = ()
    """What Sluice can record, but does not have for this model."""
    outside: Sequence[str] = ()
    """What Sluice never records, so that the provider must document it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Material:
    """Everything that a dossier is made from."""

    history: DeploymentHistory
    deployment: AuditedDeployment
    model: AuditedModel
    spec: Plain
    """The deployment's spec when the model was last rolled out."""
    lineage: Plain = field(default_factory=dict)
    evaluation: Plain = field(default_factory=dict)
    package_problem: str = ""
    """Why the lineage and evaluation could not be read."""
    bom: Plain = field(default_factory=dict)
    bom_problem: str = ""
    """Why there is no bill of materials, although an attestation had the lineage."""
    exceptions: Sequence[RecordedException] = ()
    incidents: Sequence[Incident] = ()
    incident_problems: Sequence[str] = ()
    words: Wording

    @property
    def project(self) -> Plain:
        """The project that the model was trained from."""
        return dict(self.lineage.get("parameters", {}).get("values", {}))


def build_sections(given: Material) -> list[Section]:
    """Return all nine sections."""
    return [
        _describe_system(given),
        _describe_development(given),
        _describe_performance(given),
        _describe_metrics(given),
        _describe_risks(given),
        _describe_changes(given),
        Section(
            number=7,
            title="Standards applied",
            outside=("The harmonised standards that were applied, or the alternatives to them.",),
        ),
        Section(
            number=8,
            title="Declaration of conformity",
            outside=("A copy of the EU declaration of conformity, if one is required.",),
        ),
        _describe_monitoring(given),
    ]


def _describe_system(given: Material) -> Section:
    deployment, model, spec = given.deployment, given.model, given.spec
    environment = given.lineage.get("environment", {})
    facts = {
        "purpose": deployment.purpose,
        "owner": deployment.owner,
        "risk class": deployment.risk_class,
        "governance policy": deployment.policy,
        "model": model.uri,
        "digest": model.digest,
        "revision": model.revision,
        "predicts": given.project.get("target", {}).get("name", ""),
        "Python": environment.get("python", ""),
        "libraries": ", ".join(environment.get("requirements", ())),
        "bill of materials": f"{BOM} (CycloneDX)" if given.bom else "",
        "Kafka topics": _format_value(spec.get("stream", "")),
        **dict(wording.format_settings(model.settings)),
    }
    return Section(
        number=1,
        title="General description",
        tables=(Table("", _list_facts(facts)),),
        gaps=_select(
            ("No purpose is stated in spec.governance.", not deployment.purpose),
            ("No owner is stated in spec.governance.", not deployment.owner),
            (
                "The deployment did not require a digest, so its package could change.",
                not model.pinned,
            ),
            (f"The bill of materials is not included: {given.bom_problem}", given.bom_problem),
        ),
        outside=(
            "The provider, the systems that use the predictions, the hardware, and instructions.",
        ),
    )


def _describe_development(given: Material) -> Section:
    model, project, evaluation = given.model, given.project, given.evaluation
    origin = list(given.words.format_training(model.training)) if model.training else []
    data = [] if origin else list(wording.format_data(given.lineage.get("data", {})))
    design = {
        key: _format_value(project.get(key, "")) for key in ("estimator", "features", "split")
    }
    steps = given.spec.get("strategy", {}).get("steps", ())
    release = {
        "strategy": given.spec.get("strategy", {}).get("type", ""),
        "steps": " → ".join(map(_format_value, steps)),
        "rollback": _format_value(given.spec.get("rollback", "")),
        "automatic retraining": _format_value(given.spec.get("retraining", "none")),
        "access control": ", ".join(given.spec.get("access", {})) or "none",
    }
    rules = [
        (one["rule"], _format_value(one.get("value")), "passed" if one["passed"] else "failed")
        for one in evaluation.get("acceptance", ())
    ]
    checks = [(one["name"], one["state"], one["reason"]) for one in evaluation.get("checks", ())]
    is_independent = any(not d.by_trainer and d.by in model.approvers for d in model.decisions)
    return Section(
        number=2,
        title="Development, testing and approval",
        tables=(
            Table("Training run and data", origin + data),
            Table("Design", _list_facts(design)),
            Table("Acceptance rules", rules, ("rule", "value", "result")),
            Table("Checks", checks, ("check", "result", "finding")),
            Table(
                "Approvals", given.words.format_decisions(model.decisions), wording.DECISION_HEAD
            ),
            Table("Release process and predetermined changes", _list_facts(release)),
        ),
        gaps=_select(
            ("The log has no training run for this model.", not model.training),
            (
                "The trainer's name was not recorded.",
                model.training and not model.training.trainers,
            ),
            (f"The package could not be read: {given.package_problem}", given.package_problem),
            ("The model was tested against no acceptance rule.", given.lineage and not rules),
            ("No approval by a person other than the trainer was counted.", not is_independent),
        ),
        outside=(
            "How the data was collected and labelled, and the reasons for the design.",
            "The assessment of human oversight, and security measures beyond access control.",
        ),
    )


def _describe_performance(given: Material) -> Section:
    evaluation = given.evaluation
    training = given.model.training
    metrics = evaluation.get("metrics") or (training.metrics if training else {})
    baseline = (evaluation.get("baseline") or {}).get("metrics", {})
    rows = [
        (name, _format_value(v), _format_value(baseline.get(name))) for name, v in metrics.items()
    ]
    protected = evaluation.get("protected") or ()
    shown = {one["column"] for one in protected}
    slices = [one for one in evaluation.get("slices", ()) if one["column"] not in shown]
    size = f" on {evaluation['rows']:,} hold-out rows" if "rows" in evaluation else ""
    size += ", before the model was refitted on all rows" if evaluation.get("refit") else ""
    return Section(
        number=3,
        title="Performance and limitations",
        tables=(
            Table(f"Metrics{size}", rows, ("metric", "model", "baseline")),
            *_list_groups("protected column", protected),
            *_list_groups("column", slices),
        ),
        gaps=_select(
            ("No evaluation of this model is available.", not rows),
            ("Performance was not measured by protected group.", not protected),
        ),
        outside=("Foreseeable unintended outcomes, and risks to health, safety and rights.",),
    )


def _list_groups(title: str, slices: Iterable[Plain]) -> Iterator[Table]:
    for one in slices:
        name = "accuracy" if any("accuracy" in g for g in one["groups"]) else "mean_absolute_error"
        rows = [
            (
                group["value"],
                f"{group['rows']:,}",
                _format_value(group[name]),
                f"{_format_value(group[f'{name}_low'])} to {_format_value(group[f'{name}_high'])}",
            )
            for group in one["groups"]
        ]
        head = ("group", "rows", name.replace("_", " "), "95% interval")
        yield Table(f"By {title} {one['column']}", rows, head)


def _describe_metrics(given: Material) -> Section:
    verdicts = [
        one
        for one in given.history.select(AuditKind.VERDICT)
        if one.data.get("revision") == given.model.revision and one.data.get("gates")
    ]
    last = verdicts[-1].data if verdicts else {}
    keys = ("name", "metric", "role", "verdict", "message")
    rows = [tuple(str(one.get(key, "-")) for key in keys) for one in last.get("gates", ())]
    unproven = ", ".join(row[0] for row in rows if row[2] != "Observe" and row[3] != "Safe")
    title = f"Gates on live traffic, at the end of attempt {last.get('attempt')}"
    return Section(
        number=4,
        title="Metrics used for the release",
        tables=(Table(title, rows, ("gate", "metric", "role", "result", "evidence")),),
        gaps=_select(
            ("The log has no gate results on live traffic for this model.", not rows),
            (f"These gates had not proven the model safe at the end: {unproven}.", unproven),
        ),
        outside=("Why these metrics and thresholds are appropriate for the purpose.",),
    )


def _describe_risks(given: Material) -> Section:
    requirements = wording.format_requirements(given.model)
    unmet = ", ".join(name for name, result, _ in requirements if result == "unmet")
    head, rows = wording.EXCEPTION_HEAD, given.words.format_exceptions(given.exceptions)
    return Section(
        number=5,
        title="Risk management",
        tables=(
            Table("Requirements of the risk class", requirements, wording.REQUIREMENT_HEAD),
            Table(
                "Exceptions in this deployment",
                [(row[0], *row[2:]) for row in rows],
                (head[0], *head[2:]),
                "The log has no exceptions.",
            ),
        ),
        gaps=_select(
            ("No GovernancePolicy has assessed this model.", not requirements),
            (f"These requirements were not met: {unmet}.", unmet),
        ),
        outside=("The risk management system: identified risks, measures and residual risks.",),
    )


def _describe_changes(given: Material) -> Section:
    history, format_time = given.history, given.words.format_time
    attempts = [
        (
            format_time(one.time),
            *(str(one.data.get(key, "-")) for key in ("attempt", "model", "outcome", "cause")),
            str(one.sequence),
        )
        for one in history.select(AuditKind.VERDICT)
    ]
    others = [
        one
        for one in history.entries
        if one.kind
        in {AuditKind.DEPLOYMENT, AuditKind.ACTION, AuditKind.FEATURES, AuditKind.BACKTEST}
    ]
    traffic = [
        one
        for one in history.select(AuditKind.TRAFFIC)
        if any(r["revision"] == given.model.revision for r in one.data.get("revisions", ()))
    ]
    return Section(
        number=6,
        title="Changes",
        tables=(
            Table("Rollouts", attempts, ("time", "attempt", "model", "outcome", "cause", "entry")),
            _tabulate("Traffic while this model was loaded", traffic, given.words),
            _tabulate("Edits and actions", others, given.words),
        ),
        outside=("Who edited the deployment. Git and the Kubernetes audit log have that.",),
    )


def _tabulate(title: str, entries: Iterable[AuditEntry], words: Wording) -> Table:
    rows: list[Row] = []
    for entry in entries:
        text = wording.summarize(entry)
        text += (
            f" (by {entry.actor})"
            if entry.kind in {AuditKind.ACTION, AuditKind.FEATURES, AuditKind.BACKTEST}
            and entry.actor
            else ""
        )
        if not rows or rows[-1][1] != text:
            rows.append((words.format_time(entry.time), text, str(entry.sequence)))
    return Table(title, rows, ("time", "change", "entry"))


def _describe_monitoring(given: Material) -> Section:
    monitor = given.history.find_spec().get("spec", {}).get("monitor", {})
    is_enabled = monitor.get("enabled", True)
    facts = {"monitor": "enabled" if is_enabled else "disabled"}
    facts |= {key: _format_value(value) for key, value in monitor.items() if key != "enabled"}
    rows = [
        (
            given.words.format_time(one.status.opened_at),
            one.metadata.name,
            one.status.state.value,
            one.status.summary,
        )
        for one in given.incidents
    ]
    empty = "" if given.incident_problems else "The installation has no incidents for it."
    return Section(
        number=9,
        title="Monitoring after release",
        tables=(
            Table("Settings in the spec", _list_facts(facts)),
            Table(
                "Incidents (not in the log)", rows, ("time", "incident", "state", "summary"), empty
            ),
        ),
        gaps=(
            *_select(("Monitoring is disabled.", not is_enabled)),
            *(f"Incidents could not be read: {one}" for one in given.incident_problems),
        ),
        outside=("The post-market monitoring plan.",),
    )


def _select(*gaps: tuple[str, object]) -> tuple[str, ...]:
    return tuple(text for text, holds in gaps if holds)


def _list_facts(facts: Mapping[str, str]) -> list[Row]:
    return [(name, value) for name, value in facts.items() if value]


def _format_value(value: object) -> str:
    """Format a number or a part of a spec on one line."""
    if isinstance(value, Mapping):
        filled = {k: v for k, v in value.items() if v not in (None, [], "", "{}")}
        if "function" in filled:  # its digest stands for the source code
            filled.pop("files", None)
        texts = {k: _format_value(v) for k, v in filled.items()}
        return ", ".join(
            f"{k} ({text})"
            if text and isinstance(filled[k], Mapping | list)
            else f"{k} {text}".strip()
            for k, text in texts.items()
        )
    if isinstance(value, list):
        return ", ".join(map(_format_value, value))
    if isinstance(value, float):
        return f"{value:.4g}"
    return "-" if value is None else value if isinstance(value, str) else json.dumps(value)
