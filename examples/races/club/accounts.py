"""Each email address has one account."""

from uuid import uuid4


def sign_up(cql, email):
    if cql.execute("SELECT id FROM emails WHERE email = %s", [email]).one():
        raise ValueError(f"{email} is taken")
    account = uuid4()
    cql.execute("INSERT INTO emails (email, id) VALUES (%s, %s)", [email, account])
    cql.execute("INSERT INTO accounts (id, email) VALUES (%s, %s)", [account, email])
    return account
