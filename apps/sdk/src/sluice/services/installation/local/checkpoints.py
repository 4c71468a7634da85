"""The files in which local mode keeps checkpoints of the audit log."""

import os
from pathlib import Path
from typing import Final

CHECKPOINT_FILE: Final = Path("audit", "checkpoints")
COPY_VARIABLE: Final = "SLUICE_AUDIT_CHECKPOINTS"
"""Names a second file to which local mode appends each checkpoint."""


def list_checkpoint_files(home: Path) -> list[Path]:
    """Return the file in the state directory, and then the user's copy."""
    named = os.environ.get(COPY_VARIABLE)
    return [home / CHECKPOINT_FILE, *([Path(named).expanduser()] if named else [])]
