"""Run and lint the workflows of `sluice init --ci`."""
