"""The parts of a controller process that the operator and the monitor share."""
