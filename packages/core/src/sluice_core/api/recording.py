"""Settings for storing the inputs of requests and batches: `spec.recording`."""

from datetime import timedelta
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Decimal, Duration, Quantity

INPUTS_RECORDED = "InputsRecorded"
"""The condition that reports what is stored."""


class Recording(ApiModel):
    """Stores inputs in the ledger, for backtests, reviews and retraining."""

    sample_rate: Annotated[Decimal, Field(gt=0, le=1)] = 1.0
    """Share of the rows to store."""
    max_size: Quantity = "1Gi"
    """Limit for the deployment's stored inputs. Older rows are thinned."""
    retention: Annotated[Duration, Field(gt=timedelta(0))] = timedelta(days=90)
    """How long inputs and their labels are kept, even after predictions have expired."""
