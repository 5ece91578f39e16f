"""Under test: public objects, on a ring with passwords and default settings (CORRECTNESS 30)."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from anel.doors.aws.s3 import control, routes
from tests.clients.s3.kit.closed_ring import closed_ring, new_key, role
from tests.clients.s3.kit.policies import allow, policy, public_read
from tests.clients.s3.kit.raw import post_form, send
from tests.kit import aws

DENIED = "AccessDenied"
EVERYONE = {"Type": "Group", "URI": "http://acs.amazonaws.com/groups/global/AllUsers"}


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    with closed_ring(tmp_path_factory.mktemp("closed")) as ring:
        yield ring


@pytest.fixture(scope="module")
def s3(closed):
    with closing(aws.connect(closed.url, "s3", key=closed.key)) as client:
        yield client


@pytest.fixture
def url(closed, bucket):
    return f"{closed.url}/{bucket}"


def client_with(closed, name, rights):
    role(closed, "add", name, "--password-file", str(closed.data.parent / "password"))
    role(closed, "grant", name, rights, "--on", "s3-bucket:bucket-*")
    return closing(aws.connect(closed.url, "s3", key=new_key(closed, name)))


def block(s3, bucket, *names):
    settings = dict.fromkeys(names, True)
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=settings)


def test_an_unauthenticated_client_gets_no_operation_but_those_that_the_policy_names(
    closed, s3, bucket, url
):
    s3.put_object(Bucket=bucket, Key="key", Body=b"logo", Tagging="secret=1")

    def served():
        found = set()
        for (method, level, name), operation in routes.ROUTES.items():
            target = url + "/key" * (level == routes.OBJECT) + f"?{name}" * bool(name)
            if operation is routes.POST_OBJECT:
                replies = [post_form({"url": url, "fields": {"key": "key"}}, b"")]
            else:
                copy = {"x-amz-copy-source": f"{bucket}/key"}
                replies = [send(method, target, headers=each) for each in ({}, copy)]
            found |= {operation.name for reply in replies if reply.status != 403}
        tags = f"{closed.url}/v20180820/tags/arn:aws:s3:::{bucket}"
        for method in control.OPERATIONS:
            assert send(method, tags, headers={"x-amz-account-id": "0" * 12}).code == DENIED
        assert (
            send("GET", f"http://s3.localhost:{closed.url.rpartition(':')[2]}/").status != 200
        )
        return found

    assert served() == set()
    for action, resource, operations in (
        ("s3:GetObject", f"{bucket}/*", {"GetObject", "HeadObject"}),
        ("s3:ListBucket", bucket, {"ListObjects", "ListObjectsV2", "HeadBucket"}),
        ("s3:GetBucketLocation", bucket, {"GetBucketLocation"}),
    ):
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(allow(action, resource)))
        assert served() == operations
    s3.delete_bucket_policy(Bucket=bucket)
    assert served() == set()
    s3.put_object_acl(Bucket=bucket, Key="key", ACL="public-read")
    assert served() == {"GetObject", "HeadObject"}
    got = send("GET", f"{url}/key")
    assert (got.body, got.headers["x-amz-tagging-count"]) == (b"logo", None)


def test_no_spelling_of_a_key_leaves_the_public_prefix(closed, s3, bucket, url):
    private = ("secret", "pub", "public/a", "Pub/a", "/pub/a", "x/pub/a", "pub%2Fa", "logo2")
    for key in (*private, "pub/a", "pub/a b+é", "logo"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"secret" if key in private else b"open")
    reads = [allow("s3:GetObject", f"{bucket}/{each}") for each in ("pub/*", "logo")]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(*reads))
    virtual = f"http://{bucket}.localhost:{closed.url.rpartition(':')[2]}"
    for base in (url, virtual):
        for path in ("pub/a", "pub%2Fa", "%70ub/a", "pub/a%20b+%C3%A9", "logo?versionId=null"):
            assert send("GET", f"{base}/{path}").body == b"open", path
        for path in (
            *("secret", "pub", "public/a", "Pub/a", "/pub/a", "x/pub/a", "pub%252Fa", "logo2"),
            *("pub/../secret", "pub/%2E%2E/secret", "pub%2F..%2Fsecret", "pub/..%5Csecret"),
            *("secret?prefix=pub/", "secret?partNumber=1", "secret%00pub/a", "secret;pub/a"),
            *("./pub/../secret", "pub/absent", "absent", "?prefix=pub/"),
        ):
            assert send("GET", f"{base}/{path}").code == DENIED, path


def test_a_refusal_reveals_nothing(closed, s3, bucket, url):
    etag = s3.put_object(Bucket=bucket, Key="secret", Body=b"x")["ETag"]
    s3.put_bucket_policy(Bucket=bucket, Policy=public_read(bucket, "pub/*"))
    conditions = ({}, {"If-None-Match": etag}, {"If-Match": "other"}, {"Range": "bytes=5-"})
    replies = [send("GET", f"{url}/secret", headers=each) for each in conditions]
    replies += (send("GET", each) for each in (f"{url}/absent", f"{url}x/key", f"{url}x", url))
    assert len({(r.status, r.body.partition(b"<RequestId>")[0]) for r in replies}) == 1
    assert replies[0].code == DENIED


def test_a_listing_is_public_for_the_prefixes_of_its_condition(s3, bucket, url):
    for key in ("pub/a", "one/a", "secret"):
        s3.put_object(Bucket=bucket, Key=key)
    statements = [
        allow("s3:ListBucket", bucket, Condition={operator: {"s3:prefix": prefix}})
        for operator, prefix in (("StringLike", "pub/*"), ("StringEquals", ["one/"]))
    ]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(*statements))
    for query in ("prefix=pub/", "prefix=pub/a&list-type=2", "prefix=one/&marker=a"):
        assert send("GET", f"{url}?{query}").body.count(b"<Key>") == 1
    for query in ("", "prefix=pub", "prefix=one/a", "prefix=pub/&prefix=", "max-keys=0"):
        assert send("GET", f"{url}?{query}").code == DENIED
    assert send("GET", f"{url}/pub/a").code == DENIED
    assert send("GET", f"{url}/pub/absent").code == "NoSuchKey"


def test_nothing_stays_public_in_a_bucket_that_is_created_anew(s3, bucket, place, url):
    s3.create_bucket(Bucket=bucket, ACL="public-read")
    s3.put_bucket_policy(Bucket=bucket, Policy=public_read(bucket))
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == public_read(bucket)
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"] == {"IsPublic": True}
    assert send("GET", url).status == 200
    s3.delete_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket)
    for number in range(40):  # Folders in most shards.
        s3.put_object(Bucket=bucket, Key=f"{number}/key")
        assert send("GET", f"{url}/{number}/key").code == DENIED
    assert send("GET", url).code == DENIED
    with aws.refused(code="NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)


def test_an_acl_belongs_to_one_write(s3, bucket, place, url):
    def is_public(key="key"):
        grants = s3.get_object_acl(Bucket=bucket, Key=key)["Grants"]
        is_listed = {"Grantee": EVERYONE, "Permission": "READ"} in grants
        assert send("GET", f"{url}/{key}").status == (200 if is_listed else 403)
        return is_listed

    s3.put_object(**place, ACL="public-read")
    s3.put_object_tagging(**place, Tagging={"TagSet": []})
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=place)
    s3.copy_object(Bucket=bucket, Key="shared", CopySource=place, ACL="public-read")
    assert (is_public(), is_public("copy"), is_public("shared")) == (True, False, True)
    acl = {name: s3.get_object_acl(**place)[name] for name in ("Owner", "Grants")}
    s3.put_object(**place)
    assert not is_public()
    s3.put_object_acl(**place, AccessControlPolicy=acl)
    assert is_public()
    s3.put_object_acl(**place, ACL="private")
    assert not is_public()
    acl["Grants"].append({"Grantee": EVERYONE, "Permission": "WRITE"})
    with aws.refused("A grant other than", "NotImplemented"):
        s3.put_object_acl(**place, AccessControlPolicy=acl)

    upload = place | {
        "UploadId": s3.create_multipart_upload(**place, ACL="public-read")["UploadId"]
    }
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1)["ETag"]}]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    fields = {"acl": "public-read"}
    post_form(s3.generate_presigned_post(bucket, "posted", fields, [fields]), b"")
    assert (is_public(), is_public("posted")) == (True, True)


def test_the_holder_of_a_url_or_a_form_cannot_add_an_acl(s3, bucket, place, url):
    put = s3.generate_presigned_url("put_object", place)
    assert send("PUT", put, b"", {"x-amz-acl": "public-read"}).status == 403
    assert send("PUT", f"{put}&x-amz-acl=public-read", b"").status == 403
    assert (
        post_form(s3.generate_presigned_post(bucket, "key"), b"", acl="public-read").status
        == 403
    )
    assert send("PUT", put, b"", {"acl": "public-read"}).status == 200  # It is not signed.
    assert send("GET", f"{url}/key").code == DENIED


def test_an_unauthenticated_client_cannot_override_the_headers_of_an_answer(s3, place, url):
    s3.put_object(**place, ACL="public-read")
    for name in ("content-type", "content-disposition", "cache-control"):
        assert send("GET", f"{url}/key?response-{name}=x").code == "InvalidRequest"
    assert s3.get_object(**place, ResponseContentType="a/b")["ContentType"] == "a/b"


def test_only_a_role_that_may_grant_makes_something_public(closed, s3, bucket, place, url):
    s3.put_object(**place)

    def attempts(client):
        return (
            lambda: client.put_bucket_policy(Bucket=bucket, Policy=public_read(bucket)),
            lambda: client.put_bucket_acl(Bucket=bucket, ACL="public-read"),
            lambda: client.put_object_acl(**place, ACL="public-read"),
            lambda: client.put_object(**place, ACL="public-read"),
            lambda: client.copy_object(
                Bucket=bucket, Key="b", CopySource=place, ACL="public-read"
            ),
            lambda: client.create_multipart_upload(**place, ACL="public-read"),
            lambda: client.create_bucket(Bucket=f"{bucket}-new", ACL="public-read"),
        )

    with (
        client_with(closed, "writer", "create,alter,drop,select,modify") as writer,
        client_with(closed, "blind", "create,alter,modify,authorize") as blind,
        client_with(closed, "granter", "create,alter,select,modify,authorize") as granter,
    ):
        for client, lacking in ((writer, "AUTHORIZE"), (blind, "SELECT")):
            for attempt in attempts(client):
                with aws.refused(lacking, DENIED):
                    attempt()
        with aws.refused(code="404"):
            s3.head_bucket(Bucket=f"{bucket}-new")
        with aws.refused("SELECT", DENIED):
            blind.get_object(**place)
        for attempt in attempts(granter):
            attempt()
        assert blind.get_object(**place)["ContentLength"] == 0  # As anyone may.
        block(writer, bucket, "IgnorePublicAcls", "RestrictPublicBuckets")
        with aws.refused("AUTHORIZE", DENIED):
            writer.delete_public_access_block(Bucket=bucket)
        assert send("GET", f"{url}/key").code == DENIED


def test_each_setting_of_the_public_access_block_blocks(s3, bucket, place, url):
    block(s3, bucket, "BlockPublicAcls", "BlockPublicPolicy")
    with aws.refused("BlockPublicPolicy", DENIED):
        s3.put_bucket_policy(Bucket=bucket, Policy=public_read(bucket))
    for put, target in ((s3.put_object, place), (s3.put_bucket_acl, {"Bucket": bucket})):
        with aws.refused("BlockPublicAcls", DENIED):
            put(**target, ACL="public-read")

    block(s3, bucket, "IgnorePublicAcls")
    s3.put_object(**place, ACL="public-read")
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    s3.put_object(Bucket=bucket, Key="pub/a")
    s3.put_bucket_policy(Bucket=bucket, Policy=public_read(bucket, "pub/*"))

    def statuses():
        return [send("GET", url + path).status for path in ("/key", "", "/pub/a")]

    assert statuses() == [403, 403, 200]
    block(s3, bucket, "RestrictPublicBuckets")
    assert statuses() == [200, 200, 403]
    s3.delete_public_access_block(Bucket=bucket)
    assert statuses() == [200, 200, 200]
    rules = [{"ObjectOwnership": "BucketOwnerEnforced"}]
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": rules})
    assert statuses() == [403, 403, 200]
    with aws.refused(code="AccessControlListNotSupported"):
        s3.put_object(**place, ACL="public-read")


def test_a_block_holds_against_a_policy_that_is_put_at_the_same_time(s3, bucket, place, url):
    s3.put_object(**place)
    with ThreadPoolExecutor(2) as pool:
        for _ in range(10):
            s3.delete_bucket_policy(Bucket=bucket)
            s3.delete_public_access_block(Bucket=bucket)
            changes = [
                pool.submit(s3.put_bucket_policy, Bucket=bucket, Policy=public_read(bucket)),
                pool.submit(block, s3, bucket, "RestrictPublicBuckets"),
            ]
            for change in changes:
                change.result()
            assert send("GET", f"{url}/key").code == DENIED


@pytest.mark.parametrize("acl", [{"ACL": "private"}, {}])
def test_creating_a_bucket_again_resets_its_acl(closed, s3, bucket, url, acl):
    s3.create_bucket(Bucket=bucket, ACL="public-read")
    with aws.refused(code="BucketAlreadyOwnedByYou"):
        s3.create_bucket(Bucket=bucket, ObjectOwnership="BucketOwnerEnforced")
    name = f"creator{len(acl)}"
    with client_with(closed, name, "CREATE") as creator, aws.refused("ALTER", DENIED):
        creator.create_bucket(Bucket=bucket, **acl)
    assert send("GET", url).status == 200
    s3.create_bucket(Bucket=bucket, **acl)
    assert send("GET", url).code == DENIED


def test_any_other_policy_is_refused_by_name(s3, bucket, place, url):
    s3.put_object(**place)
    read = allow("s3:GetObject", f"{bucket}/*")
    prefix = {"StringLike": {"s3:prefix": "a*"}}
    for change, reason in (
        ({"Effect": "Deny"}, "Deny"),
        ({"Condition": {"Bool": {"aws:SecureTransport": True}}}, "a Condition"),
        ({"Condition": prefix}, "a Condition"),
        ({"Principal": {"AWS": "arn:aws:iam::000000000000:user/ana"}}, "a Principal"),
        ({"NotResource": "arn:aws:s3:::a/b"}, "NotResource"),
        ({"Action": ["s3:GetObject", "s3:PutObject"]}, "s3:PutObject"),
        ({"Action": "s3:Get*"}, "the action s3:Get"),
        ({"Resource": "*"}, "wildcard"),
        ({"Resource": f"arn:aws:s3:::{bucket}/*.jpg"}, "wildcard"),
        ({"Resource": f"arn:aws:s3:::{bucket}/${{aws:username}}/*"}, "variable"),
    ):
        with aws.refused(reason, "NotImplemented"):
            s3.put_bucket_policy(Bucket=bucket, Policy=policy(read, read | change))
    for text in (
        *("{", "{}", "[" * 5_000, policy(), policy(read | {"Sid": "\ud800"})),
        *(policy(read | {"Efect": "Deny"}), policy(read | {"Action": [1]})),
        policy(read).replace('"Effect"', '"Effect": "Deny", "Effect"'),
        policy(read).replace('"Statement"', r'"St\u0061tement": [], "Statement"'),
        *(public_read(f"{bucket}x"), policy(allow("s3:GetObject", bucket))),
    ):
        with aws.refused(code="MalformedPolicy"):
            s3.put_bucket_policy(Bucket=bucket, Policy=text)
    assert send("GET", f"{url}/key").code == DENIED


def test_a_policy_that_is_stored_without_effect_grants_nothing(anel_aws):
    s3, read = aws.connect(anel_aws.url, "s3"), allow("s3:GetObject", "shop/*")
    s3.create_bucket(Bucket="shop")
    s3.put_object(Bucket="shop", Key="key")
    image = {
        "Sec-Fetch-Site": "cross-site",
        "Sec-Fetch-Mode": "no-cors",
    }  # Gets what is public.
    for text, status in ((policy(read), 200), (policy(read, read | {"Effect": "Deny"}), 403)):
        s3.put_bucket_policy(Bucket="shop", Policy=text)
        assert s3.get_bucket_policy(Bucket="shop")["Policy"] == text
        assert send("GET", f"{anel_aws.url}/shop/key", headers=image).status == status
    s3.close()


def test_the_health_paths_of_minio_and_localstack_need_no_login(closed, s3):
    for path in ("live", "ready", "cluster", "cluster/read"):
        assert send("HEAD", f"{closed.url}/minio/health/{path}").status == 200
    assert b'"s3": "running"' in send("GET", f"{closed.url}/_localstack/health").body
    assert send("GET", f"{closed.url}/minio/health/cluster?maintenance=true").status == 501
    s3.create_bucket(Bucket="minio")
    place = {"Bucket": "minio", "Key": "health/live"}
    s3.put_object(**place, Body=b"secret")
    assert send("GET", f"{closed.url}/minio/health/live").body == b""
    assert send("GET", s3.generate_presigned_url("get_object", place)).body == b"secret"
    assert s3.get_object(**place)["Body"].read() == b"secret"
