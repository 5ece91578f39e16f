"""Numbers the events of a stream."""


def append(cql, stream, event):
    last = cql.execute("SELECT max(number) FROM events WHERE stream = %s", [stream]).one()[0]
    number = (last or 0) + 1
    insert = "INSERT INTO events (stream, number, event) VALUES (%s, %s, %s)"
    cql.execute(insert, [stream, number, event])
    return number
