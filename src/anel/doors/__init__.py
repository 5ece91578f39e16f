"""The protocols that clients speak, and the programs that they run at the leaders of partitions."""
