"""HTTP client implementation of `MonitoringStore`, `ServedRowStore` and `InputStore`."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from typing import Any, TypeVar

from pydantic_core import to_json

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
from sluice_ledger.recorded_inputs import (
    MAX_FOUND_ROWS,
    InputBlock,
    RecordedPage,
    RecordedRows,
    RecordingPolicy,
    RecordingStatus,
)
from sluice_ledger.served_rows import RowCheck, ServedRow, WaitingPage
from sluice_ledger.validation import MAX_TEXT_LENGTH, check_document

ResponseModel = TypeVar("ResponseModel")
LargeRecord = SummaryRecord | ReviewRow | ServedRow


class HttpMonitoring(ABC):
    """The part of `HttpLedger` that the monitor uses."""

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

    def set_recording(self, deployment: str, policy: RecordingPolicy | None) -> None:
        """See `InputStore.set_recording`."""
        body = {"deployment": deployment, "policy": policy}
        self._post_json(api_types.RECORDING, RecordingStatus, body)

    def read_recording(self, deployment: str) -> RecordingStatus:
        """See `InputStore.read_recording`."""
        return self._get(api_types.RECORDING, RecordingStatus, {"deployment": deployment})

    def append_inputs(self, block: InputBlock) -> int:
        """See `InputStore.append_inputs`."""
        return self._post_json(api_types.INPUTS, api_types.InputsOut, block).new

    def report_dropped_inputs(self, deployment: str, rows: int, problem: str) -> None:
        """See `InputStore.report_dropped_inputs`."""
        body = {"deployment": deployment, "rows": rows, "problem": problem[:MAX_TEXT_LENGTH]}
        self._post_json(api_types.DROPPED_INPUTS, RecordingStatus, body)

    def read_inputs(self, deployment: str, cursor: int) -> RecordedPage:
        """See `InputStore.read_inputs`."""
        params = {"deployment": deployment, "cursor": cursor}
        return self._call("GET", api_types.INPUTS, RecordedPage, params=params)

    def find_inputs(
        self, deployment: str, keys: Sequence[tuple[str, int]]
    ) -> tuple[RecordedRows, ...]:
        """See `InputStore.find_inputs`."""
        keys, found = list(dict.fromkeys(keys)), list[RecordedRows]()
        for start in range(0, len(keys), MAX_FOUND_ROWS):
            body = {"deployment": deployment, "keys": keys[start : start + MAX_FOUND_ROWS]}
            found += self._post_json(api_types.INPUT_SEARCH, RecordedPage, body).blocks
        return tuple(found)

    def _post_json(self, path: str, kind: type[ResponseModel], body: object) -> ResponseModel:
        headers = {"content-type": api_types.JSON}
        return self._call("POST", path, kind, content=to_json(body), headers=headers)

    @abstractmethod
    def _get(
        self, path: str, kind: type[ResponseModel], params: Mapping[str, Any]
    ) -> ResponseModel:
        """Send a query, with a short timeout."""

    @abstractmethod
    def _append_large(self, path: str, records: Iterable[LargeRecord]) -> int:
        """Submit records that may each fill a request, and return how many were new."""

    @abstractmethod
    def _call(
        self, method: str, path: str, kind: type[ResponseModel], **request: Any
    ) -> ResponseModel:
        """Send one request and return the parsed response."""
