"""Models that were trained elsewhere: their files stay as they are, and are loaded by flavour."""
