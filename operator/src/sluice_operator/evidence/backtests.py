"""Finds the backtest of the packages that two revisions actually serve."""

from collections.abc import Callable
from functools import lru_cache

from pydantic import ValidationError
from sluice_core.backtest import BACKTEST, Backtest
from sluice_ledger.monitoring import DocumentKey, DocumentKind

from sluice_operator.evidence.comparison import UnknownInterface
from sluice_operator.rollout.model_interface import ModelInterface


def read_backtest(
    read_document: Callable[[DocumentKey], str],
    read_interface: Callable[[str], ModelInterface | UnknownInterface],
    deployment: str,
    stable: str,
    candidate: str,
) -> Backtest | None:
    """Return the latest result, or else the monitor's report of a backtest that failed."""

    def read(name: str) -> Backtest | None:
        key = DocumentKey(kind=DocumentKind.BACKTEST, deployment=deployment, name=name)
        return _parse(read_document(key))

    old, new = read_interface(stable), read_interface(candidate)
    if isinstance(old, UnknownInterface) or isinstance(new, UnknownInterface):
        return None
    found = read(new.digest) if new.digest else None
    return found if found and found.stable == old.digest else read(candidate)


@lru_cache(maxsize=16)
def _parse(body: str) -> Backtest | None:
    try:
        return BACKTEST.validate_json(body)
    except ValidationError:
        return None
