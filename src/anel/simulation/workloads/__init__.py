"""What simulated clients and operators do during a storm."""
