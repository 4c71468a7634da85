"""Approvals, rejections, revocations and emergency overrides."""

from datetime import timedelta
from typing import Any, Final

from sluice._base import ClientBase
from sluice._boundary import public, translate_errors
from sluice._options import require_text
from sluice.errors import InvalidInputError
from sluice.services.approvals.results import ApprovalRequest, DecisionResult

_ARGUMENTS: Final = {"--as": "by", "--expires": "expires"}


class Approvals(ClientBase):
    """The methods of `Client` for approvals."""

    @public
    def approvals(self) -> list[ApprovalRequest]:
        """Return a request for each desired or stable model that has unmet conditions."""
        from sluice.services.approvals.requests import list_requests

        return list_requests(self._target)

    @public
    def approval_request(self, name: str, *, stable: bool = False) -> ApprovalRequest:
        """Return a deployment's desired model with its evidence and conditions, for a decision.

        Args:
            name: The name of the deployment.
            stable: Whether to return the stable model instead.
        """
        from sluice.services.approvals.requests import read_request

        return read_request(
            self._target, require_text(name, "name"), self._workspace, stable=stable
        )

    @public
    def approve(
        self,
        request: ApprovalRequest,
        *,
        role: str,
        reason: str,
        expires: timedelta | str | None = None,
        by: str | None = None,
    ) -> DecisionResult:
        """Approve exactly the model and rollout policy of a request, and attach its evidence.

        Args:
            request: The result of `approval_request`, or an item of `approvals`.
            role: `owner`, `validator` or `tester`.
            reason: The reason, which is recorded.
            expires: How long the approval is valid, such as `30d`. The policy may shorten it.
            by: Local mode only: the name to record. Defaults to your login name.

        Raises:
            InvalidInputError: The model or rollout policy has changed since the request.
            AccessError: You do not have the role.
        """
        options = {"role": require_text(role, "role"), "expires": expires, "by": by}
        return self._decide(request, "Approve", reason=reason, **options)

    @public
    def reject(
        self, request: ApprovalRequest, *, role: str, reason: str, by: str | None = None
    ) -> DecisionResult:
        """Reject the model of a request. Only a later approval by the same person lifts this."""
        return self._decide(
            request, "Reject", role=require_text(role, "role"), reason=reason, by=by
        )

    @public
    def revoke(
        self, request: ApprovalRequest, *, role: str | None, reason: str, by: str | None = None
    ) -> DecisionResult:
        """Revoke all approvals of a request's model in one role, or its override with None."""
        return self._decide(request, "Revoke", role=role, reason=reason, by=by)

    @public
    def override(
        self,
        request: ApprovalRequest,
        *,
        reason: str,
        expires: timedelta | str,
        by: str | None = None,
    ) -> DecisionResult:
        """Waive a request's unmet conditions for up to 24 hours. Gates still apply."""
        return self._decide(request, "Override", role=None, reason=reason, expires=expires, by=by)

    @translate_errors(_ARGUMENTS)
    def _decide(self, request: object, decision: str, **options: Any) -> DecisionResult:
        from sluice.services.approvals.decisions import parse_intent, record_decision
        from sluice.services.approvals.requests import attach_missing

        if not isinstance(request, ApprovalRequest):
            raise InvalidInputError(
                f"`request` is a {type(request).__name__}",
                hint="pass the result of `client.approval_request(name)`, so that you decide about"
                " what you have seen",
                code="InvalidType",
            )
        require_text(options["reason"], "reason")
        intent = parse_intent(self._target, decision, **options)
        if decision == "Approve":
            attach_missing(self._target, request, self._workspace)
        return record_decision(self._target, request, intent)
