"""Externally trained models. Their files are kept unchanged and loaded by flavour."""
