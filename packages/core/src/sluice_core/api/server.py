"""A model that runs in a server of its own, instead of being a package."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, Any

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Decimal, LargeDecimal, SecretName, Uri
from sluice_core.fields import OmitEmpty

SERVER_PREFIX = "server://"
"""The prefix of the URI that stands for a server in statuses and records."""
BASE_PATH = "/v2/models/{deployment}/server"
"""The gateway's path to which callers append the server's own paths."""
MAX_EXAMPLE_LENGTH = 8192
MAX_PROBES, MAX_PROBE_LENGTH = 4, 2048

Expression = Annotated[str, Field(min_length=1, max_length=512)]
ClassName = Annotated[str, Field(min_length=1, max_length=128)]
Argument = Annotated[str, Field(max_length=512)]
Arguments = Annotated[tuple[Argument, ...], Field(max_length=32)]
_PATH = r"/[A-Za-z0-9._~:@+=,/-]*"
_URL = rf"^https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{{1,5}})?({_PATH})?$"
_IMAGE = r"^[a-z0-9][A-Za-z0-9._:/-]*@sha256:[0-9a-f]{64}$"
_VERSION = r"^[A-Za-z0-9][A-Za-z0-9._+-]*$"
UrlPath = Annotated[str, Field(max_length=256, pattern=f"^{_PATH}$")]


class Credentials(StrEnum):
    """Whose credentials the server receives with a caller's request."""

    CALLER = "Caller"
    SECRET = "Secret"  # noqa: S105 - the kind of object


class Method(StrEnum):
    """The HTTP method of the requests that are judged."""

    POST = "POST"
    GET = "GET"


class ServerRequest(ApiModel):
    """The requests that ask the server for predictions."""

    path: UrlPath = "/predict"
    """Path to which callers POST for predictions. Only these are split, mirrored and judged."""
    method: OmitEmpty[Method | None] = Field(default=None, repr=False)
    """Their method. `GET` needs the goal `feedback`. Default: `POST`."""
    server_path: UrlPath | None = None
    """Path to which they are forwarded, if it differs, as with a path for each version."""
    other_paths: tuple[UrlPath, ...] = Field(default=(), max_length=16)
    """Prefixes of other paths on which callers may use any method, instead of only reading. The
    stable revision serves all other paths.
    """
    credentials: OmitEmpty[Credentials | None] = Field(default=None, repr=False)
    """With `Caller`, only test requests use `secretName`. With `Secret`, every request does.
    Default: `Secret` while `spec.access` is set, and otherwise `Caller`."""
    example: Annotated[str, Field(min_length=1, max_length=MAX_EXAMPLE_LENGTH)] | None = None
    """JSON or URL-encoded form of a test request, which a revision must answer before it gets
    traffic. For `GET`, it is a query that starts with `?`."""
    rows: Expression | None = None
    """JMESPath expression for the input rows of a request. With it, the number of predictions is
    checked. `sample` requires it.
    """
    id: Expression | None = None
    """JMESPath expression for a unique ID in each request, such as an order number, that labels
    refer to. Default: the ID in the response header `x-sluice-request-id`.
    """
    timeout_seconds: Annotated[int, Field(ge=1, le=240)] = 15
    """Time after which a request to the server fails with HTTP 504."""


class ServerResponse(ApiModel):
    """Where a response has its predictions, and what they mean."""

    prediction: Expression | None = None
    """JMESPath expression for a prediction, or a list with one for each row. If unset, the class is
    derived from `score`. `text(@)` reads a response that is not JSON.
    """
    score: Expression | None = None
    """JMESPath expression for each row's probability of `positive`, or its probabilities in the
    order of `classes`.
    """
    confidence: Expression | None = None
    """JMESPath expression for each row's probability of the predicted class, instead of `score`."""
    classes: tuple[ClassName, ...] = Field(default=(), max_length=1000)
    """The classes, as quoted strings. Without them, the model is a regression."""
    positive: ClassName | None = None
    """The class of interest, if there are two. The goal `detect` needs it. Default: the second."""
    threshold: Annotated[Decimal, Field(gt=0, lt=1)] | None = None
    """Without `prediction`, the score from which `positive` is predicted. Default: 0.5."""

    @property
    def has_probabilities(self) -> bool:
        """Whether an expression selects probabilities."""
        return bool(self.score or self.confidence)


class ServerIdentity(ApiModel):
    """What shows which model runs behind a URL."""

    header: Annotated[str, Field(max_length=128, pattern=r"^[A-Za-z0-9_.-]+$")] | None = None
    """Response header with the model's version."""
    field: Expression | None = None
    """Without `header`, the JMESPath expression for that version in a response."""
    probes: tuple[Annotated[str, Field(max_length=MAX_PROBE_LENGTH)], ...] = Field(
        default=(), max_length=MAX_PROBES
    )
    """Requests that are sent every minute, and must keep their predictions."""


class ServerGoal(StrEnum):
    """The kind of result that users of the model depend on."""

    DETECT = "detect"
    CLASSIFY = "classify"
    SCORE = "score"
    AMOUNT = "amount"
    FEEDBACK = "feedback"


class ServerObjective(ApiModel):
    """What the model is for, which selects its quality guardrails."""

    goal: ServerGoal
    """Finding a rare class, classifying, scoring, or estimating amounts. With `feedback`, responses
    are not read, and BusinessKPI gates judge the clicks or ratings that follow them."""
    error_cap: Annotated[LargeDecimal, Field(gt=0)] | None = None
    """For amounts, about the 99th percentile of the absolute errors."""


class ServerVariable(ApiModel):
    """An environment variable of an image."""

    name: Annotated[str, Field(max_length=128, pattern=r"^[A-Za-z_][A-Za-z0-9_.-]*$")]
    """Name of the variable."""
    value: Argument
    """Its literal value. It appears in the status, so it must not be a secret."""


class Baseline(ApiModel):
    """The version that serves today. Its other settings are those of `model`."""

    version: Annotated[str, Field(max_length=63, pattern=_VERSION)]
    """Your name for this version."""
    url: Annotated[str, Field(max_length=512, pattern=_URL)] | None = None
    """Its base URL, if `model` has a `url`."""
    image: Annotated[str, Field(max_length=512, pattern=_IMAGE)] | None = None
    """Its image, if `model` has an `image`."""
    server_path: UrlPath | None = None
    """Its path for predictions, if that differs from `request.path`."""


class Server(ApiModel):
    """Everything that identifies one version of such a model."""

    version: Annotated[str, Field(max_length=63, pattern=_VERSION)] | None = Field(
        default=None, repr=False
    )
    """Your name for the version of a model that has no `uri`. Change it whenever the model does."""
    url: Annotated[str, Field(max_length=512, pattern=_URL)] | None = Field(
        default=None, repr=False
    )
    """Base URL of a running server, such as `http://fraud-v2.shop:8080`, without credentials."""
    image: Annotated[str, Field(max_length=512, pattern=_IMAGE)] | None = Field(
        default=None, repr=False
    )
    """Image of a server, as `NAME@sha256:DIGEST`. The Kubernetes backend runs it."""
    port: Annotated[int, Field(ge=1, le=65535)] | None = Field(default=None, repr=False)
    """The HTTP port of `image`."""
    command: Arguments | None = Field(default=None, repr=False)
    """Replaces the ENTRYPOINT and the CMD of `image`."""
    args: Arguments | None = Field(default=None, repr=False)
    """Replaces the CMD of `image`."""
    env: Annotated[tuple[ServerVariable, ...], Field(max_length=32)] | None = Field(
        default=None, repr=False
    )
    """Environment variables of `image`."""
    request: ServerRequest | None = Field(default=None, repr=False)
    """The server's requests for predictions."""
    response: ServerResponse | None = Field(default=None, repr=False)
    """The predictions in the server's responses."""
    identity: OmitEmpty[ServerIdentity | None] = Field(default=None, repr=False)
    """Detects that another model has replaced this version behind `url`."""
    objective: ServerObjective | None = Field(default=None, repr=False)
    """What the server's model is for. Default: as in `sample`, or else `classify` or `amount`."""
    sample: Uri | None = Field(default=None, repr=False)
    """URI of the profile that `sluice rollout init --sample` creates. It adds segments, drift
    detection and checks of the inputs.
    """
    secret_name: SecretName | None = None
    """Secret in the same namespace with the credentials for `uri` or `url`. For `url` in local
    mode, it is the directory `.sluice/secrets/NAME`, with a file for each key. With `image`, it
    is for `sample`.
    """

    @property
    def is_relayed(self) -> bool:
        """Whether Sluice forwards requests to the server. Otherwise it only receives logs."""
        return bool(self.url or self.image)

    @property
    def is_judged_on_feedback(self) -> bool:
        """Whether its responses have no predictions that labels could judge."""
        return self.objective is not None and self.objective.goal is ServerGoal.FEEDBACK

    def signs_in_callers(self, *, has_access: bool) -> bool:
        """Return whether every forwarded request gets the credentials of the Secret."""
        chosen = self.request and self.request.credentials
        is_shared = chosen is Credentials.SECRET if chosen else has_access
        return bool(self.url and self.secret_name and is_shared)


def get_model_uri(model: Mapping[str, Any]) -> str:
    """Return the URI of a plain `spec.model`. A server has `server://LOCATION#VERSION`."""
    if model.get("uri") or not model.get("version"):
        return str(model.get("uri") or "")
    place = str(model.get("url") or model.get("image") or "external")
    return f"{SERVER_PREFIX}{place.rpartition('://')[2].partition('@')[0]}#{model['version']}"


def is_server_uri(uri: str) -> bool:
    """Return whether a URI stands for a server, which has no package."""
    return uri.startswith(SERVER_PREFIX)
