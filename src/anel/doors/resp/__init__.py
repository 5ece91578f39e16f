"""The Redis door: RESP2 and RESP3. `pyproject.toml` lists its layers, from the top."""
