"""The console of a standalone node: its overview, and objects that go in and out."""

import os

import pytest
from playwright.sync_api import expect

from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.test_login import log_in
from tests.clients.all_ports.test_open_ports import PASSWORD, opened
from tests.clients.s3.kit.versioning import set_versioning

HTML = b"<script>document.title = 'ran'</script>"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    expect.set_options(timeout=TIMEOUT_MS)
    with opened(tmp_path_factory.mktemp("one"), "resp") as node, node.clients.aws("s3") as s3:
        node.s3 = s3
        s3.create_bucket(Bucket="small")
        s3.put_object(Bucket="small", Key="most", Body=bytes(1_000_000))
        node.anel("limit", "bucket", "small", "1MiB").check_returncode()
        yield node


def visit(page, node, address=""):
    page.goto(node.clients.url("http"))
    log_in(page, "default", PASSWORD)
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    page.goto(f"{node.clients.url('http')}/#/{address}")
    return page.get_by_role("main")


def upload(page, name, content):
    with page.expect_file_chooser() as chooser:
        page.get_by_role("button", name="Upload files").click()
    chooser.value.set_files({"name": name, "mimeType": "text/html", "buffer": content})


def test_the_overview_and_the_status_lead_with_what_one_node_risks(page, node):
    main = visit(page, node)
    for text in ("One copy", "None recorded", "Bucket small", "near its limit", "NO LOGIN"):
        expect(main).to_contain_text(text)
    for text in ("fully replicated", "THREE", "Hints"):
        expect(main).not_to_contain_text(text)
    audit(page)
    node.anel("backup", "--target", "saved").check_returncode()
    expect(main).not_to_contain_text("None recorded")
    status = node.anel("status", "--details").stdout
    facts = [line.split()[0] for line in status.split("\n\n")[2].splitlines()]
    assert facts[:4] == ["copies", "backup", "disk", "size"]
    assert "bucket small" in status
    assert not [each for each in ("replicated", "THREE", "hints") if each in status]


def test_a_page_goes_in_and_out_as_a_file_and_replaces_only_when_confirmed(page, node):
    name, content = "été #1 & co.html", HTML + os.urandom(3_000_000)
    main = visit(page, node, "data?path=s3&path=private&path=a+b/")
    upload(page, name, HTML)
    expect(main.get_by_role("row", name=name)).to_be_visible()
    for answer, size in (("dismiss", "39 B"), ("accept", "2.86 MiB")):
        with page.expect_event("dialog") as dialog:
            upload(page, name, content)
        getattr(dialog.value, answer)()
        expect(page.get_by_role("button", name="Upload files")).to_be_enabled()
        expect(main.get_by_role("row", name=name)).to_contain_text(size)
    audit(page)
    assert (
        node.s3.head_object(Bucket="private", Key=f"a b/{name}")["ContentType"] == "text/html"
    )
    main.get_by_role("link", name=name).click()
    link = main.get_by_role("link", name="Download")
    for follow in (link.click, lambda: link.evaluate("link => { location = link.href }")):
        with page.expect_download() as download:
            follow()
        assert download.value.suggested_filename == name
        assert download.value.path().read_bytes() == content
    audit(page)


def test_an_upload_beyond_the_limit_says_why_it_failed(page, node):
    visit(page, node, "data?path=s3&path=small")
    upload(page, "large", bytes(20_000_000))
    expect(page.get_by_label("Upload", exact=True).get_by_role("alert")).to_contain_text(
        "limit"
    )
    audit(page, with_axe=False)


def test_a_large_bucket_is_counted_to_its_end(page, node):
    node.s3.create_bucket(Bucket="many")
    set_versioning(node.s3, "many")
    node.s3.delete_objects(
        Bucket="many", Delete={"Objects": [{"Key": f"{n}"} for n in range(999)]}
    )
    for _ in range(3):
        node.s3.put_object(Bucket="many", Key="last", Body=bytes(1024))
    main = visit(page, node, "data?path=s3")
    expect(main.get_by_role("row", name="many")).to_contain_text("at least 1 KiB")
    audit(page, with_axe=False)
    main.get_by_role("link", name="many").click()
    main.get_by_role("link", name="Total size").click()
    expect(main.get_by_role("cell")).to_have_text(["1", "2", "3 KiB"])
    audit(page, with_axe=False)
