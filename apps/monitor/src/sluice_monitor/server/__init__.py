"""The monitor as a process: settings, leader election, probes and metrics."""
