"""Erasing the data of people."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from sluice._base import ClientBase, PathLike
from sluice._boundary import public
from sluice._options import to_location, to_names
from sluice.errors import InvalidInputError
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice.services.erasure.receipt import Erasure, ErasureReceipt

Subjects = str | int | Iterable[str | int]


class Erasures(ClientBase):
    """The methods of `Client` for erasure.

    In each, `list_location` is the folder or the `s3://` URL for the copy of the erasure list. It
    defaults to `SLUICE_ERASURE_LIST`, or else to a cluster's backup location, or to a folder beside
    the local state directory.
    """

    @public
    def erase(
        self,
        subjects: Subjects,
        *,
        dry_run: bool = False,
        keys: Sequence[str] = (),
        skip_features: bool = False,
        list_location: PathLike | None = None,
    ) -> "ErasureReceipt":
        """Erase the data of people from every store, and discard their future records.

        This cannot be reversed. If a store is unavailable, the others are still erased, a
        `SluiceWarning` is issued and the receipt's `status` is `Incomplete`. Then call it again.

        Args:
            subjects: One subject or several, as requests name them, such as a customer ID.
            dry_run: Whether to only count what would be erased.
            keys: The keys of feature views whose values are subjects. They are remembered.
                The `subject` columns of trained projects are always included.
            skip_features: Whether to leave the online store unchanged. The status is `Partial`.
            list_location: Where to keep the copy of the erasure list.

        Raises:
            InvalidInputError: A subject is empty or invalid. Nothing was erased.
            NotFoundError: There is no installation here.
        """
        from sluice.services.erasure.procedure import erase

        erasure = replace(
            self._build_erasure(_parse(subjects), list_location),
            dry_run=dry_run,
            keys=to_names(keys),
            skip_features=skip_features,
        )
        return _warn_if_incomplete(erase(erasure))

    @public
    def reapply_erasures(self, *, list_location: PathLike | None = None) -> "ErasureReceipt":
        """Erase everyone on the erasure list again, after a store has been restored.

        Raises:
            InvalidInputError: The list and its copy are empty.
        """
        from sluice.services.erasure.procedure import reapply

        return _warn_if_incomplete(reapply(self._build_erasure((), list_location)))

    @public
    def undo_erasure(self, subjects: Subjects, *, list_location: PathLike | None = None) -> int:
        """Record the new data of erased subjects again, and return how many were on the list.

        Their erased data does not come back.
        """
        from sluice.services.erasure.procedure import allow

        return allow(self._build_erasure(_parse(subjects), list_location))

    def _build_erasure(self, subjects: Sequence[str], location: PathLike | None) -> "Erasure":
        from sluice.services.erasure.receipt import Erasure

        return Erasure(
            target=self._target,
            subjects=subjects,
            workspace=self._workspace,
            list_location=to_location(location, "list_location") if location else "",
        )


def _parse(subjects: Any) -> list[str]:
    from sluice.services.erasure.procedure import parse_subjects

    is_single = isinstance(subjects, str | bytes) or not isinstance(subjects, Iterable)
    if hasattr(subjects, "columns"):
        raise InvalidInputError(
            "`subjects` is a table", hint="pass one column", code="InvalidSubject"
        )
    return parse_subjects([subjects] if is_single else subjects)


def _warn_if_incomplete(receipt: "ErasureReceipt") -> "ErasureReceipt":
    if receipt.problems:
        warn(f"the erasure is incomplete: {'; '.join(receipt.problems)}")
    return receipt
