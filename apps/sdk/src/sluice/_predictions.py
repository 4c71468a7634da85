"""Online predictions."""

import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

from sluice._base import PathLike
from sluice._boundary import public
from sluice._ledger import Outcomes, blame_file, locate_table
from sluice._options import Seconds, to_seconds

if TYPE_CHECKING:
    import pandas as pd
    from sluice_client import LogStats, PredictionLogger

_RECORDING_SECONDS: Final = 1.0
"""A model server records a prediction within this time, unless it is overloaded."""
_LOGGERS: Final[dict[str, "PredictionLogger"]] = {}
"""One for each installation. A client holds none itself, so that it can be pickled."""


class Predictions(Outcomes):
    """The methods of `Client` for online predictions."""

    @public
    def predict(
        self,
        name: str,
        table: Any,
        *,
        probabilities: bool = False,
        reasons: bool = False,
        id_column: str | None = None,
        user_column: str | None = None,
        subject_column: str | None = None,
        missing: Sequence[str] | None = None,
        token: str | None = None,
        timeout: Seconds = 30.0,
    ) -> "pd.DataFrame":
        """Request a prediction for each row of a table from a deployment.

        Each row is one request, which a rollout routes and counts like any other. Use batch
        prediction for large tables, and `sluice_client.Predictor` in an application.

        Args:
            name: The name of the deployment.
            table: A pandas or Polars DataFrame, or an Arrow table. It may have columns that the
                model does not use, such as the target.
            probabilities: Whether to add a column with the probability of each class.
            reasons: Whether to add a column with the contribution of each input. They are
                computed in this process, which needs access to the model's package.
            id_column: A column with a unique request ID for each row. Defaults to random IDs.
            user_column: A column with the end user, who stays on one revision during a rollout.
            subject_column: A column with the person that each row is about, for `Client.erase`.
                Defaults to the `subject` of the model's project.
            missing: The strings that mean a missing value, like `source.missing` in the project.
                Defaults to those of training, such as `NA`.
            token: An API token or a JWT, if the deployment needs one. Defaults to `SLUICE_TOKEN`.
            timeout: The seconds to wait for each row, and in local mode for a model server that is
                still starting.

        Returns:
            A DataFrame with the table's index, and the columns `prediction`, `revision` and
            `request_id`. Depending on the model, it also has `confidence`, or `lower` and `upper`.

        Raises:
            InvalidInputError: A column is missing, or a value is invalid.
            NotFoundError: The deployment does not exist.
            AccessError: The token is missing or invalid.
            UnavailableError: The deployment is not running, or is overloaded.
        """
        from sluice.services.serving.online_prediction import RequestOptions, predict_rows
        from sluice.services.tables.frames import to_frame

        options = RequestOptions(
            id_column=id_column,
            user_column=user_column,
            subject_column=subject_column,
            probabilities=probabilities,
            reasons=reasons,
            missing=[missing] if isinstance(missing, str) else missing,
            token=token,
            timeout=to_seconds(timeout, "timeout")
            if isinstance(timeout, str | timedelta)
            else timeout,
        )
        result = predict_rows(self._target, name, to_frame(table, "table"), options)
        self._recorded_at = time.monotonic() + _RECORDING_SECONDS
        return result

    def log(
        self,
        name: str,
        *,
        version: str | int,
        request_id: Any,
        prediction: Any = ...,
        score: Any = None,
        mirrored: Any = False,
        user: Any = None,
        context: Mapping[str, Any] | None = None,
    ) -> None:
        """Buffer predictions for a deployment in log-only mode, and send them in the background.

        The arguments are those of `sluice_client.PredictionLogger.log`. Arrays match by position.
        """
        self._find_logger().log(
            name,
            version=version,
            request_id=request_id,
            prediction=prediction,
            score=score,
            mirrored=mirrored,
            user=user,
            context=context,
        )

    @public
    def import_logs(
        self,
        name: str,
        path: PathLike,
        *,
        version: str | int = "",
        mirrored: bool = False,
        id_column: str = "request_id",
        prediction: str = "",
        score: str = "",
        encoding: str | None = None,
    ) -> "LogStats":
        """Log a table of predictions for a deployment in log-only mode, like `sluice ledger log`.

        Args:
            name: The name of the deployment.
            path: A file, folder, glob pattern or URL, in any format that training reads. The table
                has `request_id`, a prediction or a score, and optionally `version`, `mirrored`,
                `row` and `user`.
            version: The version of the rows that name none.
            mirrored: Whether the rows without `mirrored` were discarded instead of being used.
            id_column: The column with the request IDs.
            prediction: The column with the predictions.
            score: The column with the probabilities. If you name neither column, `prediction` and
                `score` are read. Otherwise, only the named ones are read.
            encoding: The encoding of a text file that is not UTF-8, such as `utf-16` or `cp1252`.

        Raises:
            InvalidInputError: A line is invalid, and nothing was stored. Or some rows were
                rejected, and the others were stored.
            SluiceError: Sluice is unavailable, or no manifest names the deployment or a version.
        """
        from sluice.services.labels.log_table import LogTable, log_table

        table = LogTable(
            path=locate_table(path),
            version=str(version),
            mirrored=mirrored,
            id_column=id_column,
            prediction=prediction,
            score=score,
            encoding=encoding,
        )
        with blame_file():
            return log_table(self._target, name, table)

    @public
    def flush_logs(self, timeout: Seconds = 30.0) -> "LogStats":
        """Wait until the logs are sent, for at most `timeout` seconds, and return their counts."""
        return self._find_logger().flush(to_seconds(timeout, "timeout"))

    def _find_logger(self) -> "PredictionLogger":
        return _LOGGERS.get(repr(self)) or self._create_logger()

    @public
    def _create_logger(self) -> "PredictionLogger":
        from sluice.services.labels.logger import InstallationLogger

        return _LOGGERS.setdefault(repr(self), InstallationLogger(self._target))
