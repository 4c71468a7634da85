"""How many replicas a revision gets by its load: `spec.autoscaling`."""

from typing import Annotated

from pydantic import Field

from sluice_operator.api.base import ApiModel


class Autoscaling(ApiModel):
    """Bounds and targets of Kubernetes' HorizontalPodAutoscaler."""

    max_replicas: Annotated[int, Field(ge=1, le=100)]
    """Most copies of each revision."""
