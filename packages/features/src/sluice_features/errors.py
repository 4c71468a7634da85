"""The errors of feature views."""

import errno
from collections.abc import Mapping
from typing import Final

from sluice_base.errors import CodedError
from sluice_base.text import get_text

NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
"""The values of `OSError.errno` that mean a full disk."""


class FeatureError(CodedError):
    """Base class. The message names the view or table, the cause and the remedy."""

    def __init__(
        self,
        message: str,
        *,
        code: str = "",
        hint: str = "",
        without_data: str = "",
        params: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(message, code=code, hint=hint, params=params)
        self.without_data = without_data or get_text(self)
        """The message without cell values, for tables with personal data."""
