"""Running the `sluice` command and checking its output."""
