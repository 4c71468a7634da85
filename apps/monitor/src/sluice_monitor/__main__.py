"""Entry point of the monitor process in a cluster: `python -m sluice_monitor`."""

import sys

from sluice_monitor.server.main import main

sys.exit(main())
