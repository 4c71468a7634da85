"""Masks the IDs of subjects in reasons and notes, or names the places that keep them."""
