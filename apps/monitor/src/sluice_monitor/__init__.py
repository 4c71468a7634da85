"""Monitors deployed models for drift and decay, and manages incidents and retraining."""
