"""Model lineage: the digests of the data, code, parameters and environment."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from sluice_components.dataset import TableSummary
from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.evaluation_report import Evaluation
from sluice_components.privacy.plan import REPORT_KEY, PrivacyReport
from sluice_components.project.config import Project, as_parameter
from sluice_components.row_sample import REFIT_SAMPLE_KEY, SAMPLE_KEY, RowSample


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The lineage information that the caller of the stage provides."""

    raw_digest: str
    """Content digest of the table that `ingest` wrote."""
    training_rows: int
    versions: Mapping[str, str] = field(default_factory=dict)
    """The version that was read of each Delta, Iceberg or DVC source, by the source's title."""
    spellings: str = ""
    """How the sources wrote each column, as `ingest` packed it."""
    commit: str = ""
    """The git commit of the project directory, with `-dirty` if it had uncommitted changes."""
    source_rows: int | None = None
    """The number of source rows, or None if they were not counted."""
    filtered_rows: int = 0
    """The source rows that own steps dropped before validation."""
    quarantined_rows: int = 0
    quarantined: Mapping[str, int] = field(default_factory=dict)
    """Quarantined row counts by reason, most frequent first."""
    refit: TableSummary | None = None
    """The rows of the final fit, if the packaged model is not the evaluated one."""
    refit_sample: RowSample | None = None
    """How those rows were selected from a large table."""
    privacy: PrivacyReport | None = None
    """The erasures and the key that `ingest` applied, if the project has any."""


def build_lineage(
    project: Project, found: Evaluation, origin: Origin, model: Any = None
) -> dict[str, Any]:
    """Return the lineage of a model. The result is deterministic."""
    parameters = as_parameter(project)
    samples = {SAMPLE_KEY: found.sample, REFIT_SAMPLE_KEY: origin.refit_sample}
    return {
        "data": {
            "raw": origin.raw_digest,
            **_list_views(project),
            **({"versions": dict(sorted(origin.versions.items()))} if origin.versions else {}),
            "training": found.training_digest,
            "training_rows": origin.training_rows,
            "holdout": found.holdout_digest,
            "holdout_rows": found.rows,
            **_count_source(origin),
            **_describe_refit(origin.refit),
            **({REPORT_KEY: origin.privacy.model_dump()} if origin.privacy else {}),
            **{key: sample.model_dump() for key, sample in samples.items() if sample},
        },
        "code": {"digest": source_digest(), "commit": origin.commit},
        "parameters": {"digest": digest_json(parameters), "values": parameters},
        "environment": environment(model),
    }


def _describe_refit(rows: TableSummary | None) -> dict[str, Any]:
    return {} if rows is None else {"refit": rows.digest, "refit_rows": rows.rows}


def _list_views(project: Project) -> dict[str, Any]:
    digests = {spec.name: spec.digest for spec in project.view_specs}
    return {"views": digests} if digests else {}


def _count_source(origin: Origin) -> dict[str, Any]:
    if origin.source_rows is None:
        return {}
    return {
        "source_rows": origin.source_rows,
        **({"filtered_rows": origin.filtered_rows} if origin.filtered_rows else {}),
        "quarantined_rows": origin.quarantined_rows,
        "quarantined": dict(origin.quarantined),
    }
