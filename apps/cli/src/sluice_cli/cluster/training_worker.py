"""The program of a training Job. Clients of every release start it by this name."""

import sys
from pathlib import Path

from sluice.services.training.worker import main

if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
