"""Checks a split that Sluice does not control, before any gate compares its versions."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Spec
from sluice_ledger.balance import LABELS, Balance
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import BalanceQuery


class SplitBalance:
    """The context and the labels of both versions since a tick."""

    def __init__(self, name: str, stable: str, candidate: str, since: int) -> None:
        self._query = BalanceQuery(
            deployment=name,
            revision=candidate,
            stable=stable,
            maturity_seconds=0,
            cursor=since,
            users_since=since,
        )
        self._context = self._labels = Balance(cursor=since)

    @property
    def has_context(self) -> bool:
        """Whether both versions have logged a context field."""
        return bool(self._context.ticks)

    def update(self, ledger: Ledger, spec: Spec) -> None:
        """Read the new ticks. Labels are read no later than a gate counts them."""
        waits = [one.labels.maturity.total_seconds() for one in spec.gates if one.labels]
        query = replace(self._query, cursor=self._context.cursor)
        self._context = self._context.add(ledger.query(query))
        if waits:
            query = replace(
                query, cursor=self._labels.cursor, maturity_seconds=min(waits), of_labels=True
            )
            self._labels = self._labels.add(ledger.query(query))

    def describe_difference(self) -> str:
        """Return why the versions cannot be compared, or ""."""
        names = [*self._context.list_unequal(), *self._labels.list_unequal()]
        if not names:
            return ""
        what = ", ".join("their labels" if one == LABELS else repr(one) for one in names)
        return (
            f"the requests of the two versions differ in {what}, so the split is not random; route"
            " each request at random, or log `user` if you route by user, and then abort and retry"
            " the rollout"
        )
