"""The results of rehearsals, impact analyses, diagnoses and backups."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from html import escape
from typing import TYPE_CHECKING, Any

from sluice._base import PathLike, make_absolute
from sluice._boundary import public
from sluice._display import build_frame, format_card, format_table
from sluice.services.messages.python_wording import render

if TYPE_CHECKING:
    import pandas as pd

    from sluice.services.doctor.result import CheckResult
    from sluice.services.rehearse.history.report import HistoryReport
    from sluice.services.rehearse.report import RehearsalReport

_OUTCOMES = {"rolled_back": "RolledBack", "promoted": "Promoted", "paused": "Paused"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Rehearsal:
    """The results of simulated rollouts.

    Attributes:
        name: The name of the deployment.
        warnings: The weaknesses of the policy, such as a step that cannot finish in time.
        details: All results, with the keys of `sluice rehearse -o json`. They include confidence
            intervals.
    """

    name: str
    warnings: tuple[str, ...]
    details: Mapping[str, Any] = field(repr=False)
    _report: "RehearsalReport" = field(repr=False, compare=False)

    @property
    def candidates(self) -> "pd.DataFrame":
        """The results, indexed by candidate.

        `rolled_back`, `promoted` and `paused` are probabilities. `seconds` is the median time to
        the most common outcome, and `extra_bad` is the median number of extra bad responses.
        """
        rows = (
            (
                *(one["candidate"], one["runs"]),
                *(one["ends"][end]["probability"] for end in _OUTCOMES.values()),
                sample.seconds(sample.most_common_end, 0.5),
                one["hurt"]["median"],
            )
            for one, sample in zip(self.details["candidates"], self._report.samples, strict=True)
        )
        columns = ("candidate", "runs", *_OUTCOMES, "seconds", "extra_bad")
        return build_frame(columns, rows).set_index("candidate")

    @public
    def to_html(self, path: PathLike) -> None:
        """Write a self-contained page with charts."""
        from sluice.services.rehearse.page import write_report

        write_report(make_absolute(path), self._report)

    def _repr_html_(self) -> str:
        from sluice.services.rehearse.report import COLUMNS, format_row

        table = format_table(COLUMNS, map(format_row, self._report.samples))
        texts = _format_paragraphs([self.details["setting"], *self.details["advice"]])
        return format_card(f"Rehearsal of {self.name}", {}, table, texts)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class HistoryRehearsal:
    """What clients would have got during a history.

    Attributes:
        loss: The loss of `sluice`, of `never` retraining and of `always` retraining.
        promotions: The number of promoted models, not counting the first.
        served: The `time`, `label`, `prediction`, `confidence` and `model` of each served row.
        details: All results, with the keys of `sluice rehearse --history -o json`.
    """

    loss: Mapping[str, float | None]
    promotions: int
    served: "pd.DataFrame" = field(repr=False)
    details: Mapping[str, Any] = field(repr=False)
    _report: "HistoryReport" = field(repr=False)

    @public
    def to_html(self, path: PathLike) -> None:
        """Write a self-contained page with a plot of the losses over time."""
        self._report.write_page(make_absolute(path))

    def _repr_html_(self) -> str:
        table = format_table(("policy", self.details["metric"]), self._report.list_rows())
        return format_card("Rehearsal", {}, table, _format_paragraphs([self.details["summary"]]))


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Impact:
    """What a planned change would affect.

    Attributes:
        kind: The kind of object that changes.
        name: Its name, path or URL.
        projects: The `file`, `role` and `why` of each affected project.
        steps: The `project`, `name`, `effect` and `why` of each step in their next training runs.
        models: The `uri`, `aliases`, `role` and `why` of each affected model.
        deployments: The `name`, `reasons`, `retrains` and `retraining` of each deployment that is
            or may be affected.
        not_inspected: What could not be read, and may therefore be affected too.
        details: The complete result, with the keys of `sluice impact -o json`.
    """

    kind: str
    name: str
    projects: "pd.DataFrame" = field(repr=False)
    steps: "pd.DataFrame" = field(repr=False)
    models: "pd.DataFrame" = field(repr=False)
    deployments: "pd.DataFrame" = field(repr=False)
    not_inspected: tuple[str, ...]
    details: Mapping[str, Any] = field(repr=False)

    def _repr_html_(self) -> str:
        frames = (self.projects, self.steps, self.models, self.deployments)
        tables = (_format_frame(frame) for frame in frames if len(frame))
        gaps = _format_paragraphs(f"Not inspected: {gap}" for gap in self.not_inspected)
        return format_card(f"Impact of changing the {self.kind} {self.name}", {}, *tables, gaps)


def build_impact(found: Mapping[str, Any], arguments: Mapping[str, str]) -> Impact:
    """Convert the result of a trace, and name Python arguments in its advice."""

    def convert(rows: Iterable[Mapping[str, Any]], *columns: str) -> "pd.DataFrame":
        return build_frame(columns, ([convert_cell(row[name]) for name in columns] for row in rows))

    def convert_cell(value: object) -> object:
        return render(value, arguments) if isinstance(value, str) else value

    steps = ({"project": one["file"], **step} for one in found["projects"] for step in one["steps"])
    return Impact(
        kind=str(found["kind"]),
        name=found["name"],
        projects=convert(found["projects"], "file", "role", "why"),
        steps=convert(steps, "project", "name", "effect", "why"),
        models=convert(found["models"], "uri", "aliases", "role", "why"),
        deployments=convert(found["deployments"], "name", "reasons", "retrains", "retraining"),
        not_inspected=tuple(render(gap, arguments) for gap in found["notLookedAt"]),
        details=found,
    )


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Diagnosis:
    """The results of the checks of a cluster installation.

    Attributes:
        failed: Whether any check failed. A check that could not run does not count as failed.
        counts: The number of checks with each status: `ok`, `warning`, `failure`, `not installed`
            or `not asked`, which means that the check could not run.
        checks: The `group`, `object`, `status`, `message` and suggested `command` of each check.
    """

    failed: bool
    counts: Mapping[str, int]
    checks: "pd.DataFrame" = field(repr=False)

    def _repr_html_(self) -> str:
        others = self.checks[self.checks["status"] != "ok"]
        return format_card("Diagnosis", self.counts, _format_frame(others) if len(others) else "")


def build_diagnosis(results: Sequence["CheckResult"]) -> Diagnosis:
    """Convert the results of the checks."""
    from sluice.services.doctor.diagnosis import to_dict

    found = to_dict(results)
    rows = (
        (str(one.group), one.object, str(one.status), one.message, one.next_command)
        for one in results
    )
    checks = build_frame(("group", "object", "status", "message", "command"), rows)
    return Diagnosis(failed=found["failed"], counts=found["counts"], checks=checks)


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """A backup of a cluster installation.

    Attributes:
        name: The name of the backup.
        state: `complete`, `incomplete`, `damaged`, or `newer` if a newer release wrote it.
        started: When the backup started, if its manifest is readable.
        size: Its size in bytes, if its manifest is readable.
        parts: The parts that it contains.
        verified: `restore` or `checksum` if it passed that verification, `failed`, or None.
        details: The complete description, with the keys of `sluice backup -o json`.
    """

    name: str
    state: str
    started: datetime | None = field(repr=False)
    size: int | None
    parts: tuple[str, ...]
    verified: str | None
    details: Mapping[str, Any] = field(repr=False, compare=False)

    def _repr_html_(self) -> str:
        from sluice_base.text import format_size

        fields = {
            "state": self.state,
            "size": "unknown" if self.size is None else format_size(self.size),
            "parts": ", ".join(self.parts),
            "verified": self.verified or "no",
        }
        return format_card(f"Backup {self.name}", fields)


def build_backup(details: Mapping[str, Any]) -> Backup:
    """Convert the description of a backup."""
    started, last = details.get("started_at"), details["verification"]
    return Backup(
        name=details["name"],
        state=details.get("state", "complete"),
        started=datetime.fromisoformat(started) if started else None,
        size=details.get("size"),
        parts=tuple(dict.fromkeys(file["part"] for file in details.get("files", ()))),
        verified=last and (last["method"] if last["passed"] else "failed"),
        details=details,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Restoration:
    """The result of restoring a backup.

    Attributes:
        name: The name of the backup.
        files: What was restored from each of its files.
        notes: Follow-up tasks.
    """

    name: str
    files: Mapping[str, str] = field(repr=False)
    notes: tuple[str, ...]

    def _repr_html_(self) -> str:
        return format_card(f"Restored {self.name}", self.files, _format_paragraphs(self.notes))


def _format_frame(frame: "pd.DataFrame") -> str:
    rows = frame.itertuples(index=False)
    cells = ([", ".join(c) if isinstance(c, list | tuple) else c for c in row] for row in rows)
    return format_table(list(frame.columns), cells)


def _format_paragraphs(texts: Iterable[str]) -> str:
    return "".join(f"<p>{escape(text)}</p>" for text in texts)
