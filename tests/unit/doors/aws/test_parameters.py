"""Each parameter in botocore's models is used, refused, or listed as having no effect.

A parameter counts as used or refused if the code that its operation can reach names it, outside
the request's shape. That finds forgotten parameters, and new ones after an upgrade of botocore.
Other tests show that the named ones are used rightly.
"""

import inspect
import re
from functools import cache, partial
from pathlib import Path
from types import CodeType, FunctionType, MethodType, ModuleType

import botocore.session
import pytest

from anel.doors.aws import shapes
from anel.doors.aws.dynamodb import service as dynamodb
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.lambdas import exchange as lambdas
from anel.doors.aws.lambdas.service import Lambda
from anel.doors.aws.s3 import control, routes
from anel.doors.aws.s3 import service as s3
from anel.doors.aws.s3.call import Call
from anel.doors.aws.sns import management
from anel.doors.aws.sns import service as sns
from anel.doors.aws.sqs import context as sqs_context
from anel.doors.aws.sqs import service as sqs

PAGE = Path(__file__).parents[4] / "docs/reference/aws-parameters.md"
PACKAGE = "anel.doors.aws"
SERVICES = {
    "dynamodb": dynamodb.OPERATIONS,
    "dynamodbstreams": streams.OPERATIONS,
    "sqs": sqs.OPERATIONS,
    "sns": sns.OPERATIONS,
    "s3": routes.OPERATIONS,
    "s3control": {each.name: each for each in control.OPERATIONS.values()},
    "lambda": dict.fromkeys(lambdas.OPERATIONS, Lambda),
    "sts": {"GetCallerIdentity": None},
}
# Handlers call the methods of their first argument.
CONTEXTS = (Call, dynamodb.Context, sqs_context.Context, sns.Context)
BEFORE_S3_HANDLERS = (s3._check_headers, "versionId")
HANDLED = re.compile(
    r"""
    # The whole operation or the enclosing parameter is refused.
      PutBucket(Logging|Replication|Website)\s | PutObjectLockConfiguration\s
    | PutBucket(Analytics|IntelligentTiering|Inventory|Metrics)Configuration\s
    | \w+Table\s(VectorIndexes|VectorIndexUpdates|ReplicaUpdates|GlobalTableWitnessUpdates)\.
    | CreateBucket\s(Location|Bucket)\.
    | Put\w+Acl\sGrants.Grantee.EmailAddress$
    # The code computes the name, takes it as the last alternative, or leaves it to HTTP.
    | (Get|Head)Object\sResponse(CacheControl|Content(Disposition|Encoding|Language|Type)|Expires)$
    | CopyObject\s(Metadata|Tagging)Directive$
    | CompleteMultipartUpload\sParts.Checksum
    | TransactWriteItems\sTransactItems.Delete$
    | (PutObject|UploadPart)\sContentLength$
    """,
    re.VERBOSE,
)


def names_reached(*roots):
    """Return the strings in the door's code and constants that can be reached from some objects."""
    found, seen, waiting = set(), {}, list(roots)
    while waiting:
        if isinstance(each := waiting.pop(), str):
            found.add(each)
        elif id(each) not in seen:
            seen[id(each)] = each
            waiting += referents(each)
    return found


def referents(each):
    if isinstance(each, dict):
        return [*each, *each.values()]
    if isinstance(each, tuple | list | set | frozenset):
        return list(each)
    if isinstance(each, partial):
        return [each.func, each.args, each.keywords]
    if isinstance(each, MethodType):
        return [each.__func__, each.__self__]
    if isinstance(each, property):
        return [each.fget]
    if isinstance(each, classmethod | staticmethod):
        return [each.__func__]
    module = getattr(each, "__module__", None) or ""
    if not module.startswith(PACKAGE) or module == shapes.__name__:
        return []
    if isinstance(each, FunctionType):
        cells = [cell.cell_contents for cell in each.__closure__ or ()]
        return [each.__defaults__, *cells, *used_by(each.__code__, each.__globals__)]
    kinds = each.__bases__ if inspect.isclass(each) else [type(each)]
    return [*kinds, *getattr(each, "__dict__", {}).values()]


def used_by(code, scope):
    for constant in code.co_consts:
        yield from used_by(constant, scope) if isinstance(constant, CodeType) else [constant]
    named = [scope.get(name) for name in code.co_names]
    yield from named
    for owner in (*CONTEXTS, *(each for each in named if isinstance(each, ModuleType))):
        yield from map(vars(owner).get, code.co_names)


def is_named(name, member, names):
    wire = member.serialization.get("name", name)
    if member.serialization.get("location") in ("header", "headers"):
        wire = wire.lower()
        prefixes = tuple(it for it in names if re.fullmatch(r"x-amz-.+-|.+-encryption", it))
        if wire.startswith(prefixes):
            return True
    spellings = {name, wire, f"{name}.member", f"{name}.entry"}
    return bool(spellings & names) or member.serialization.get("location") == "uri"


def unnamed(model, names, shape=None, outer=()):
    """Yield the members of a model that the code does not name, or that its `shape` removes."""
    while model.type_name in ("list", "map"):
        model = model.member if model.type_name == "list" else model.value
        shape = getattr(shape, "member", None)
    if model.type_name != "structure" or model.name in outer:
        return
    kept = getattr(shape, "members", None)
    for name, member in model.members.items():
        is_body = name == model.serialization.get("payload")
        if (is_body or is_named(name, member, names)) and (kept is None or name in kept):
            below = unnamed(member, names, kept and kept[name], (*outer, model.name))
            yield from (each if is_body else f"{name}.{each}" for each in below)
        else:
            yield name


@cache
def model_of(service):
    return botocore.session.get_session().get_service_model(service)


def ignored(service):
    model, common = model_of(service), BEFORE_S3_HANDLERS * service.startswith("s3")
    for name, operation in SERVICES[service].items():
        if name in model.operation_names and (asked := model.operation_model(name).input_shape):
            names = names_reached(operation, common)
            for member in unnamed(asked, names, getattr(operation, "shape", None)):
                yield name, member


def listed(service):
    """Yield the page's parameters, each with its operations; it names none for all."""
    rows = re.findall(r"^\| ([\w ]+) \| (.+?) \| (.+?) \|", PAGE.read_text(), re.MULTILINE)
    for name, operations, parameters in rows:
        if name.replace(" ", "").lower() == service:
            for parameter in re.findall("`(.+?)`", parameters):
                yield tuple(re.findall("`(.+?)`", operations)), parameter


def differences(service):
    """Return the ignored parameters that the page lacks, and its entries that are not ignored."""
    found = {each for each in ignored(service) if not HANDLED.match(" ".join(each))}
    entries = set(listed(service))
    explained = {
        (operation, path): (operations, name)
        for operation, path in found
        for operations, name in entries
        if operation in (operations or [operation]) and f".{path}".endswith(f".{name}")
    }
    return found - explained.keys(), entries - set(explained.values())


@pytest.mark.parametrize("service", SERVICES)
def test_the_reference_lists_exactly_the_parameters_that_are_ignored(service):
    assert differences(service) == (set(), set())


def test_a_parameter_that_its_shape_removes_is_found(monkeypatch):
    monkeypatch.delitem(sqs.OPERATIONS["ReceiveMessage"].shape.members, "WaitTimeSeconds")
    assert differences("sqs")[0] == {("ReceiveMessage", "WaitTimeSeconds")}


def test_a_parameter_that_only_another_operation_reads_is_found(monkeypatch):
    monkeypatch.setattr(management, "_protection", None)
    assert ("CreateTopic", "DataProtectionPolicy") in differences("sns")[0]
