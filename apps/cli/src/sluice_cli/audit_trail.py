"""Prints the answers of `sluice audit`."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import TYPE_CHECKING

import typer
from sluice.services.audit_trail import wording
from sluice.services.audit_trail.questions import entry_to_dict
from sluice.services.audit_trail.results import (
    AuditedDeployment,
    AuditEntry,
    AuditGap,
    AuditResult,
    ExceptionList,
    ModelTrace,
    RequestTrace,
    ServingHistory,
)
from sluice.services.audit_trail.trail import AuditSource
from sluice.services.messages.text import escape_controls, to_one_line

from sluice_cli.options import Output
from sluice_cli.output import (
    align_columns,
    console,
    print_heading,
    print_json,
    print_progress,
    print_text,
    render_table,
)

if TYPE_CHECKING:
    from sluice.services.audit_trail.dossier import Dossier

_MAX_WRAPPED_ROWS = 200
"""A longer table has one line per row, because wrapping takes about a millisecond per row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """The source and the output settings of one command."""

    source: AuditSource
    words: wording.Wording
    output: Output

    def print_serving(self, result: ServingHistory) -> None:
        """Print each deployment's owner, and a row for each of its models and traffic splits."""
        if self._print_json(result):
            return
        since, until = map(self.words.format_time, (result.since, result.until))
        print_text(f"At {since}" if since == until else f"From {since} to {until}")
        groups = groupby(result.deployments, lambda d: (d.namespace, d.name, _format_owner(d)))
        for (namespace, name, owner), periods in groups:
            print_heading(f"{namespace}/{name}")
            print_text(owner)
            rows = [
                (
                    self.words.format_time(one.since) if model is one.models[0] else "",
                    wording.format_share(model.role, model.weight, model.mirror),
                    *(model.model, model.revision, wording.shorten(model.digest)),
                    wording.format_approvers(model),
                )
                for one in periods
                for model in one.models
            ]
            _print_table(("since", "traffic", "model", "revision", "digest", "approved by"), rows)
            if not rows:
                print_text("No model is loaded")
        if not result.deployments:
            print_text("The log has no serving deployment")
        self._print_gaps(result.gaps)

    def print_request(self, result: RequestTrace) -> None:
        """Print each revision that handled the request."""
        if self._print_json(result):
            return
        for one in result.predictions:
            verb = "got a copy of" if one.mirrored else "responded to"
            rows = "1 row" if one.rows == 1 else f"{one.rows:,} rows"
            print_heading(f"{one.revision} {verb} {result.request_id}")
            if replaced := wording.format_replaced(one):
                print_text(to_one_line(replaced))
            self._print_model(
                one.deployment, ("time", f"{self.words.format_time(one.time)} ({rows})")
            )
        self._print_gaps(result.gaps)

    def print_model(self, result: ModelTrace) -> None:
        """Print the model's origin, and its approvals in each deployment."""
        if self._print_json(result):
            return
        for one in result.deployments:
            print_heading(f"{one.models[0].model or wording.shorten(result.digest)} in {one.name}")
            self._print_model(one)
        if not result.deployments:
            origin = self.words.format_training(result.training) if result.training else ()
            _print_facts([("digest", result.digest), *origin])
            print_text("No deployment in the log has used this model")
        self._print_gaps(result.gaps)

    def print_exceptions(self, result: ExceptionList) -> None:
        """Print one row per exception."""
        if self._print_json(result):
            return
        _print_table(wording.EXCEPTION_HEAD, self.words.format_exceptions(result.exceptions))
        if not result.exceptions:
            print_text("The log has no exceptions")
        self._print_gaps(result.gaps)

    def print_entries(self, entries: Sequence[AuditEntry], limit: int) -> None:
        """Print one row per entry."""
        if self.output is Output.JSON:
            print_json(list(map(entry_to_dict, entries)))
        elif not entries:
            print_text("The log has no matching entries")
        else:
            _print_table(wording.ENTRY_HEAD, self.words.format_entries(entries))
        if entries and len(entries) == limit:
            print_progress("There may be earlier entries; `--limit 0` shows all")

    def print_dossier(self, dossier: "Dossier") -> None:
        """Print where the dossier is, and its gaps."""
        if not self._print_json(dossier):
            print_text(f"Wrote {', '.join(dossier.files)} to {dossier.page.parent}")
            for gap in dossier.gaps:
                print_text(f"Gap: {to_one_line(gap)}")

    def _print_model(self, deployment: AuditedDeployment, *first: tuple[str, str]) -> None:
        (model,) = deployment.models
        facts = {
            "deployment": f"{deployment.namespace}/{deployment.name}",
            "owner": deployment.owner or "not stated",
            "risk class": deployment.risk_class or "not stated",
            "model": model.uri or "-",
            "digest": model.digest or "not recorded",
            "traffic": self.words.format_traffic(deployment),
            "released by": ", ".join(model.released_by) or "not recorded",
            "approved by": wording.format_approvers(model),
            **dict(wording.format_settings(model.settings)),
        }
        origin = self.words.format_training(model.training) if model.training else ()
        _print_facts([*first, *facts.items(), *origin])
        for head, rows in (
            (wording.DECISION_HEAD, self.words.format_decisions(model.decisions)),
            (wording.REQUIREMENT_HEAD, wording.format_requirements(model)),
        ):
            if rows:
                print_text("")
                _print_table(head, rows)

    def _print_gaps(self, gaps: Sequence[AuditGap]) -> None:
        if gaps:
            print_text("")
        for gap in gaps:
            print_text(f"Gap: {to_one_line(self.words.format_gap(gap))}")

    def _print_json(self, result: AuditResult) -> bool:
        if self.output is Output.JSON:
            print_json(result.to_dict())
        return self.output is Output.JSON


def _format_owner(deployment: AuditedDeployment) -> str:
    facts = {"owner": deployment.owner, "risk class": deployment.risk_class}
    facts["purpose"] = deployment.purpose
    return to_one_line("; ".join(f"{name}: {text or 'not stated'}" for name, text in facts.items()))


def _print_facts(facts: Iterable[tuple[str, str]]) -> None:
    table = render_table(("", ""), facts)
    table.show_header = False
    console.print(table)


def _print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    if len(rows) > _MAX_WRAPPED_ROWS:
        lines = [head, *([escape_controls(to_one_line(cell)) for cell in row] for row in rows)]
        typer.echo("\n".join(align_columns(lines)))
    elif rows:
        console.print(render_table(head, rows))
