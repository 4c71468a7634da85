"""HTTP client implementation of `MonitoringStore` and `ServedRowStore`."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from typing import Any, TypeVar

from pydantic import BaseModel

from sluice_ledger import api_types
from sluice_ledger.monitoring import (
    PAGE_ROWS,
    Document,
    DocumentKey,
    LabelledPage,
    ReviewPage,
    ReviewRow,
    SummaryPage,
    SummaryRecord,
)
from sluice_ledger.served_rows import RowCheck, ServedRow, WaitingPage
from sluice_ledger.validation import check_document

ResponseModel = TypeVar("ResponseModel", bound=BaseModel)
LargeRecord = SummaryRecord | ReviewRow | ServedRow


class HttpMonitoring(ABC):
    """The part of `HttpLedger` that the monitor uses.

    Each method raises `OutdatedServiceError` if the service predates monitoring support.
    """

    _url: str

    def append_summaries(self, summaries: Iterable[SummaryRecord]) -> int:
        """See `MonitoringStore.append_summaries`."""
        return self._append_large(api_types.SUMMARIES, summaries)

    def read_summaries(self, deployment: str, revision: str, cursor: int) -> SummaryPage:
        """See `MonitoringStore.read_summaries`."""
        params = {"deployment": deployment, "revision": revision, "cursor": cursor}
        return self._call("GET", api_types.SUMMARIES, api_types.SummariesOut, params=params).root

    def read_activity(self, revisions: Sequence[tuple[str, str]]) -> Mapping[str, int]:
        """See `MonitoringStore.read_activity`."""
        asked = sorted(set(revisions))
        activity: Counter[str] = Counter()
        for start in range(0, len(asked), api_types.MAX_RECORDS):
            body = {"revisions": asked[start : start + api_types.MAX_RECORDS]}
            found = self._call("POST", api_types.ACTIVITY, api_types.ActivityOut, json=body)
            activity.update(found.activity)
        return dict(activity)

    def read_labelled(self, deployment: str, revision: str, cursor: int) -> LabelledPage:
        """See `MonitoringStore.read_labelled`."""
        params = {"deployment": deployment, "revision": revision, "cursor": cursor}
        return self._call("GET", api_types.LABELLED, api_types.LabelledOut, params=params).root

    def get_document(self, key: DocumentKey) -> Document | None:
        """See `MonitoringStore.get_document`."""
        found = self._call("GET", api_types.DOCUMENTS, api_types.DocumentOut, params=key.to_dict())
        return found.document

    def put_document(self, key: DocumentKey, body: str, version: int | None = None) -> int | None:
        """See `MonitoringStore.put_document`."""
        check_document(self._url, key, body)
        return self._call(
            "PUT",
            api_types.DOCUMENTS,
            api_types.VersionOut,
            params=key.to_dict() | ({} if version is None else {"version": str(version)}),
            content=body,
            headers={"content-type": api_types.JSON},
        ).version

    def delete_document(self, key: DocumentKey) -> None:
        """See `MonitoringStore.delete_document`."""
        self._call("DELETE", api_types.DOCUMENTS, api_types.DocumentOut, params=key.to_dict())

    def append_reviews(self, rows: Iterable[ReviewRow]) -> int:
        """See `MonitoringStore.append_reviews`."""
        return self._append_large(api_types.REVIEWS, rows)

    def read_reviews(self, deployment: str, cursor: int, *, labelled: bool) -> ReviewPage:
        """See `MonitoringStore.read_reviews`."""
        params = {"deployment": deployment, "cursor": cursor, "labelled": labelled}
        return self._call("GET", api_types.REVIEWS, api_types.ReviewsOut, params=params).root

    def append_served(self, rows: Iterable[ServedRow]) -> int:
        """See `ServedRowStore.append_served`."""
        return self._append_large(api_types.SERVED, rows)

    def read_served(self, deployment: str, revision: str, cursor: int) -> WaitingPage:
        """See `ServedRowStore.read_served`."""
        params = {"deployment": deployment, "revision": revision, "cursor": cursor}
        return self._call("GET", api_types.SERVED, api_types.ServedOut, params=params).root

    def record_checks(self, deployment: str, revision: str, checks: Sequence[RowCheck]) -> int:
        """See `ServedRowStore.record_checks`."""
        new = 0
        for start in range(0, len(checks), PAGE_ROWS):
            listed = [asdict(one) for one in checks[start : start + PAGE_ROWS]]
            body = {"deployment": deployment, "revision": revision, "checks": listed}
            new += self._call("POST", api_types.CHECKS, api_types.ChecksOut, json=body).new
        return new

    @abstractmethod
    def _append_large(self, path: str, records: Iterable[LargeRecord]) -> int:
        """Submit records that may each fill a request, and return how many were new."""

    @abstractmethod
    def _call(
        self, method: str, path: str, kind: type[ResponseModel], **request: Any
    ) -> ResponseModel:
        """Send one request and return the parsed response."""
