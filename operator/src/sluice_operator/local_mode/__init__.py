"""Local mode (`sluice up`), which runs the operator core on a directory instead of a cluster."""
