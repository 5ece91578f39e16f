"""Changes one attribute of a profile."""


def rename(table, user, name):
    _set(table, user, "name", name)


def move(table, user, city):
    _set(table, user, "city", city)


def _set(table, user, attribute, value):
    table.update_item(
        Key={"id": user},
        UpdateExpression="SET #attribute = :value",
        ExpressionAttributeNames={"#attribute": attribute},
        ExpressionAttributeValues={":value": value},
    )
