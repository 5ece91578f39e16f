"""DynamoDB's expressions: parsed into trees at the door, evaluated where the item is."""
