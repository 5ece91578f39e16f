"""Single-table design on DynamoDB: a shop whose every question is one query."""
