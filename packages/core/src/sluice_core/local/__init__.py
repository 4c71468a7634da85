"""Child processes in local mode."""
