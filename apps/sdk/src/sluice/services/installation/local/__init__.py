"""Controls local mode from another process."""
