"""The operator under simulated traffic and faults."""
