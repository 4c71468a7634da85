"""Objects and schemas for testing validation."""
