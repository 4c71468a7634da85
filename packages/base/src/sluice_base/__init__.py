"""The basics that all packages of Sluice share."""
