"""The checks of `sluice doctor` that precede an upgrade."""
