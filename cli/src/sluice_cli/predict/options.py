"""Converts the options of `sluice predict` to a batch job."""

from dataclasses import dataclass
from pathlib import Path

import typer
from sluice.services.project import parse_source
from sluice.services.target import Target
from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.target import check_target
from sluice_package.digest import MANIFEST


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
            "--source must have the form KEY=VALUE": any(
                "=" not in pair for pair in self.stated or ()
            ),
            "MODEL and SOURCE must not be empty": not (self.model and self.source),
        }
        for message in (message for message, is_made in mistakes.items() if is_made):
            raise typer.BadParameter(message)

    @property
    def is_remote(self) -> bool:
        """Whether the batch runs in a cluster."""
        return bool(self.pods or self.cluster or self.schedule or self.compile_to)

    def build_job(self) -> BatchJob:
        """Build the batch job. A deployment is not yet resolved to a revision.

        Raises:
            ComponentError: The source or target is invalid.
        """
        pairs = (pair.partition("=") for pair in self.stated or ())
        keys = {key.strip(): value for key, _, value in pairs} | {"path": self.source}
        source = parse_source(keys | ({"query": self.query} if self.query else {}), Path())
        kept = (name.strip() for names in self.keep or () for name in names.split(","))
        job = BatchJob(
            model=self._choose_model(),
            source=source.model_copy(update={"path": self.source.removeprefix("sqlite:///")}),
            target=self.target.removeprefix("sqlite:///"),
            table=self.table,
            keep=tuple(filter(None, kept)) if self.keep else None,
            prefix=self.prefix,
            probabilities=self.probabilities,
            record=not self.no_record,
        )
        check_target(job)
        return job

    def _choose_model(self) -> ModelChoice:
        if {"/", ":"} & set(self.model) or Path(self.model, MANIFEST).exists():
            return ModelChoice(uri=self.model)
        return ModelChoice(deployment=self.model, namespace=self.place.namespace)
