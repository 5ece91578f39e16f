"""Short pages of the listings of AWS's resources: queues, topics, subscriptions and functions.

The page ends after its first entry, with a token of this module's own. For that token, the service
is asked for the same page again, and the first entry is left out.
"""

from dataclasses import replace
from typing import NamedTuple

from anel.doors.aws.shapes import Json
from anel.testing.explore.taps.aws_call import AwsCall
from anel.testing.explore.trial import Effect


class _Listing(NamedTuple):
    """The names of a listing's entries, and of its token in the request and in the answer."""

    entries: str
    token: str = "NextToken"
    next_token: str = "NextToken"


LISTINGS = {
    "ListQueues": _Listing("QueueUrls"),
    "ListDeadLetterSourceQueues": _Listing("queueUrls"),
    "ListTopics": _Listing("Topics"),
    "ListSubscriptions": _Listing("Subscriptions"),
    "ListSubscriptionsByTopic": _Listing("Subscriptions"),
    "ListFunctions": _Listing("Functions", "Marker", "NextMarker"),
}


def _cut_pages() -> dict[str, tuple[Json, object]]:
    """By each token that was made up: the page's own token, if any, and its first entry."""
    return {}


async def serve(call: AwsCall) -> Json:
    listing, cut_pages = LISTINGS[call.operation], call.trial.state(_cut_pages)
    request = call.note("")
    call.admit(request)
    parameters = dict(call.parameters)
    token = (
        {listing.token: parameters.pop(listing.token)} if listing.token in parameters else {}
    )
    token, returned = cut_pages.get(str(token.get(listing.token)), (token, None))
    answer = await replace(call, parameters=parameters | token).run()
    entries = answer.get(listing.entries, [])
    if isinstance(entries, dict):  # SNS's query protocol.
        entries = entries["member"]
    if returned is not None:
        entries[:] = [each for each in entries if each != returned]
        return answer
    # SQS gives a token only to a request with MaxResults.
    is_paged = "Queues" not in call.operation or "MaxResults" in parameters
    short = Effect(
        "short",
        f"returns one entry and a {listing.next_token}",
        f"Use a paginator, or go on until the answer has no {listing.next_token}.",
    )
    if is_paged and len(entries) > 1 and request.meets(short):
        answer[listing.next_token] = made_up = f"anel-page-{len(cut_pages)}"
        request.cursor = made_up
        cut_pages[made_up] = token, entries[0]
        del entries[1:]
    return answer
