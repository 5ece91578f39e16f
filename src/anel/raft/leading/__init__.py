"""How a leader paces its entries and pages by distance, and chooses its successor."""
