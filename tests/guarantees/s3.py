"""The guarantees of S3."""

from tests.guarantees.rows import Difference, Guarantee, Reason, Section, Source

_OWN = "tests/simulation/guarantees/test_s3.py::"
_STORMS = "tests/simulation/test_object_storms.py::test_storms_keep_every_promise"


def _guide(page: str) -> Source:
    return Source("guide", f"https://docs.aws.amazon.com/AmazonS3/latest/userguide/{page}.html")


def _api(operation: str) -> Source:
    return Source(
        operation, f"https://docs.aws.amazon.com/AmazonS3/latest/API/API_{operation}.html"
    )


SECTIONS = (
    Section(
        "S3",
        (
            Guarantee(
                "Reads and listings show every acknowledged write and deletion.",
                _guide("Welcome"),
                test=_STORMS,
                is_confirmed=False,
            ),
            Guarantee(
                "Tags and metadata are read as they were last written.",
                _guide("Welcome"),
                test=f"{_OWN}test_tags_and_metadata_are_read_as_they_were_last_written",
                is_confirmed=False,
            ),
            Guarantee(
                "A reader gets an old or a new object, never a part of one.",
                _api("PutObject"),
                test=_STORMS,
            ),
            Guarantee(
                "A copy's bytes, metadata, tags and condition are of one version.",
                _api("CopyObject"),
                test=f"{_OWN}test_a_copy_is_one_version_of_its_source",
            ),
            Guarantee(
                "One of racing conditional uploads, copies, completions and deletions wins.",
                _guide("conditional-writes"),
                test=f"{_OWN}test_one_of_racing_conditional_writes_wins",
            ),
            Guarantee(
                "Keys are listed in the order of their UTF-8 bytes, and pages skip none.",
                _guide("ListingKeysUsingAPIs"),
                test=f"{_OWN}test_pages_list_keys_and_prefixes_once_in_the_order_of_their_bytes",
                is_confirmed=False,
            ),
            Guarantee(
                "Markers lead through all versions, even while each page is deleted.",
                _api("ListObjectVersions"),
                test=f"{_OWN}test_markers_lead_through_all_versions_while_each_page_is_deleted",
                is_confirmed=False,
            ),
            Guarantee(
                "Open uploads are listed by key, and then by their start.",
                _api("ListMultipartUploads"),
                test=f"{_OWN}test_open_uploads_are_listed_by_key_and_then_by_their_start",
            ),
            Guarantee(
                "With versioning, all concurrent writes are kept, and the newest is current.",
                _guide("Versioning"),
                test="tests/simulation/test_version_storms.py::test_storms_keep_every_promise",
                is_confirmed=False,
            ),
            Guarantee(
                "Of two multipart uploads, the one that began later is current.",
                _guide("mpuoverview"),
                difference=Difference(
                    "The one that ended later is.",
                    "s3-versions.md#differences-from-aws",
                    Reason.HARMLESS,
                ),
                is_confirmed=False,
            ),
            Guarantee(
                "An object has exactly the parts that its completion names.",
                _api("CompleteMultipartUpload"),
                test=f"{_OWN}test_an_object_has_exactly_the_parts_that_its_completion_names",
            ),
            Guarantee(
                "An upload is completed or aborted, and never both.",
                _guide("mpuoverview"),
                test=f"{_OWN}test_an_upload_is_completed_or_aborted_and_never_both",
                is_confirmed=False,
            ),
            Guarantee(
                "Only an empty bucket is deleted.",
                _api("DeleteBucket"),
                test=f"{_OWN}test_a_bucket_is_not_deleted_over_an_acknowledged_object",
                is_confirmed=False,
            ),
            Guarantee(
                "Each stored object has its event at least once.",
                _guide("EventNotifications"),
                test="tests/simulation/test_event_storms.py::test_storms_lose_no_event_and_invent_none",
                is_confirmed=False,
            ),
            Guarantee(
                "Of one key's events, the later has the greater sequencer.",
                _guide("notification-content-structure"),
                test=f"{_OWN}test_sequencers_give_the_order_of_a_keys_writes",
            ),
            Guarantee(
                "A configuration of events is set atomically.",
                _api("PutBucketNotificationConfiguration"),
                test=f"{_OWN}test_a_configuration_of_events_is_set_whole_or_not_at_all",
            ),
            Guarantee(
                "Nothing expires by a lifecycle rule that was deleted.",
                _api("DeleteBucketLifecycle"),
                test=f"{_OWN}test_nothing_expires_by_a_lifecycle_rule_that_was_deleted",
            ),
        ),
    ),
)
