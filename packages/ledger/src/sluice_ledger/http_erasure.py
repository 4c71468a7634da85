"""HTTP client implementation of `ErasureStore`."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, TypeVar

import httpx

from sluice_ledger import api_types
from sluice_ledger.erasure import ErasureList, ErasureReport

ResponseModel = TypeVar("ResponseModel")
_TIMEOUT = httpx.Timeout(300.0, connect=5.0)


class HttpErasure(ABC):
    """The part of `HttpLedger` that erases subjects."""

    def erase_subjects(self, subjects: Sequence[str], *, dry_run: bool = False) -> ErasureReport:
        """See `ErasureStore.erase_subjects`."""
        return self._change_list({"erase": list(subjects), "dry_run": dry_run})

    def read_erasures(self) -> ErasureList:
        """See `ErasureStore.read_erasures`."""
        return self._call("GET", api_types.ERASURE_LIST, api_types.ErasureListBody).to_list()

    def apply_erasures(self, erasures: ErasureList) -> ErasureReport:
        """See `ErasureStore.apply_erasures`."""
        return self._change_list({"apply": api_types.ErasureListBody.of(erasures).model_dump()})

    def allow_subjects(self, subjects: Sequence[str]) -> ErasureReport:
        """See `ErasureStore.allow_subjects`."""
        return self._change_list({"allow": list(subjects)})

    def _change_list(self, body: dict[str, Any]) -> ErasureReport:
        path = api_types.ERASURE_LIST
        return self._call("POST", path, ErasureReport, json=body, timeout=_TIMEOUT)

    @abstractmethod
    def _call(
        self, method: str, path: str, kind: type[ResponseModel], **request: Any
    ) -> ResponseModel:
        """Send a request and parse the response."""
