"""Prints the results of `sluice token`."""

from collections.abc import Sequence

from sluice.services.serving.tokens import NewToken, TokenRecord

from sluice_cli.options import Output
from sluice_cli.output import (
    build_table,
    console,
    print_json,
    print_line,
    print_progress,
    print_warning,
)


def print_created(token: NewToken, output: Output) -> None:
    """Print only the token to standard output, so that a script can capture it."""
    if output is Output.JSON:
        print_json(_to_dict(token.record) | {"token": token.secret})
    else:
        print_line(token.secret)
        print_progress(f"The token cannot be shown again; its digest is in {token.place}")
    if token.warning:
        print_warning(token.warning)


def print_tokens(name: str, records: Sequence[TokenRecord], output: Output) -> None:
    """Print one line per token of a deployment."""
    if output is Output.JSON:
        print_json([_to_dict(record) for record in records])
        return
    table = build_table("client", "id", "created")
    for record in records:
        table.add_row(*_to_dict(record).values())
    console.print(table if records else f"{name} has no API tokens")


def print_revoked(records: Sequence[TokenRecord], output: Output) -> None:
    """Print one line per revoked token."""
    if output is Output.JSON:
        print_json([_to_dict(record) for record in records])
    else:
        print_line("\n".join(f"revoked token {one.id} of {one.client}" for one in records))


def _to_dict(record: TokenRecord) -> dict[str, str]:
    return {"client": record.client, "id": record.id, "created": record.created}
