"""The process that runs local mode."""
