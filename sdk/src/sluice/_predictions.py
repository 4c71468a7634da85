"""Online predictions, labels and events."""

import time
from typing import TYPE_CHECKING, Any, Final

from sluice_client.results import Submission

from sluice._base import ClientBase
from sluice._boundary import public

if TYPE_CHECKING:
    import pandas as pd

_RECORDING_SECONDS: Final = 1.0
"""A model server records a prediction within this time, unless it is overloaded."""


class Predictions(ClientBase):
    """The methods of `Client` for online predictions, labels and events."""

    _recorded_at = 0.0
    """When the ledger should have this client's latest predictions, on the monotonic clock."""

    @public
    def predict(
        self,
        name: str,
        table: Any,
        *,
        probabilities: bool = False,
        id_column: str | None = None,
        user_column: str | None = None,
        token: str | None = None,
        timeout: float = 30.0,
    ) -> "pd.DataFrame":
        """Request a prediction for each row of a table from a deployment.

        Each row is one request, which a rollout routes and counts like any other. Use batch
        prediction for large tables, and `Predictor` in an application.

        Args:
            name: The name of the deployment.
            table: A pandas or Polars DataFrame, or an Arrow table. It may have columns that the
                model does not use, such as the target.
            probabilities: Whether to add a column with the probability of each class.
            id_column: A column with a unique request ID for each row. Defaults to random IDs.
            user_column: A column with the end user, who stays on one revision during a rollout.
            token: An API token or a JWT, if the deployment needs one. Defaults to `SLUICE_TOKEN`.
            timeout: The seconds to wait for each row.

        Returns:
            A DataFrame with the table's index, and the columns `prediction`, `revision` and
            `request_id`. Depending on the model, it also has `confidence`, or `lower` and `upper`.

        Raises:
            InvalidInputError: A column is missing, or a value is invalid.
            NotFoundError: The deployment does not exist.
            AccessError: The token is missing or invalid.
            UnavailableError: The deployment is not running, or is overloaded.
        """
        from sluice.services.frames import to_frame
        from sluice.services.online_prediction import RequestOptions, predict_rows

        options = RequestOptions(
            id_column=id_column,
            user_column=user_column,
            probabilities=probabilities,
            token=token,
            timeout=timeout,
        )
        result = predict_rows(self._target, name, to_frame(table, "table"), options)
        self._recorded_at = time.monotonic() + _RECORDING_SECONDS
        return result

    @public
    def label(
        self, request_id: Any, label: Any, *, row: Any = 0, correct: bool = False, by: str = ""
    ) -> Submission:
        """Submit the true outcomes of predictions. Submitting a label twice is safe.

        Each of `request_id`, `label` and `row` can be one value, a list, an array or a Series. Two
        Series are matched by index, and anything else by position. Missing values are skipped with
        a warning. A label without a prediction is stored with a warning, after up to 3 seconds.

        Args:
            request_id: The IDs of the requests, such as `result.request_id`.
            label: Classes of the model, or numbers for a regression.
            row: The zero-based position in a request with several rows.
            correct: Whether to replace earlier labels that differ.
            by: The name of the labeller.

        Raises:
            InvalidInputError: The arguments cannot be matched, and nothing was stored. Or some
                labels are not classes of the model or conflict with earlier ones, and the others
                were stored.
        """
        from sluice.services.ledger_access import open_target_ledger
        from sluice.services.outcomes import build_labels, submit_labels

        labels = build_labels(request_id, label, row, correct=correct, by=by)
        with open_target_ledger(self._target, "label") as ledger:
            return submit_labels(ledger, labels)

    @public
    def event(
        self, request_id: Any, name: str, value: Any = 1.0, *, event_id: Any = None, row: Any = 0
    ) -> Submission:
        """Submit business events that followed predictions, for a `BusinessKPI` gate.

        The arguments are matched as in `label`. Submitting an event twice is safe.

        Args:
            request_id: The IDs of the requests.
            name: The event name that the gate uses, such as `purchase`.
            value: The value of each event, such as the revenue.
            event_id: A unique ID for each event. The default is derived from the request and
                `name`, so specify IDs if a later call can add events to the same requests.
            row: The zero-based position in a request with several rows.

        Raises:
            InvalidInputError: The arguments cannot be matched, a value is not a number, or an
                event conflicts with an earlier one.
        """
        from sluice.services.ledger_access import open_target_ledger
        from sluice.services.outcomes import build_events, submit_events

        events = build_events(request_id, name, value, row, event_id)
        with open_target_ledger(self._target, "label") as ledger:
            time.sleep(max(self._recorded_at - time.monotonic(), 0))  # avoids a false warning
            return submit_events(ledger, events, has_ids=event_id is not None)
