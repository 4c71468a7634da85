"""API types and controller helpers that the operator and the monitor share."""
