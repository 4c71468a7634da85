"""The default and the limit of each option that both the command line and the Python API offer.

Help and completion read this module, so it imports nothing slow.
"""

from pathlib import Path
from typing import Final

PROJECT_FILE: Final = Path("sluice.yaml")
HOST: Final = "127.0.0.1"
PORT: Final = 9000
ALIAS: Final = "challenger"
NAMESPACE: Final = "sluice"
RELEASE: Final = "sluice"
LATEST_BACKUP: Final = "latest"
VERIFY_METHOD: Final = "auto"
FEAST_FOLDER: Final = "feature_repo"
PRUNE_UNUSED_FOR: Final = "7d"
GC_OLDER_THAN: Final = "30d"
PLAN_LABEL_COVERAGE: Final = 1.0
PLAN_LABEL_DELAY: Final = "0s"

# Rehearsals
RATE: Final = 20.0
ERROR_RATE: Final = 0.005
SLOW_RATE: Final = 0.01
ACCURACY: Final = 0.9
DISAGREEMENT: Final = 0.05
MEAN_ERROR: Final = 1.0
PREVALENCE: Final = 0.02
RECALL: Final = 0.5
AUC: Final = 0.8
LABEL_DELAY: Final = "1h"
PROFILE: Final = "flat"
SEED: Final = 1
JOBS: Final = 0

MINIMUM: Final = {"runs": 1, "seed": 0, "jobs": 0, "keep": 1}
"""The lowest valid value of each count."""
