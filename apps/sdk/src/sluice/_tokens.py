"""API tokens."""

from dataclasses import dataclass, field

from sluice._base import ClientBase
from sluice._boundary import public
from sluice._display import format_card
from sluice.services.messages.notices import warn


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """An API token of a deployment. Its display omits the secret, because notebooks are shared.

    Attributes:
        client: The name of the application that uses the token.
        id: Distinguishes the tokens of one client. It is not secret.
        created: The creation time, in ISO 8601 format.
        secret: The bearer token. Only the result of `Client.create_token` has it.
    """

    client: str
    id: str
    created: str
    secret: str | None = field(default=None, repr=False, compare=False)

    def _repr_html_(self) -> str:
        fields = {"client": self.client, "id": self.id, "created": self.created}
        return format_card("API token", fields | ({"secret": "in .secret"} if self.secret else {}))


class Tokens(ClientBase):
    """The methods of `Client` for API tokens."""

    @public
    def create_token(self, name: str, client: str) -> Token:
        """Create a token. Only its digest is stored, so keep the `secret` of the result.

        Args:
            name: The name of the deployment.
            client: A name for the application that will use the token, such as `billing`.
        """
        from sluice.services.serving.tokens import create_token

        new = create_token(self._target, name, client)
        if new.warning:
            warn(new.warning)
        return Token(client=client, id=new.record.id, created=new.record.created, secret=new.secret)

    @public
    def tokens(self, name: str) -> list[Token]:
        """Return the tokens of a deployment, without their secrets."""
        from sluice.services.serving.tokens import list_tokens

        found = list_tokens(self._target, name)
        return [Token(client=one.client, id=one.id, created=one.created) for one in found]

    @public
    def revoke_tokens(self, name: str, client: str, *, token_id: str | None = None) -> list[Token]:
        """Revoke all tokens of a client, or only the one with `token_id`, and return them.

        Raises:
            NotFoundError: The client has no such token.
        """
        from sluice.services.serving.tokens import revoke_tokens

        revoked = revoke_tokens(self._target, name, client, token_id)
        return [Token(client=one.client, id=one.id, created=one.created) for one in revoked]
