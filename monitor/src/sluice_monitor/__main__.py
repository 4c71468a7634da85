"""`python -m sluice_monitor`: the monitor's process in a cluster."""

import sys

from sluice_monitor.server.main import main

sys.exit(main())
