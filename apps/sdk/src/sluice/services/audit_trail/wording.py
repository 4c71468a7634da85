"""Describes entries and results in words, for the terminal and the dossier."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Any, Final

from sluice_core.governance.approvals import identify_person
from sluice_core.governance.settings import select_settings
from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_core.text import format_count
from sluice_ledger.audit import AuditEntry, AuditKind

from sluice.services.audit_trail.history import RESPONSE_SETTINGS, name_digests
from sluice.services.audit_trail.results import (
    AuditedDeployment,
    AuditedModel,
    AuditGap,
    RecordedDecision,
    RecordedException,
    RecordedTraining,
    TracedPrediction,
)
from sluice.services.audit_trail.times import format_time

Row = tuple[str, ...]
Data = Mapping[str, Any]
DECISION_HEAD: Final = ("time", "decision", "by", "role", "state", "reason", "entry")
REQUIREMENT_HEAD: Final = ("requirement", "result", "evidence")
EXCEPTION_HEAD: Final = ("time", "deployment", "exception", "model", "by", "reason", "entry")
ENTRY_HEAD: Final = ("entry", "time", "kind", "deployment", "actor", "summary")
_DATA_TITLES: Final = {
    "raw": ("source data", "source_rows"),
    "training": ("training data", "training_rows"),
    "holdout": ("hold-out data", "holdout_rows"),
    "refit": ("refit data", "refit_rows"),
}


@dataclass(frozen=True, slots=True)
class Wording:
    """Formats results with the times of one zone. None is the zone of this machine."""

    zone: tzinfo | None = None

    def format_time(self, moment: datetime | None) -> str:
        """Format a time with its zone."""
        return format_time(moment, self.zone)

    def format_gap(self, gap: AuditGap) -> str:
        """Format a gap as one sentence with its deployment and period."""
        ends = ("from", gap.since), ("until", gap.until)
        period = " ".join(f"{word} {self.format_time(time)}" for word, time in ends if time)
        where = f"{gap.deployment}: " if gap.deployment else ""
        return f"{where}{gap.message}{f' ({period})' if period else ''}"

    def format_traffic(self, deployment: AuditedDeployment) -> str:
        """Describe the traffic of a deployment's only listed model."""
        (model,) = deployment.models
        if not model.role and model.uri.startswith(EXTERNAL_PREFIX):
            return "not routed by Sluice"
        if not model.role and deployment.until:
            return f"none since {self.format_time(deployment.until)}; shown as of that time"
        since = f" since {self.format_time(deployment.since)}" if deployment.since else ""
        return format_share(model.role, model.weight, model.mirror) + since

    def format_decisions(self, decisions: Iterable[RecordedDecision]) -> list[Row]:
        """Return the rows for `DECISION_HEAD`."""
        return [
            (
                self.format_time(one.time),
                one.decision,
                f"{one.by} (trainer)" if one.by_trainer else one.by,
                one.role or "-",
                one.state or "-",
                one.reason + (f" (expires {self.format_time(one.expires)})" if one.expires else ""),
                str(one.entry),
            )
            for one in decisions
        ]

    def format_exceptions(self, exceptions: Iterable[RecordedException]) -> list[Row]:
        """Return the rows for `EXCEPTION_HEAD`."""
        return [
            (
                self.format_time(one.time),
                one.deployment or "-",
                one.kind,
                one.model or shorten(one.digest),
                one.by or "-",
                one.reason or "no reason given",
                str(one.entry),
            )
            for one in exceptions
        ]

    def format_entries(
        self, entries: Sequence[AuditEntry], models: Mapping[str, str] | None = None
    ) -> list[Row]:
        """Return the rows for `ENTRY_HEAD`. `models` has the names of digests."""
        names = models or name_digests(entries)
        return [
            (
                *(str(one.sequence), self.format_time(one.time), one.kind),
                *(
                    one.deployment or "-",
                    one.actor or "-",
                    summarize(one, names.get(one.digest, "")),
                ),
            )
            for one in entries
        ]

    def format_training(self, training: RecordedTraining) -> Iterator[tuple[str, str]]:
        """Yield the facts of a model's origin, each with its title."""
        verb = "imported" if training.imported else "trained"
        yield f"{verb} by", ", ".join(training.trainers) or "not recorded"
        yield "recorded", f"{self.format_time(training.time)}, entry {training.entry}"
        facts = {"run": training.run, "commit": training.commit, "code": training.code}
        facts["parameters"] = training.parameters
        yield from ((title, text) for title, text in facts.items() if text)
        yield from format_data(training.data)


def format_data(data: Data) -> Iterator[tuple[str, str]]:
    """Yield the digests, sizes and table versions of a lineage's data."""
    for key, (title, rows) in _DATA_TITLES.items():
        if key in data:
            size = f" ({data[rows]:,} rows)" if isinstance(data.get(rows), int) else ""
            yield title, f"{data[key]}{size}"
    yield from ((f"version of {name}", str(v)) for name, v in data.get("versions", {}).items())
    yield from ((f"view {name}", str(digest)) for name, digest in data.get("views", {}).items())


def format_settings(settings: Data) -> list[tuple[str, str]]:
    """Return each setting that can change responses, with its value."""
    return [(path, json.dumps(one, ensure_ascii=False)) for path, one in settings.items()]


def format_replaced(prediction: TracedPrediction) -> str:
    """Describe what the client got instead of the model's predictions, or return ""."""
    if prediction.mirrored or not prediction.replaced:
        return ""
    count, values = sum(prediction.replaced.values()), " or ".join(prediction.replaced)
    total = format_count(prediction.rows, "prediction")
    return f"spec.outputs replaced {count:,} of {total} with {values}"


def format_requirements(model: AuditedModel) -> list[Row]:
    """Return the rows for `REQUIREMENT_HEAD`."""
    return [
        (one["name"], "met" if one["met"] else "unmet", one["message"])
        for one in model.requirements
    ]


def format_approvers(model: AuditedModel) -> str:
    """Name the approvers and any override. An approval that does not count has its state."""
    counted = set(map(identify_person, model.approvers))
    trainers = {one.by for one in model.decisions if one.by_trainer}
    names = [
        *(f"{name} (trainer)" if name in trainers else name for name in model.approvers),
        *(
            f"{one.by} ({_format_state(one)})"
            for one in model.decisions
            if one.state not in {"", "for a trade-off"}
            and (identify_person(one.by) not in counted or one.decision == "Override")
        ),
        *(f"{one.by} (rejected)" for one in model.decisions if _is_standing_rejection(one, model)),
    ]
    return ", ".join(dict.fromkeys(names)) or "-"


def _format_state(decision: RecordedDecision) -> str:
    if decision.decision != "Override":
        return decision.state
    return "override" if decision.state == "counted" else f"override, {decision.state}"


def _is_standing_rejection(decision: RecordedDecision, model: AuditedModel) -> bool:
    """Return whether it is a rejection that no later approval by the same person has lifted."""
    person = identify_person(decision.by)
    later = model.decisions[model.decisions.index(decision) + 1 :]
    return decision.decision == "Reject" and not any(
        one.decision == "Approve" and identify_person(one.by) == person for one in later
    )


def format_share(role: str, weight: int, mirror: int) -> str:
    """Describe the traffic of a revision."""
    if role in {"stable", "candidate"} or mirror:
        return f"{role} {weight}%" + (f", mirror {mirror}%" if mirror else "")
    return {"first": "starting", "": "not loaded"}.get(role, role)


def shorten(digest: str) -> str:
    """Return the beginning of a digest."""
    return digest[:19] or "-"


def summarize(entry: AuditEntry, model: str = "") -> str:
    """Describe an entry in one line."""
    if entry.is_redacted:
        return "redacted"
    digest = shorten(entry.digest)
    if model and entry.kind in {AuditKind.APPROVAL, AuditKind.OVERRIDE}:
        digest = f"{model} ({digest})"
    try:
        return _SUMMARIES[entry.kind](entry.data, digest)
    except (KeyError, TypeError, AttributeError):  # other kinds, and entries of other writers
        plain = ((k, v) for k, v in entry.data.items() if isinstance(v, str | int | float))
        return ", ".join(f"{key}: {value}" for key, value in plain)


def _summarize_traffic(data: Data, _digest: str) -> str:
    shares = (
        f"{one['model']} {format_share(one['role'], one['weight'], one['mirror'])}"
        for one in data["revisions"]
    )
    return f"{data['phase']}: {'; '.join(shares) or 'no traffic'}"


def _summarize_deployment(data: Data, _digest: str) -> str:
    if data.get("deleted"):
        return "deleted"
    owner = f", owner {data['owner']}" if data.get("owner") else ""
    owner += f", applied by {data['appliedBy']}" if data.get("appliedBy") else ""
    parts = [f"generation {data['generation']}: {data['spec']['model']['uri']}{owner}"]
    parts += map(" ".join, format_settings(select_settings(data["spec"], RESPONSE_SETTINGS)))
    if requested := data.get("requested"):
        parts.append(f"not in effect for stable: the change to {', '.join(requested)}")
    return "; ".join(parts)


def _summarize_features(data: Data, _digest: str) -> str:
    earlier = "" if data["previous"] == data["source"] else f" instead of {data['previous']}"
    unchecked = ", without the check of its size" if data["check"] == "skipped" else ""
    return f"view {data['view']} was filled from {data['source']}{earlier}{unchecked}"


def _summarize_backtest(data: Data, _digest: str) -> str:
    return (
        f"backtest of {data['candidate']} against {data['stable']}: {data['verdict']} on"
        f" {data['labels']:,} labels from {data['source']}, submission {data['submission']}"
    ) + (f"; the candidate {data['refit']}" if "refit" in data else "")


def _summarize_clearance(data: Data, digest: str) -> str:
    if not (requirements := data.get("requirements")):
        return "no policy applies"
    unmet = ", ".join(one["name"] for one in requirements if not one.get("met"))
    met = f"meets {format_count(len(requirements), 'requirement')}"
    stable = f"; stable is {data['stable']['state']}" if data.get("stable") else ""
    if waiting := data.get("settings", {}).get("waiting"):
        digest = f"the change to {', '.join(waiting)} of {digest}"
    return f"{digest} {f'lacks {unmet}' if unmet else met}{stable}"


def _summarize_decision(data: Data, digest: str) -> str:
    role = f" as {data['role']}" if data.get("role") else ""
    return f"{data['decision']} {digest}{role}: {data['reason']}"


def _summarize_action(data: Data, _digest: str) -> str:
    reason = f": {data['reason']}" if data["reason"] else ""
    return f"{data['verb']} {data['model'] or data['revision']} ({data['state']}){reason}"


_SUMMARIES: Final[Mapping[str, Callable[[Data, str], str]]] = {
    AuditKind.TRAFFIC: _summarize_traffic,
    AuditKind.DEPLOYMENT: _summarize_deployment,
    AuditKind.CLEARANCE: _summarize_clearance,
    AuditKind.APPROVAL: _summarize_decision,
    AuditKind.OVERRIDE: _summarize_decision,
    AuditKind.ACTION: _summarize_action,
    AuditKind.BACKTEST: _summarize_backtest,
    AuditKind.FEATURES: _summarize_features,
    AuditKind.VERDICT: lambda d, _: (
        f"attempt {d['attempt']}: {d['model']} {d['outcome']}: {d['cause']}"
    ),
    AuditKind.RECORD: lambda d, _: f"attempt {d['attempt']}: its record has the hash {d['link']}",
    AuditKind.TRAINING: lambda d, digest: (
        f"{d['name']} {digest}{'' if d['accepted'] else ' (refused)'}"
    ),
    AuditKind.REGISTRATION: lambda d, digest: f"{d.get('uri', 'in another registry:')} {digest}",
    AuditKind.TOKEN: lambda d, _: f"token {d['id']} of {d['client']} {d['change']}",
    AuditKind.POLICY: lambda d, _: ", ".join(p["name"] for p in d.get("policies", ())) or "none",
    AuditKind.KEY: lambda d, _: f"new signing key {d['key']}",
    AuditKind.GAP: lambda d, _: str(d["message"]),
}
