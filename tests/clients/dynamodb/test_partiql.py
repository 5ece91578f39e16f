"""PartiQL through boto3: ExecuteStatement, BatchExecuteStatement and ExecuteTransaction."""

from contextlib import closing
from decimal import Decimal
from random import Random

import pytest
from boto3.dynamodb.types import TypeDeserializer, TypeSerializer
from botocore.exceptions import ClientError

from anel.security.roles import Anyone
from tests.kit import aws
from tests.kit.aws import refused

ROWS = [{"p": p, "s": s, "g": f"g{s % 2}", "n": 10 * s} for p in "abc" for s in range(6)]
FAILED = "ConditionalCheckFailedException"
CANCELLED = "TransactionCanceledException"


def plain(item):
    return TypeDeserializer().deserialize({"M": item})


def entry(statement, *parameters, **more):
    values = [TypeSerializer().serialize(each) for each in parameters]
    return {"Statement": statement, **({"Parameters": values} if values else {}), **more}


def run(db, statement, *parameters, **more):
    """Return the items of all pages."""
    request, items = entry(statement, *parameters, **more), []
    while True:
        page = db.execute_statement(**request)
        items += map(plain, page["Items"])
        if "NextToken" not in page:
            return items
        request["NextToken"] = page["NextToken"]


def keys(items):
    return " ".join(f"{item['p']}{item['s']}" for item in items)


@pytest.fixture(scope="module")
def rows(db):
    """A table that holds ROWS, and that no test changes."""
    name = aws.create_table(
        db,
        "partiql.rows",
        types={"p": "S", "s": "N", "g": "S", "n": "N"},
        GlobalSecondaryIndexes=[
            aws.index("by_g", "g", "p s"),
            aws.index("only_keys", "g", projection="KEYS_ONLY"),
        ],
        LocalSecondaryIndexes=[aws.index("by_n", "p", "n")],
    )
    aws.fill(db, name, [TypeSerializer().serialize(row)["M"] for row in ROWS])
    yield f'"{name}"'
    db.delete_table(TableName=name)


def test_an_item_is_inserted_updated_and_deleted(db, table):
    run(
        db,
        f"""insert into {table} value {{'p': 'it''s', 'n': -1.50, 'yes': TRUE, 'no': null, -- all types
            'l': [1, {{'b': ?}}], 'tags': <<'x', 'y'>>, 'where': {{}}}};""",
        b"\0",
    )
    item = {"p": "it's", "n": Decimal("-1.5"), "yes": True, "no": None, "where": {}}
    item |= {"l": [1, {"b": b"\0"}], "tags": {"x", "y"}}
    assert run(db, f"SELECT * FROM {table}") == [item]
    columns = """l[1].b, l[0], "where", absent, l[1]['c']"""
    assert run(db, f"SELECT {columns} FROM {table}") == [{"b": b"\0", "l[0]": 1, "where": {}}]

    update = f"""UPDATE {table} SET n = n + ?, "where".city = 'Uberlândia'
        SET l = list_append(l, [2]) SET tags = set_add(tags, <<'z'>>) REMOVE yes, no
        WHERE p = ? AND no IS NULL AND x IS MISSING RETURNING MODIFIED NEW *"""
    changed = {"n": 0, "where": {"city": "Uberlândia"}, "tags": {"x", "y", "z"}}
    changed["l"] = [*item["l"], 2]
    assert run(db, update, Decimal("1.5"), "it's") == [changed]
    shrink = f"UPDATE {table} SET tags = SET_DELETE(tags, ?) WHERE p = ?"
    assert run(db, shrink, {"x"}, "it's") == []
    deleted = run(db, f"DELETE FROM {table} WHERE p = ? RETURNING ALL OLD *", "it's")
    assert deleted == [{"p": "it's", **changed, "tags": {"y", "z"}}]
    assert run(db, f"SELECT * FROM {table}") == []


def test_writes_depend_on_what_is_stored(db, table):
    insert = f"INSERT INTO {table} VALUE ?"
    run(db, insert, {"p": "a", "n": 1})
    with refused("Duplicate primary key exists in table", "DuplicateItemException"):
        run(db, insert, {"p": "a"})
    with refused(code=FAILED):
        run(db, f"UPDATE {table} SET n = 2 WHERE p = 'missing'")
    with refused(code=FAILED) as caught:
        delete = f"DELETE FROM {table} WHERE p = 'a' AND n > 1"
        run(db, delete, ReturnValuesOnConditionCheckFailure="ALL_OLD")
    assert plain(caught.value.response["Item"]) == {"p": "a", "n": 1}
    with refused("does not exist in the item"):
        run(db, f"UPDATE {table} SET n = absent + 1 WHERE p = 'a'")
    assert (
        run(db, f"DELETE FROM {table} WHERE p = 'missing' AND n = 1 RETURNING ALL OLD *") == []
    )
    assert run(db, f"SELECT * FROM {table}") == [{"p": "a", "n": 1}]


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("WHERE p = 'a' AND s > 1 AND 4 >= s", "a2 a3 a4"),
        ("WHERE p = 'a' AND s BETWEEN 1 AND 3 ORDER BY s DESC", "a3 a2 a1"),
        ("WHERE p = 'a' AND s IN (5, 1, 1) ORDER BY s DESC", "a5 a1"),
        ("WHERE p IN ['a', 'c'] AND s < 2 ORDER BY p DESC, s", "c0 c1 a0 a1"),
        ("WHERE p IN ['b', 'a'] AND s = 2 ORDER BY s", "a2 b2"),
        ("WHERE (p = 'c' AND s = 1) OR (p = 'a' AND s = 4)", "a4 c1"),
        ("WHERE p = 'a' AND s > 3 AND s < 2", ""),
        ("WHERE p = 'a' AND p = 'b'", ""),
        (".by_n WHERE p = 'b' AND n >= 30 ORDER BY n DESC", "b5 b4 b3"),
        (".by_g WHERE g = 'g1' AND p = 'b' AND s > 1 ORDER BY s DESC", "b5 b3"),
        (".by_g WHERE g = 'g0' AND begins_with(p, 'c')", "c0 c2 c4"),
    ],
)
def test_key_conditions_read_only_the_items_that_they_return(db, rows, rest, expected):
    select = f"SELECT * FROM {rows} {rest}"
    assert keys(run(db, select, Limit=2)) == expected
    # Limit counts the items that are looked at, so one more than match must reach the end.
    page = db.execute_statement(Statement=select, Limit=len(expected.split()) + 1)
    assert (keys(map(plain, page["Items"])), "NextToken" in page) == (expected, False)


def condition(random, depth):
    """Return a random condition as PartiQL and as Python."""
    if depth and random.random() < 0.8:
        (a, x), (b, y) = condition(random, depth - 1), condition(random, depth - 1)
        word = random.choice(["AND", "AND", "OR", "AND NOT"])
        return f"({a} {word} {b})", f"({x} {word.lower()} {y})"
    name = random.choice("pppssgn")
    values = [random.choice(ROWS)[name] for _ in range(2)]
    operator = random.choice(["=", "=", "=", "IN", "IN", "NOT IN", "<", ">=", "!="])
    operand = repr(values if "IN" in operator else values[0])
    in_python = "==" if operator == "=" else operator.lower()
    return f"{name} {operator} {operand}", f"{name} {in_python} {operand}"


@pytest.mark.parametrize("index", ["", ".by_g", ".by_n"])
def test_a_select_returns_each_matching_item_once(db, rows, index):
    random = Random(index)
    for _ in range(40):
        where, in_python = condition(random, 2)
        found = run(db, f"SELECT * FROM {rows}{index} WHERE {where}", Limit=7)
        found.sort(key=lambda row: (row["p"], row["s"]))
        assert found == [row for row in ROWS if eval(in_python, {}, row)], where


def test_functions_filter_and_an_index_shows_its_projection(db, rows):
    where = (
        "contains(g, '1') AND size(g) = 2 AND attribute_type(n, 'N') AND n NOT BETWEEN 0 AND 40"
    )
    assert (
        run(db, f"SELECT n FROM {rows} WHERE {where} AND g IS NOT MISSING") == [{"n": 50}] * 3
    )
    shown = run(db, f"SELECT * FROM {rows}.only_keys WHERE g = 'g1' AND p = 'a' AND s = 1")
    assert shown == [{"g": "g1", "p": "a", "s": 1}]


def test_a_next_token_continues_only_its_own_statement_on_any_node(db, other_db, rows):
    select = f"SELECT * FROM {rows} WHERE p = ?"
    page = db.execute_statement(**entry(select, "a", Limit=4, ReturnConsumedCapacity="TOTAL"))
    assert page["ConsumedCapacity"] == {"TableName": "partiql.rows", "CapacityUnits": 0.5}
    token = page["NextToken"]
    assert keys(run(other_db, select, "a", NextToken=token)) == "a4 a5"
    with refused("NextToken does not match request"):
        run(db, select, "b", NextToken=token)
    for wrong in ("é", "AAAA", token[:-8]):
        with refused("Invalid NextToken"):
            run(db, select, "a", NextToken=wrong)


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("SELEC * FROM T", "Expected SELECT or INSERT or UPDATE or DELETE, but found 'SELEC'"),
        ("SELECT * FROM T WHERE p = 'a", "Unclosed quote"),
        ("SELECT * FROM T LIMIT 1", "Expected the end of the statement, but found 'LIMIT'"),
        ("SELECT * FROM T WHERE p = ?", "Number of parameters"),
        ("SELECT * FROM T WHERE p = 1", "data type should match"),
        ("SELECT * FROM T WHERE p = ''", "cannot contain an empty string"),
        (f"SELECT * FROM T WHERE p = '{'x' * 3000}'", "Size of hashkey"),
        ("SELECT * FROM T WHERE upper(g) = 'A'", "function upper is unknown"),
        ("SELECT n, n FROM T", "Duplicate identifiers"),
        ('SELECT * FROM "a b"', "regular expression pattern"),
        ("SELECT * FROM T.nothing", "does not have the specified index"),
        ("SELECT n FROM T.only_keys", "does not project"),
        ("SELECT * FROM T ORDER BY s", "Must have WHERE clause"),
        ("SELECT * FROM T WHERE s = 1 ORDER BY s", "hash key condition in WHERE"),
        ("SELECT * FROM T WHERE p = 'a' ORDER BY n", "must be part of the primary key"),
        ("SELECT * FROM T WHERE p IN ['a', 'b'] ORDER BY s", "Must have hash key in ORDER BY"),
        ("SELECT * FROM T.by_g WHERE g = 'g0' ORDER BY s", "in the order of the key"),
        ("SELECT * FROM T.by_g WHERE g = 'g0' ORDER BY p, s DESC", "one direction"),
        (f"SELECT * FROM T WHERE p IN {list(map(str, range(51)))}", "Too many decomposed"),
        (f"SELECT * FROM T WHERE n IN {list(range(101))}", "too many operands"),
        ("SELECT * FROM T WHERE " + "(" * 4000, "Nesting Levels"),
        ("SELECT * FROM T WHERE " + "NOT " * 2000, "Nesting Levels"),
        ("SELECT * FROM T WHERE " + "size(" * 1500, "Nesting Levels"),
        ("SELECT * FROM T WHERE " + "n = 1 OR " * 200 + "n = 2", "at most 300 operators"),
        ("SELECT * FROM T" + " " * 8192, "length less than or equal to 8192"),
        ("INSERT INTO T VALUE " + "{'a':" * 1500, "Nesting Levels"),
        ("INSERT INTO T VALUE {'p': 'z'}", "Missing the key s"),
        ("INSERT INTO T VALUE {'p': 'z', 's': 1e999}", "Number overflow"),
        ("INSERT INTO T VALUE {'p': 'z', 's': 1, 'x': <<1, 'a'>>}", "A set must have"),
        ("UPDATE T SET n = 1 WHERE p = 'a'", "mandatory equality on all key attributes"),
        ("UPDATE T SET s = 9 WHERE p = 'a' AND s = 1", "part of the key"),
        ("UPDATE T SET n = 1 REMOVE n WHERE p = 'a' AND s = 1", "paths overlap"),
        ("UPDATE T SET x = set_add(y, <<1>>) WHERE p = 'a' AND s = 1", "path that is assigned"),
        ("DELETE FROM T", "mandatory equality"),
        ("DELETE FROM T WHERE p = 'a' AND s = 1 OR s = 2", "mandatory equality"),
        (
            "DELETE FROM T WHERE p = 'a' AND s = 1 RETURNING ALL NEW *",
            "Invalid returning clause",
        ),
        (
            "EXISTS(SELECT * FROM T WHERE p = 'a' AND s = 1)",
            "only be used in ExecuteTransaction",
        ),
    ],
    ids=lambda text: text[:50],
)
def test_a_wrong_statement_is_refused(db, rows, statement, message):
    with refused(message):
        run(db, statement.replace(" T", f" {rows}", 1))


def test_no_damaged_statement_is_a_server_error(db, table):
    random = Random(1)
    statements = [
        f"SELECT a . b [ 0 ] , c FROM {table} WHERE p IN [ 'a' , 'b' ] AND NOT size ( c ) > 1 ORDER BY p DESC",
        f"INSERT INTO {table} VALUE {{ 'p' : 'a' , 'c' : [ - 1 , << 2 >> , NULL ] }}",
        f"UPDATE {table} SET c = list_append ( c , [ 1 ] ) , d = set_add ( d , << 1 >> ) WHERE p = 'a'",
        f"DELETE FROM {table} WHERE p = 'a' AND ( c IS MISSING OR begins_with ( c , 'x' ) ) RETURNING ALL OLD *",
    ]
    words = " ".join(statements).split()
    for _ in range(300):
        damaged = random.choice(statements).split()
        at = random.randrange(len(damaged))
        damaged[at : at + random.randrange(3)] = random.sample(words, random.randrange(2))
        try:
            run(db, " ".join(damaged))
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 400, damaged  # noqa: PT017


def test_each_statement_of_a_batch_has_its_own_outcome(db, table):
    def batch(*entries):
        found = db.batch_execute_statement(Statements=entries)["Responses"]
        return [r["Error"]["Code"] if "Error" in r else plain(r.get("Item", {})) for r in found]

    insert, select = f"INSERT INTO {table} VALUE ?", f"SELECT n FROM {table} WHERE p = ?"
    assert batch(*(entry(insert, {"p": p, "n": 1}) for p in "ab")) == [{}, {}]
    assert batch(
        entry(insert, {"p": "a"}),
        entry(f"UPDATE {table} SET n = 2 WHERE p = 'b' RETURNING ALL NEW *"),
        entry(f"UPDATE {table} SET n = 2 WHERE p = 'c'"),
        entry("DELETE FROM absent WHERE p = 'a'"),
        entry("nonsense"),
    ) == [
        "DuplicateItem",
        {"p": "b", "n": 2},
        "ConditionalCheckFailed",
        "ResourceNotFound",
        "ValidationError",
    ]
    reads = [entry(select, "b"), entry(select, "c"), entry(f"{select} AND n = 2", "a")]
    assert batch(*reads, entry(f"SELECT * FROM {table}")) == [
        {"n": 2},
        {},
        {},
        "ValidationError",
    ]
    with refused("Read and write requests together"):
        batch(entry(select, "a"), entry(insert, {"p": "d"}))
    with refused("contains duplicates"):
        batch(entry(insert, {"p": "d"}), entry(insert, {"p": "d"}))
    assert run(db, select, "d") == []


def test_a_transaction_applies_all_statements_or_none_and_only_once(db, table):
    insert, select = f"INSERT INTO {table} VALUE ?", f"SELECT n FROM {table} WHERE p = ?"
    db.execute_transaction(TransactStatements=[entry(insert, {"p": p, "n": 5}) for p in "abc"])
    transfer = [
        entry(f"UPDATE {table} SET n = n - 3 WHERE p = 'a' AND n >= 3"),
        entry(f"UPDATE {table} SET n = n + 3 WHERE p = 'b'"),
        entry(f"EXISTS(SELECT * FROM {table} WHERE p = 'c' AND n = 5)"),
    ]
    for _ in range(2):
        db.execute_transaction(TransactStatements=transfer, ClientRequestToken=table)
    with refused("[ConditionalCheckFailed, None, DuplicateItem]", CANCELLED):
        db.execute_transaction(TransactStatements=[*transfer[:2], entry(insert, {"p": "c"})])
    with refused("[None, ConditionalCheckFailed]", CANCELLED):
        absent = entry(f"EXISTS({select})", "z")
        db.execute_transaction(TransactStatements=[transfer[1], absent])
    for wrong, message in (
        (entry(select, "a"), "Read and write requests together"),
        (transfer[1], "multiple operations on one item"),
        (entry(f"DELETE FROM {table} WHERE p = 'a' RETURNING ALL OLD *"), "RETURNING clause"),
    ):
        with refused(message):
            db.execute_transaction(TransactStatements=[transfer[1], wrong])
    read = db.execute_transaction(TransactStatements=[entry(select, p) for p in "abz"])
    assert read["Responses"] == [{"Item": {"n": {"N": "2"}}}, {"Item": {"n": {"N": "8"}}}, {}]


def test_every_way_to_write_reaches_the_stream(anel_aws, request):
    url = anel_aws.url
    db = aws.connect(url)
    request.addfinalizer(db.close)
    enabled = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    table = aws.create_table(db, StreamSpecification=enabled)
    run(db, f"INSERT INTO {table} VALUE {{'p': 'a'}}")
    db.batch_execute_statement(Statements=[entry(f"UPDATE {table} SET n = 1 WHERE p = 'a'")])
    db.execute_transaction(TransactStatements=[entry(f"DELETE FROM {table} WHERE p = 'a'")])
    anel_aws.advance(2)  # On a busy machine the sweeper may have to finish the relay.
    arn = db.describe_table(TableName=table)["Table"]["LatestStreamArn"]
    with closing(aws.connect(url, "dynamodbstreams")) as streams:
        (shard,) = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
        iterator = streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )["ShardIterator"]
        records = streams.get_records(ShardIterator=iterator)["Records"]
    assert [record["eventName"] for record in records] == ["INSERT", "MODIFY", "REMOVE"]


@pytest.mark.parametrize(
    ("statement", "needed"),
    [
        ("SELECT * FROM T WHERE p = 'a'", {"SELECT"}),
        ("INSERT INTO T VALUE {'p': ?}", {"MODIFY", "SELECT"}),
        ("UPDATE T SET n = 1 WHERE p = 'a'", {"MODIFY", "SELECT"}),
        ("DELETE FROM T WHERE p = 'b'", {"MODIFY"}),
        ("DELETE FROM T WHERE p = 'b' AND n = 1", {"MODIFY", "SELECT"}),
    ],
)
def test_a_statement_needs_the_same_permissions_in_every_operation(
    db, table, monkeypatch, statement, needed
):
    run(db, f"INSERT INTO {table} VALUE {{'p': 'a'}}")
    granted = set()

    def may(principal, permission, resource):
        return permission in granted and resource.endswith(f"/dynamodb/{table}")

    def request(key):
        return entry(statement.replace(" T ", f" {table} "), *[key] * statement.count("?"))

    with monkeypatch.context() as patch:
        patch.setattr(Anyone, "may", may)
        for lacking in sorted(needed):
            granted = {"MODIFY", "SELECT"} - {lacking}
            with refused(lacking, "AccessDeniedException"):
                db.execute_statement(**request("x"))
            with refused(lacking, "AccessDeniedException"):
                db.execute_transaction(TransactStatements=[request("y")])
            (response,) = db.batch_execute_statement(Statements=[request("z")])["Responses"]
            assert response["Error"]["Code"] == "AccessDenied"
        granted = needed
        db.execute_statement(**request("x"))
        db.execute_transaction(TransactStatements=[request("y")])
        assert (
            "Error" not in db.batch_execute_statement(Statements=[request("z")])["Responses"][0]
        )
