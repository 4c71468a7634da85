"""Questions about the audit log, and its integrity."""

from collections.abc import Iterable
from datetime import date, datetime
from typing import TYPE_CHECKING, cast

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public
from sluice._options import to_names
from sluice.errors import InvalidInputError

if TYPE_CHECKING:
    from sluice_ledger.audit import AuditEntry

    from sluice.services.audit_log.verification import AuditVerification
    from sluice.services.audit_trail.dossier import Dossier
    from sluice.services.audit_trail.results import (
        ExceptionList,
        ModelTrace,
        RequestTrace,
        ServingHistory,
    )
    from sluice.services.audit_trail.trail import AuditSource

Moment = datetime | date | str


class AuditQuestions(ClientBase):
    """The methods of `Client` that answer questions from the audit log.

    A time is a `datetime`, a `date`, or a text such as `2026-03-01 14:30 UTC` or `3h ago`. Without
    a zone, it is in local time. Each result lists what the log cannot show in its `gaps`.
    """

    def _find_audit_source(self) -> "AuditSource":
        from sluice.services.audit_trail.trail import AuditSource

        return AuditSource(target=self._target, workspace=self._workspace)

    @public
    def audit_inventory(self) -> "ServingHistory":
        """Return the models that serve now, with their owners, risk classes and approvers."""
        from sluice.services.audit_trail.questions import list_inventory

        return list_inventory(self._find_audit_source())

    @public
    def audit_at(self, time: Moment, *, deployment: str | None = None) -> "ServingHistory":
        """Return the models that served at a time or on a day. Without a zone, it is local time."""
        from sluice.services.audit_trail.questions import find_serving
        from sluice.services.audit_trail.times import parse_period

        return find_serving(self._find_audit_source(), parse_period(time), deployment)

    @public
    def audit_request(self, request_id: str, *, deployment: str | None = None) -> "RequestTrace":
        """Trace a prediction back to its model, approvals, training run and data.

        Raises:
            NotFoundError: The ledger has no prediction with this request ID.
        """
        from sluice.services.audit_trail.questions import trace_request

        if not isinstance(cast("object", request_id), str):
            raise InvalidInputError(
                f"`request_id` must be one ID, not a {type(request_id).__name__}",
                hint="select one row, such as `result.request_id.iloc[0]`",
                code="InvalidValue",
            )
        return trace_request(self._find_audit_source(), request_id, deployment)

    @public
    def audit_model(self, model: str, *, deployment: str | None = None) -> "ModelTrace":
        """Return who trained and approved a model, given its `models:/` URI, revision or digest."""
        from sluice.services.audit_trail.questions import trace_model

        return trace_model(self._find_audit_source(), model, deployment)

    @public
    def audit_exceptions(
        self,
        *,
        deployment: str | None = None,
        since: Moment | None = None,
        until: Moment | None = None,
    ) -> "ExceptionList":
        """Return overrides, skipped steps, manual promotions and unapproved stable models."""
        from sluice.services.audit_trail.questions import list_exceptions
        from sluice.services.audit_trail.times import parse_range

        return list_exceptions(self._find_audit_source(), deployment, *parse_range(since, until))

    @public
    def audit_entries(
        self,
        *,
        deployment: str | None = None,
        kinds: str | Iterable[str] = (),
        model: str | None = None,
        since: Moment | None = None,
        until: Moment | None = None,
        limit: int | None = None,
    ) -> "list[AuditEntry]":
        """Return the matching entries in the order of the log, or only the last `limit`."""
        from sluice.services.audit_trail.questions import EntryFilter, read_entries
        from sluice.services.audit_trail.times import parse_range

        start, end = parse_range(since, until)
        wanted = EntryFilter(
            name=deployment or "",
            kinds=to_names(kinds),
            model=model or "",
            since=start,
            until=end,
            limit=limit or 0,
        )
        return read_entries(self._find_audit_source(), wanted)

    @public
    def export_dossier(
        self,
        name: str,
        to: PathLike,
        *,
        model: str | None = None,
        timezone: str | None = None,
        log: bool = True,
    ) -> "Dossier":
        """Write a printable dossier of a deployment's model. It is not a conformity assessment.

        Args:
            name: The name of the deployment.
            to: A new or empty folder.
            model: A `models:/` URI, revision or digest. Defaults to the last stable model.
            timezone: The zone of the page's times, such as `UTC`. Defaults to local time.
            log: Whether to include the log for offline verification. It has only hashes of
                the entries of other deployments.
        """
        from sluice.services.audit_trail.dossier import DossierOptions, export_dossier
        from sluice.services.audit_trail.times import parse_zone

        options = DossierOptions(
            name=name,
            folder=make_absolute(to),
            model=model or "",
            zone=parse_zone(timezone),
            with_log=log,
        )
        return export_dossier(self._find_audit_source(), options)


class AuditLogIntegrity(ClientBase):
    """The methods of `Client` that sign, verify and maintain the audit log."""

    @public
    def verify_audit_log(
        self,
        file: PathLike | None = None,
        *,
        checkpoint: PathLike | None = None,
        key: str | None = None,
    ) -> "AuditVerification":
        """Verify the audit log. A changed log is a result, not an exception.

        Args:
            file: A file from `download_audit_log`, to verify instead of the installation's log.
            checkpoint: A file of kept checkpoints. Defaults to the installation's own copies,
                unless `file` is given.
            key: A public key that must have signed the log, or endorsed the key that did.
        """
        from sluice.services.audit_log.verification import verify_audit_log

        kept = [] if checkpoint is None else [make_absolute(checkpoint)]
        keys = [] if key is None else [key]
        return verify_audit_log(self._target, None, to_path(file), kept, keys)

    @public
    def checkpoint_audit_log(self, to: PathLike | None = None) -> str:
        """Sign all entries now, and return the checkpoint's text.

        Args:
            to: A file to append the checkpoint to, in addition to the installation's own copy.
        """
        from sluice.services.audit_log.checkpoints import make_checkpoint

        return make_checkpoint(self._target, None, to_path(to)).checkpoint.note

    @public
    def download_audit_log(self, file: PathLike) -> int:
        """Write the whole log to a new JSON Lines file, and return the number of entries."""
        from sluice.services.audit_log.verification import download_log

        return download_log(self._target, None, make_absolute(file))

    @public
    def redact_audit_log(self, entries: Iterable[int], *, reason: str) -> int:
        """Permanently delete the actor and data of entries, and return how many still had them."""
        from sluice.services.audit_log.events import redact_entries

        return redact_entries(self._target, None, [int(one) for one in entries], reason)

    @public
    def record_restore(self, *, reason: str) -> None:
        """Record in the audit log that you restored the ledger's database without `restore`."""
        from sluice.services.audit_log.events import record_restore

        record_restore(self._target, None, reason)
