"""The API types of `sluice.dev`. No other module names an API version."""
