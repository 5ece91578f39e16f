"""INSERT, UPDATE, DELETE and BATCH, with and without conditions."""
