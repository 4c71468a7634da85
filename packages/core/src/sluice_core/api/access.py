"""Authentication and rate limits: `spec.access`."""

from datetime import timedelta
from typing import Annotated

from pydantic import Field

from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Duration, SecretName

MAX_CLIENTS = 100
MAX_REQUESTS = 1_000_000_000
ClaimText = Annotated[str, Field(min_length=1, max_length=256)]
_PORT = "[1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]"
HTTPS_URL = f"^https://[A-Za-z0-9][-.A-Za-z0-9]{{0,252}}(:({_PORT}))?/[-A-Za-z0-9._~%/?&=:@+,]*$"
"""Matches only URLs that Envoy can parse."""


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
