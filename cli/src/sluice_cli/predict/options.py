"""Converts the options of `sluice predict` to the settings of a batch."""

from dataclasses import dataclass
from pathlib import Path

import typer
from sluice.services.predict.settings import BatchSettings, ModelSettings
from sluice.services.target import Target

from sluice_cli.commands.options import parse_pairs


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictOptions:
    """The options of `sluice predict`, which are described in `commands/predict.py`."""

    place: Target
    model: str
    source: str
    target: str
    table: str
    query: str
    stated: list[str] | None
    keep: list[str] | None
    prefix: str
    base: str
    workspace: Path
    registry: str
    ledger: str | None
    no_record: bool
    as_json: bool
    report: Path | None
    exit_code: bool
    pipeline: bool
    pods: bool
    cluster: bool
    no_wait: bool
    schedule: str
    compile_to: Path | None
    settings: Path | None
    host: str
    image: str
    probabilities: bool = False

    def __post_init__(self) -> None:
        ways = (self.pipeline, self.pods, self.cluster, self.schedule, self.compile_to)
        mistakes = {
            "use only one of --pipeline, --pods, --cluster, --schedule and --compile": sum(
                map(bool, ways)
            )
            > 1,
            "--no-wait requires --cluster": self.no_wait and not self.cluster,
            "--settings, --host and --image apply only in a cluster; add --pods or --cluster": (
                not self.is_remote and (self.settings or self.host or self.image)
            ),
            "omit --base, --registry and --ledger, because a cluster run reads them from"
            " cluster.yaml and its ConfigMap": self.is_remote
            and (self.base or self.registry or self.ledger),
            "omit --report and --exit-code, because the result stays in Kubeflow": (
                self.is_remote and not self.pods and (self.report or self.exit_code)
            ),
            "--report requires a file name that ends in .html": self.report
            and self.report.suffix != ".html",
            "MODEL and SOURCE must not be empty": not (self.model and self.source),
        }
        for message in (message for message, is_made in mistakes.items() if is_made):
            raise typer.BadParameter(message)

    @property
    def is_remote(self) -> bool:
        """Whether the batch runs in a cluster."""
        return bool(self.pods or self.cluster or self.schedule or self.compile_to)

    def build_settings(self) -> BatchSettings:
        """Return the settings of the batch."""
        keys = {key.strip(): value for key, value in parse_pairs(self.stated, "--source", "KEY")}
        kept = (name.strip() for names in self.keep or () for name in names.split(","))
        return BatchSettings(
            model=ModelSettings(
                place=self.place, model=self.model, workspace=self.workspace, registry=self.registry
            ),
            source=keys | {"path": self.source} | ({"query": self.query} if self.query else {}),
            target=self.target,
            table=self.table,
            keep=tuple(filter(None, kept)) if self.keep else None,
            prefix=self.prefix,
            probabilities=self.probabilities,
            record=not self.no_record,
            base=self.base,
            ledger=self.ledger or "",
        )
