"""Each email address has one account."""

from uuid import uuid4


def sign_up(cql, email):
    account = uuid4()
    claim = "INSERT INTO emails (email, id) VALUES (%s, %s) IF NOT EXISTS"
    if not cql.execute(claim, [email, account]).was_applied:
        raise ValueError(f"{email} is taken")
    cql.execute("INSERT INTO accounts (id, email) VALUES (%s, %s)", [account, email])
    return account
