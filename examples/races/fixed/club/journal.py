"""Numbers the events of a stream."""


class ConflictError(Exception):
    """Another writer has appended an event meanwhile."""


def append(cql, stream, event):
    last = cql.execute("SELECT max(number) FROM events WHERE stream = %s", [stream]).one()[0]
    number = (last or 0) + 1
    insert = "INSERT INTO events (stream, number, event) VALUES (%s, %s, %s) IF NOT EXISTS"
    if not cql.execute(insert, [stream, number, event]).was_applied:
        raise ConflictError(stream)
    return number
