"""The forms of the query protocol."""

from itertools import product
from urllib.parse import parse_qsl

from anel.doors.aws.protocols import decode_form
from anel.limits import AWS_FORM_FIELDS_MAX

PIECES = b"% %41 %5c %C3 %a9 \\ x n + & = \xc3 \xa9 \n".split(b" ")


def as_the_library(body):
    options = {"errors": "strict", "max_num_fields": AWS_FORM_FIELDS_MAX}
    return dict(parse_qsl(body.decode(), keep_blank_values=True, **options))


def outcome(decode, body):
    try:
        return decode(body)
    except ValueError:
        return None


def test_a_form_is_decoded_as_by_the_standard_library():
    many = [b"a&" * count for count in range(AWS_FORM_FIELDS_MAX - 1, AWS_FORM_FIELDS_MAX + 1)]
    for body in (b"", *many, *map(b"".join, product(PIECES, repeat=4))):
        assert outcome(decode_form, body) == outcome(as_the_library, body), body
