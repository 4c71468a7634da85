"""Load-based scaling of each revision: `spec.autoscaling`."""

from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Decimal, Duration


class Autoscaling(ApiModel):
    """Limits and targets for the HorizontalPodAutoscaler. Ignored in local mode."""

    min_replicas: Annotated[int, Field(ge=1, le=100)] = 1
    """Minimum number of replicas per revision."""
    max_replicas: Annotated[int, Field(ge=1, le=100)]
    """Maximum number of replicas per revision."""
    target_in_flight: Decimal = 2.0
    """Target mean number of running or queued requests per replica."""
    target_latency: Duration | None = None
    """Mean latency, including queue time, above which busy revisions get more replicas."""
    scale_down_delay: Duration | None = None
    """How long the load must stay low before replicas are removed. Default: 5 minutes."""
