"""The settings of the archive."""

import re
from pathlib import Path
from typing import Annotated, Final

from pydantic import AfterValidator, BaseModel, Field, ValidationError

from sluice_ledger.errors import StoreError
from sluice_ledger.validation import format_errors

POLICY_FILE: Final = "archive.json"
"""The file next to a SQLite ledger that has its `ArchivePolicy`."""
S3: Final = "s3://"
_BUCKET: Final = re.compile(r"s3://[a-z0-9][a-z0-9._-]+(/[\w.=-]+)*/?")


def _check_location(location: str) -> str:
    if re.match(r"[\w+]+:/", location) and not _BUCKET.fullmatch(location):
        raise ValueError(
            "must be a directory or s3://BUCKET/PATH, without keys or parameters; set"
            " AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL instead"
        )
    return location


Location = Annotated[str, Field(min_length=1), AfterValidator(_check_location)]
Rate = Annotated[float, Field(gt=0, le=1)]


class ArchivePolicy(BaseModel, frozen=True, extra="forbid", hide_input_in_errors=True):
    """Where a ledger archives predictions, and which share of them its database keeps."""

    location: Location
    sample_rate: Rate = 1.0
    sample_rates: dict[str, Rate] = {}
    """Other rates, by deployment name."""

    def get_rate(self, deployment: str) -> float:
        """Return the sample rate of a deployment."""
        return self.sample_rates.get(deployment, self.sample_rate)


def read_policy(ledger: Path) -> ArchivePolicy | None:
    """Return the policy of a SQLite ledger. A relative location starts at the ledger's folder.

    Raises:
        StoreError: The file is unreadable or invalid.
    """
    file = ledger.with_name(POLICY_FILE)
    try:
        policy = ArchivePolicy.model_validate_json(file.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValidationError) as error:
        cause = error.strerror if isinstance(error, OSError) else format_errors(error)
        raise StoreError(
            f"cannot read {file}: {cause}",
            hint="correct it, or delete it and run `sluice ledger archive LOCATION` again",
            code="InvalidArchive",
        ) from None
    if policy.location.startswith(S3):
        return policy
    return policy.model_copy(update={"location": str(ledger.parent.absolute() / policy.location)})
