"""The routes behind the console: statistics, request traces, data views and queries."""
