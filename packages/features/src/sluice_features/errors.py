"""The errors of feature views."""

import errno
from typing import Final

from sluice_base.errors import CodedError

NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
"""The values of `OSError.errno` that mean a full disk."""


class FeatureError(CodedError):
    """Base class. The message names the view or table, the cause and the remedy."""

    def __init__(self, message: str, *, code: str = "", without_data: str = "") -> None:
        super().__init__(message, code=code)
        self.without_data = without_data or message
        """The message without cell values, for tables with personal data."""
