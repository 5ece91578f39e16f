"""Experiments on unstructured and self-organising overlays."""
