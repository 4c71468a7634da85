"""Who may ask a deployment, and how much: `spec.access`."""

from datetime import timedelta
from typing import Annotated

from pydantic import Field

from sluice_operator.api.base import ApiModel
from sluice_operator.api.scalars import Duration, SecretName

MAX_CLIENTS = 100
MAX_REQUESTS = 1_000_000_000
ClaimText = Annotated[str, Field(min_length=1, max_length=256)]
_PORT = "[1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]"
HTTPS_URL = f"^https://[A-Za-z0-9][-.A-Za-z0-9]{{0,252}}(:({_PORT}))?/[-A-Za-z0-9._~%/?&=:@+,]*$"
"""No more than Envoy can parse."""


class TokenSource(ApiModel):
    """Where the digests of API tokens are; on a laptop, the home's file `tokens/SECRETNAME/KEY`."""

    secret_name: SecretName = "sluice-tokens"  # noqa: S105 - a name
    """A Secret of the same namespace."""
    key: SecretName | None = None
    """Its key; without it, the deployment's name. Deployments with one key share their tokens."""

    def locate(self, deployment: str) -> tuple[str, str]:
        """Name and key of the Secret."""
        return self.secret_name, self.key or deployment


class Oidc(ApiModel):
    """An identity provider whose JSON Web Tokens are accepted; they must have an expiry."""

    issuer: ClaimText
    """The `iss` claim of its tokens, letter for letter."""
    audiences: tuple[ClaimText, ...] = Field(min_length=1, max_length=16)
    """The `aud` claim of a token must name one of these."""
    jwks_uri: str | None = Field(default=None, max_length=2048, pattern=HTTPS_URL)
    """Where the provider publishes its keys; the certificate of that host is verified."""
    ca_bundle: str | None = Field(default=None, min_length=1, max_length=16384)
    """PEM certificates to trust for `jwksUri`, in place of the system's."""
    jwks: str | None = Field(default=None, min_length=1, max_length=16384)
    """The provider's public keys as JSON text, in place of `jwksUri`."""
    client_claim: ClaimText = "sub"
    """The claim that names the client."""


class RateLimit(ApiModel):
    """An allowance of requests that refills evenly."""

    requests: int = Field(ge=1, le=MAX_REQUESTS)
    """Requests that are let through in each period."""
    per: Duration = timedelta(seconds=1)
    """The period."""
    burst: int | None = Field(default=None, ge=1, le=MAX_REQUESTS)
    """Requests that may come at once after a quiet time; without it, `requests`."""


class ClientRateLimit(RateLimit):
    """The allowance of one client."""

    name: ClaimText
    """The client of an API token, or a value of the client claim."""


class RateLimits(ApiModel):
    """Requests above a limit get 429 with `Retry-After`."""

    per_client: RateLimit | None = None
    """For each client; anonymous callers are told apart by their IP address."""
    clients: tuple[ClientRateLimit, ...] = Field(
        default=(),
        max_length=MAX_CLIENTS,
        json_schema_extra={"x-kubernetes-list-map-keys": ["name"]},
    )
    """For named clients, in place of `perClient`."""
    total: RateLimit | None = None
    """For all clients together; refused requests do not count."""


class Access(ApiModel):
    """What the gateway demands of callers."""

    tokens: TokenSource | None = None
    """Accepts the API tokens that `sluice token create` makes; `{}` for the usual place."""
    oidc: Oidc | None = None
    """Accepts the tokens of an identity provider, alone or beside API tokens."""
    allowed_clients: tuple[ClaimText, ...] | None = Field(default=None, max_length=MAX_CLIENTS)
    """Other clients get 403; without it, every client with a valid token is answered."""
    anonymous: bool = False
    """Says that callers without a token are meant to get answers."""
    limits: RateLimits | None = None
    """How many requests are let through; without it, all."""
