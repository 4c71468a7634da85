"""The Kafka topics that a deployment consumes and produces: `spec.stream`."""

from datetime import timedelta
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Duration, SecretName

STREAM_LAGGING = "StreamLagging"
"""The type of the condition."""
MAX_REPLICAS = 16
"""Each gate keeps a cursor for each replica, and all of them must fit into a checkpoint."""
_BROKER = r"([A-Za-z0-9_][-._A-Za-z0-9]*|\[[0-9A-Fa-f:]+\]):[1-9][0-9]{0,4}"
BROKERS = f"^kafkas?://{_BROKER}(,{_BROKER})*$"
"""Has no place for a user name or password, so that none can get into a spec."""
TOPIC_FIELDS = ("input", "output", "rejected", "labels", "events", "log")
TopicName = Annotated[str, Field(max_length=249, pattern=r"^[-._A-Za-z0-9]+$")]
"""Source: `Topic.validate` in Apache Kafka's `org.apache.kafka.common.internals`."""
FieldName = Annotated[str, Field(min_length=1, max_length=256)]


class Stream(ApiModel):
    """Kafka topics to score, to read labels and events from, and to publish predictions to."""

    brokers: str = Field(max_length=2048, pattern=BROKERS)
    """Bootstrap servers: `kafka://HOST:PORT[,HOST:PORT]`, or `kafkas://` for TLS."""
    secret_name: SecretName | None = None
    """Secret in the same namespace whose keys are `SLUICE_KAFKA_*` settings. Local mode reads them
    from the environment instead.
    """
    input: TopicName | None = None
    """Topic with the records to score. Requires `output` and `rejected`."""
    output: TopicName | None = None
    """Topic that receives one result for each scored record."""
    rejected: TopicName | None = None
    """Topic that receives each invalid record, label or event, with the reason."""
    labels: TopicName | None = None
    """Topic with labels for the ledger."""
    events: TopicName | None = None
    """Topic with business events for the ledger."""
    log: TopicName | None = None
    """Topic to which the prediction log is published."""
    id_field: FieldName | None = None
    """Field of a record that holds its request ID. Default: the header `x-request-id`, or else the
    record's topic, partition and offset.
    """
    user_field: FieldName | None = None
    """Field of a record that names its user. Default: the header `x-sluice-user`."""
    subject_field: FieldName | None = None
    """Field of a record that names the person it is about, for erasure, if that is not the user.
    Default: the header `x-sluice-subject`.
    """
    replicas: int = Field(default=1, ge=1, le=MAX_REPLICAS)
    """Consumer pods in a cluster, which share the partitions. Local mode runs one process."""
    max_lag: Duration = timedelta(minutes=1)
    """Longest time that a record may wait before the condition `StreamLagging` becomes true."""

    @property
    def topics(self) -> dict[str, str]:
        """The topics that are set, by field name."""
        return {name: topic for name in TOPIC_FIELDS if (topic := getattr(self, name))}
