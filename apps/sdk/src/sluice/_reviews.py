"""The review queue."""

from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING

from sluice_client.results import Submission

from sluice._base import ClientBase, PathLike, make_absolute
from sluice._boundary import public
from sluice._ledger import blame_file
from sluice.errors import InvalidInputError

if TYPE_CHECKING:
    import pandas as pd

    from sluice.services.review.queue import ReviewQueue


class Reviews(ClientBase):
    """The methods of `Client` for the review queue."""

    @public
    def reviews(self, name: str, *, labelled: bool = False) -> "pd.DataFrame":
        """Return the predictions that were selected for review, newest first.

        To label them, call `label(rows.request_id, labels, row=rows.row, by="NAME")`. Training and
        rollouts use only labels that have `by`.

        During a shadow, these are the rows that decide the rollout, in the order in which to label
        them and without predictions. `attrs["remaining"]` is then about how many labels it needs.

        Args:
            name: The name of the deployment.
            labelled: Whether to return the labelled rows instead of those that are waiting.

        Returns:
            A DataFrame with the columns `request_id`, `row`, `revision`, `reason`, `time`,
            `prediction`, `confidence`, `label` and `by`, and `input.NAME` for each input.
        """
        from sluice.services.labels.ledger_frames import tabulate_reviews

        with self._open_queue(name) as queue:
            rows = tabulate_reviews(queue.read(name, labelled=labelled))
        if queue.rollout:
            rows.attrs["remaining"] = queue.rollout.remaining
        _warn_without_inputs(queue)
        return rows

    @public
    def export_reviews(self, name: str, path: PathLike, *, limit: int | None = None) -> Path:
        """Write the unlabelled rows to a new file, and return its path.

        Args:
            name: The name of the deployment.
            path: A `.csv` file for a spreadsheet, or a `.json` file for Label Studio. The labelling
                configuration for Label Studio is written next to it, as `.xml`.
            limit: The maximum number of rows. Defaults to all.

        Raises:
            InvalidInputError: The file exists or has another extension, or no rows are waiting.
        """
        from sluice.services.review.files import export_rows

        if limit is not None and limit < 1:
            raise InvalidInputError("`limit` must be at least 1, or None", code="InvalidValue")
        file = make_absolute(path)
        with self._open_queue(name) as queue, blame_file():
            export_rows(queue, name, file, limit or 0)
        _warn_without_inputs(queue)
        return file

    @public
    def import_reviews(
        self, path: PathLike, *, by: str = "", correct: bool = False, encoding: str | None = None
    ) -> Submission:
        """Submit the labels in a file from `export_reviews`. Importing a file twice is safe.

        Args:
            path: The completed table, or Label Studio's JSON or JSON-MIN export.
            by: The name of the labeller, for rows that specify none. Defaults to your login name.
            correct: Whether to replace earlier labels that differ.
            encoding: The encoding of a text file that is not UTF-8, such as `utf-16` or `cp1252`.

        Raises:
            InvalidInputError: The file is invalid, and nothing was stored. Or some labels are not
                classes of the model or conflict with earlier ones, and the others were stored.
        """
        from sluice.services.labels.outcomes import submit_labels
        from sluice.services.review.files import drop_disputed, read_labels

        with blame_file():
            given = list(drop_disputed(read_labels(make_absolute(path), by.strip(), encoding)))
        with self._open_queue() as queue:
            try:
                result = submit_labels(
                    queue.ledger, [one.to_label(correct=correct) for one in given]
                )
            except InvalidInputError:
                queue.restore([one.row for one in given])  # some labels were stored
                raise
            queue.restore([one.row for one in given])
        return result

    def _open_queue(self, name: str = "") -> AbstractContextManager["ReviewQueue"]:
        from sluice.services.installation.ledger_access import require_ledger
        from sluice.services.review.queue import open_queue

        require_ledger(self._target)
        return open_queue(self._target, None, name)


def _warn_without_inputs(queue: "ReviewQueue") -> None:
    from sluice.services.messages.notices import warn

    if queue.rollout and not queue.rollout.has_inputs:
        warn(queue.rollout.describe())
