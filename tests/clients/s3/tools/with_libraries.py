"""Uses a bucket through one library: `with_libraries.py LIBRARY URL BUCKET`."""

import io
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

LIBRARY, URL, BUCKET = sys.argv[1:]


def s3fs():
    import numpy as np
    import pandas as pd
    import s3fs

    options = {"endpoint_url": URL}
    frame = pd.DataFrame(
        {"part": np.arange(10**6) % 3, "x": np.random.default_rng(1).random(10**6)}
    )
    frame.to_parquet(f"s3://{BUCKET}/one.parquet", storage_options=options)
    assert pd.read_parquet(f"s3://{BUCKET}/one.parquet", storage_options=options).equals(frame)
    frame.to_parquet(f"s3://{BUCKET}/set", partition_cols=["part"], storage_options=options)
    some = pd.read_parquet(
        f"s3://{BUCKET}/set", filters=[("part", "=", 1)], storage_options=options
    )
    assert sorted(some.x) == sorted(frame.x[frame.part == 1])
    files = s3fs.S3FileSystem(**options)
    with files.open(f"{BUCKET}/log", "wb", block_size=5 << 20) as file:
        for _ in range(11):
            file.write(bytes(1 << 20))
    with files.open(f"{BUCKET}/log", "ab", block_size=5 << 20) as file:  # By UploadPartCopy.
        file.write(b"end")
    assert files.cat_file(f"{BUCKET}/log", start=-4) == b"\0end"
    files.copy(f"{BUCKET}/set", f"{BUCKET}/moved", recursive=True)
    assert len(files.glob(f"{BUCKET}/moved/part=*/*.parquet")) == 3
    files.rm(BUCKET, recursive=True)
    assert not files.exists(BUCKET)


def pyarrow():
    """Its file system is AWS's SDK for C++."""
    import pyarrow as pa
    from pyarrow import fs, parquet

    files = fs.S3FileSystem(endpoint_override=URL, region="us-east-1")
    table = pa.table({"x": [os.urandom(1000) for _ in range(15_000)]})
    files.create_dir(f"{BUCKET}/folder")
    parquet.write_table(table, f"{BUCKET}/folder/t.parquet", filesystem=files)
    assert parquet.read_table(f"{BUCKET}/folder", filesystem=files).equals(table)
    files.delete_dir(f"{BUCKET}/folder")
    assert files.get_file_info(fs.FileSelector(BUCKET, recursive=True)) == []


def django():
    from django.conf import settings
    from django.core.files.base import ContentFile
    from django.core.files.storage import default_storage as storage

    options = {"bucket_name": BUCKET, "endpoint_url": URL, "file_overwrite": False}
    backend = {"BACKEND": "storages.backends.s3.S3Storage", "OPTIONS": options}
    settings.configure(STORAGES={"default": backend}, USE_TZ=True)
    first, second = (storage.save("cv/José 1.txt", ContentFile(data)) for data in (b"1", b"22"))
    assert (storage.size(first), storage.size(second), storage.listdir("")) == (
        1,
        2,
        (["cv"], []),
    )
    with urlopen(storage.url(second)) as response:
        assert (response.read(), response.headers["Content-Type"]) == (b"22", "text/plain")
    with storage.open("large", "wb") as file:
        for _ in range(7):
            file.write(bytes(1 << 20))
    assert storage.open("large").read() == bytes(7 << 20)
    storage.delete(first)
    assert not storage.exists(first)


def deltalake():
    """Two writers race for each version of the log, which If-None-Match gives to one."""
    import pyarrow as pa
    from deltalake import CommitProperties, DeltaTable, write_deltalake

    uri, options = f"s3://{BUCKET}/table", {"AWS_ENDPOINT_URL": URL, "AWS_ALLOW_HTTP": "true"}

    def append(numbers):
        retrying = CommitProperties(max_commit_retries=100)
        for number in numbers:
            rows = pa.table({"n": [number]})
            write_deltalake(
                uri, rows, mode="append", storage_options=options, commit_properties=retrying
            )

    append([0])
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(append, [range(1, 21), range(21, 41)]))
    table = DeltaTable(uri, storage_options=options)
    assert table.version() == 40
    table.optimize.compact()
    table.vacuum(0, dry_run=False, enforce_retention_duration=False)
    assert sorted(table.to_pyarrow_table()["n"].to_pylist()) == list(range(41))


def minio():
    from minio import Minio
    from minio.deleteobjects import DeleteObject

    key = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    client, data = Minio(URL.removeprefix("http://"), *key, secure=False), os.urandom(6 << 20)
    client.put_object(BUCKET, "a b", io.BytesIO(data), -1, part_size=5 << 20)
    with urlopen(client.presigned_get_object(BUCKET, "a b")) as response:
        assert response.read() == data
    assert [each.object_name for each in client.list_objects(BUCKET)] == ["a b"]
    assert list(client.remove_objects(BUCKET, [DeleteObject("a b")])) == []
    client.remove_bucket(BUCKET)


globals()[LIBRARY]()
print("passed", flush=True)
