"""The review queue of a ledger, as the commands use it."""

import getpass
import json
import time
from collections.abc import Generator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.reviews.ledger import iterate_reviews
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind, ReviewRow
from sluice_ledger.records import Label
from sluice_package.contract import Contract

from sluice_cli.ledger import open_named_ledger
from sluice_cli.output import print_warning

HOW_TO_FILL = (
    "rows come while the ModelDeployment has `monitor: {review: {}}` and gets requests, and leave"
    " the queue with their label (`sluice review list --labelled`)"
)


class GivenLabel(NamedTuple):
    """What a person says of a row."""

    row: ReviewRow
    label: str
    """Empty where the row was skipped."""
    by: str
    location: str = ""
    """Where it stands in a file."""

    def to_label(self, *, correct: bool) -> Label:
        """As the ledger takes it."""
        return Label(
            request_id=self.row.request_id,
            row=self.row.row,
            label=self.label,
            at=time.time(),
            correction=correct,
            by=self.by,
        )


class ReviewQueue:
    """Each method may raise a `LedgerError`."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self._contracts: dict[DocumentKey, Contract | None] = {}

    def read(self, deployment: str, *, labelled: bool = False) -> list[ReviewRow]:
        """The newest first."""
        return list(iterate_reviews(self.ledger, deployment, labelled=labelled))[::-1]

    def find_contract(self, row: ReviewRow) -> Contract | None:
        """Of the model that answered; None where the ledger has no reference of it."""
        revision = row.revision.removesuffix(name_batch_revision(""))
        key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=row.deployment, name=revision)
        if key not in self._contracts:
            document = self.ledger.get_document(key)
            contract = json.loads(document.body).get("contract") if document else None
            self._contracts[key] = Contract.model_validate(contract) if contract else None
        return self._contracts[key]

    def restore(self, rows: Sequence[ReviewRow]) -> None:
        """Keep the inputs of rows that were just labelled: newer ones may have pushed them out."""
        try:
            self.ledger.append_reviews(row for row in rows if row.inputs)
        except LedgerError as refused:
            print_warning(f"rows that have left the queue will not be training rows: {refused}")


@contextmanager
def open_queue(home: Path, url: str | None) -> Generator[ReviewQueue]:
    """That of a URL, or of a home.

    Raises:
        LedgerError: There is no such ledger.
    """
    if not url and not (home / "ledger.db").exists():
        raise LedgerError(
            f"there is no ledger in {home.resolve()}; name the folder of the installation with"
            " --home, or a ledger elsewhere with --ledger",
            code="LedgerNotFound",
        )
    with closing(open_named_ledger(home, url)) as ledger:
        yield ReviewQueue(ledger)


def find_login() -> str:
    """The name of the user.

    Raises:
        LedgerError: The system knows none, as in a container.
    """
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        raise LedgerError(
            "this user has no login name; say who labels with --by", code="UnknownUser"
        ) from None


def format_inputs(row: ReviewRow) -> dict[str, str]:
    """The values as people read them; a missing one is empty."""
    return {
        name: "" if value is None else str(value).encode(errors="replace").decode()
        for name, value in json.loads(row.inputs).items()
    }
