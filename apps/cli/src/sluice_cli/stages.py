"""Prints the results of `sluice key` and `sluice stage`."""

from dataclasses import asdict
from typing import TYPE_CHECKING

from sluice.services.installation.target import Target

from sluice_cli.options import Output
from sluice_cli.output import print_result

if TYPE_CHECKING:
    from sluice.services.packages.keys import SigningKey
    from sluice.services.stages.promotion import Promotion


def print_key(key: "SigningKey", output: Output) -> None:
    """Print the policy entry of a key."""
    print_result(asdict(key), key.to_yaml().splitlines(), output)


def print_promotion(done: "Promotion", applied_to: Target | None, output: Output) -> None:
    """Print what was promoted, and the next step."""
    summary = f"wrote {done.model} and its attestations to {done.destination}"
    if applied_to is not None:
        watch = applied_to.format_command("rollout", "watch", done.deployment)
        summary = f"submitted {done.model} to {done.destination}; follow it with `{watch}`"
    print_result(done.to_dict(), [*done.statement.describe(), summary], output)
