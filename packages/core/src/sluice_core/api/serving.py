"""The sections of a ModelDeployment's spec that configure how its model is served."""

from datetime import timedelta
from enum import StrEnum
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Decimal, Duration, Quantity, SecretName, SignedDecimal

MAX_CLIENTS = 100
MAX_REQUESTS = 1_000_000_000
ClaimText = Annotated[str, Field(min_length=1, max_length=256)]
_PORT = "[1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]"
HTTPS_URL = f"^https://[A-Za-z0-9][-.A-Za-z0-9]{{0,252}}(:({_PORT}))?/[-A-Za-z0-9._~%/?&=:@+,]*$"
"""Matches only URLs that Envoy can parse."""

Prediction = Annotated[str, Field(max_length=64)]

INPUTS_RECORDED = "InputsRecorded"
"""The condition that reports what is stored."""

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


class TokenSource(ApiModel):
    """Location of the API token digests. Local mode uses `.sluice/tokens/SECRETNAME/KEY`."""

    secret_name: SecretName = "sluice-tokens"  # noqa: S105 - a name
    """Name of a Secret in the same namespace."""
    key: SecretName | None = None
    """Key in the Secret. Default: the deployment name. Deployments on one key share tokens."""

    def locate(self, deployment: str) -> tuple[str, str]:
        """Return the name and key of the Secret."""
        return self.secret_name, self.key or deployment


class Oidc(ApiModel):
    """An identity provider whose JSON Web Tokens are accepted. Tokens must have an expiry."""

    issuer: ClaimText
    """The exact `iss` claim of the provider's tokens."""
    audiences: tuple[ClaimText, ...] = Field(min_length=1, max_length=16)
    """Accepted values of the `aud` claim, or of `client_id` for Amazon Cognito."""
    jwks_uri: str | None = Field(default=None, max_length=2048, pattern=HTTPS_URL)
    """URL of the provider's public keys. The host's certificate is verified."""
    ca_bundle: str | None = Field(default=None, min_length=1, max_length=16384)
    """PEM certificates to trust for `jwksUri` instead of the system certificates."""
    jwks: str | None = Field(default=None, min_length=1, max_length=16384)
    """The provider's public keys as JSON text, instead of `jwksUri`."""
    client_claim: ClaimText = "sub"
    """The claim that identifies the client. Use dots for a nested claim."""


class RateLimit(ApiModel):
    """A request quota that refills at a constant rate."""

    requests: int = Field(ge=1, le=MAX_REQUESTS)
    """Number of requests allowed per period."""
    per: Duration = timedelta(seconds=1)
    """Length of the period."""
    burst: int | None = Field(default=None, ge=1, le=MAX_REQUESTS)
    """Number of requests allowed at once after an idle period. Default: `requests`."""


class ClientRateLimit(RateLimit):
    """The rate limit of one client."""

    name: ClaimText
    """Client name of an API token, or a value of the client claim."""


class RateLimits(ApiModel):
    """Rate limits. Requests over a limit get status 429 with `Retry-After`."""

    per_client: RateLimit | None = None
    """Limit for each client. Anonymous clients are identified by IP address."""
    clients: tuple[ClientRateLimit, ...] = Field(
        default=(),
        max_length=MAX_CLIENTS,
        json_schema_extra={"x-kubernetes-list-map-keys": ["name"]},
    )
    """Limits for named clients, which override `perClient`."""
    total: RateLimit | None = None
    """Limit for all clients together. Rejected requests do not count."""


class Access(ApiModel):
    """Authentication and rate limits that the gateway enforces."""

    tokens: TokenSource | None = None
    """Accepts API tokens from `sluice token create`. Use `{}` for the default location."""
    oidc: Oidc | None = None
    """Accepts tokens from an identity provider. Can be combined with API tokens."""
    allowed_clients: tuple[ClaimText, ...] | None = Field(default=None, max_length=MAX_CLIENTS)
    """Allowed clients. Others get status 403. Default: every client with a valid token."""
    anonymous: bool = False
    """Allows requests without a token."""
    limits: RateLimits | None = None
    """Rate limits. Default: unlimited."""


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


class OutputAction(StrEnum):
    """The action to take on an invalid prediction."""

    FLAG = "Flag"
    """Clients get the prediction unchanged, marked in the `flagged` output."""
    REPLACE = "Replace"
    """Clients get a replacement, marked in the `flagged` and `replaced` outputs."""


class Outputs(ApiModel):
    """Which predictions are valid, and how invalid ones are handled."""

    minimum: SignedDecimal | None = None
    """Lowest valid number. Default: the lowest target in the package's profile."""
    maximum: SignedDecimal | None = None
    """Highest valid number. Default: the highest target in the package's profile."""
    classes: tuple[Prediction, ...] = Field(default=(), max_length=32)
    """Valid classes. Default: the classes that the model was trained on."""
    min_confidence: Decimal | None = None
    """A predicted class with a lower probability is invalid."""
    max_refused_share: Decimal | None = None
    """Share of invalid predictions above which an alert fires. Default: twice the share on the
    package's hold-out set, and at least 0.01.
    """
    action: OutputAction = OutputAction.FLAG
    """Action to take on an invalid prediction."""
    replacement: Prediction | None = None
    """Replace: the class or number to return. Default: the nearest number in the range, or the
    valid class that was most frequent in training.
    """


class Datatype(StrEnum):
    """Type of a prediction in the V2 protocol."""

    BYTES = "BYTES"
    INT64 = "INT64"
    FP64 = "FP64"
    BOOL = "BOOL"


class DefaultAnswer(ApiModel):
    """The prediction returned for every row when no revision responds."""

    value: str = Field(max_length=64)
    """A class or a number, in quotes."""
    datatype: Datatype
    """Datatype of the model's `prediction` output, so that clients can parse both alike."""


class Fallback(ApiModel):
    """What serves a request when the model fails or times out."""

    previous: bool = True
    """Falls back from the candidate to stable, and from stable to its still loaded predecessor."""
    default: DefaultAnswer | None = None
    """The prediction to return when no revision responds. If unset, clients get the error."""
    timeout: Duration | None = None
    """Time after which a request to a revision fails. Applies to each revision that is tried."""


class Recording(ApiModel):
    """Stores inputs in the ledger, for backtests, reviews and retraining."""

    sample_rate: Annotated[Decimal, Field(gt=0, le=1)] = 1.0
    """Share of the rows to store."""
    max_size: Quantity = "1Gi"
    """Limit for the deployment's stored inputs. Older rows are thinned."""
    retention: Annotated[Duration, Field(gt=timedelta(0))] = timedelta(days=90)
    """How long inputs and their labels are kept, even after predictions have expired."""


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
