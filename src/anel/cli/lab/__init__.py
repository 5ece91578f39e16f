"""Commands that run experiments and simulations."""
