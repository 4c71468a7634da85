"""Adds the features of views to a batch. A model without views does not import DuckDB."""

from contextlib import ExitStack

from sluice_components.predict.job import BatchJob
from sluice_components.predict.source import SourceRows
from sluice_components.predict.training_source import TrainingSource


def add_view_features(
    rows: SourceRows, job: BatchJob, training: TrainingSource, base: str, stack: ExitStack
) -> SourceRows:
    """Return the rows as `InputReader` needs them. They are valid until the stack is closed."""
    if training.packaged_views is None:
        return rows
    from sluice_components.predict.view_features import join_features  # noqa: PLC0415 - slow

    return join_features(rows, job, training, base, stack)
