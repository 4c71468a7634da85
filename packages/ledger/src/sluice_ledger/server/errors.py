"""Errors that reject an entire request, with a status, a message and a retry delay."""

RETRY_SECONDS = 2
"""The retry delay when the ledger cannot store a request."""


class HttpError(Exception):
    """Aborts a request with this error response."""

    def __init__(self, status: int, error: str, retry_after: int = 0, *, code: str) -> None:
        """Take `retry_after` in seconds. If it is 0, the header is omitted."""
        super().__init__(error)
        self.status = status
        self.error = error
        self.code = code
        self.headers = {"retry-after": str(retry_after)} if retry_after else {}
        if status == 401:  # noqa: PLR2004 - reads better than its name
            self.headers["www-authenticate"] = "Bearer"
