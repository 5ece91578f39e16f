"""Experiments on the papers behind Anel; `anel.lab.catalogue` lists them."""
