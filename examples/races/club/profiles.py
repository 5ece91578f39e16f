"""Changes one attribute of a profile."""


def rename(table, user, name):
    profile = table.get_item(Key={"id": user}, ConsistentRead=True)["Item"]
    table.put_item(Item=profile | {"name": name})


def move(table, user, city):
    profile = table.get_item(Key={"id": user}, ConsistentRead=True)["Item"]
    table.put_item(Item=profile | {"city": city})
