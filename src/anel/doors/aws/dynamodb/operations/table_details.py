"""Operations on tags, and on table features that Anel lacks but tools like Terraform query."""

from collections.abc import Callable

from msgspec.structs import replace

from anel.doors.aws.dynamodb.catalog import TABLE_ARN
from anel.doors.aws.dynamodb.context import Context, Operation
from anel.doors.aws.dynamodb.operations import definitions, members
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.errors import AwsError, ValidationError, shown
from anel.doors.aws.shapes import Boolean, Integer, Json, ListOf, Shape, Structure, Text
from anel.security.permissions import Permission

_ENDPOINT_CACHE_MINUTES = 1_440
_RECOVERY_DAYS_MAX = 35  # Also the default, as at AWS.


async def tag_resource(context: Context, request: Json) -> Json:
    if not request["Tags"]:
        raise ValidationError("Atleast one Tag needs to be provided as Input.")  # Sic.
    return await _retag(
        context, request, lambda tags: definitions.with_tags(tags, request["Tags"])
    )


async def untag_resource(context: Context, request: Json) -> Json:
    removed = dict.fromkeys(request["TagKeys"])
    return await _retag(
        context, request, lambda tags: {key: tags[key] for key in tags if key not in removed}
    )


async def list_tags_of_resource(context: Context, request: Json) -> Json:
    tags = context.managed_table(_arn_in(request)).settings.tags
    return {"Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}


async def describe_continuous_backups(context: Context, request: Json) -> Json:
    return _continuous_backups(context.managed_table(request["TableName"]))


async def update_continuous_backups(context: Context, request: Json) -> Json:
    table, catalog = context.table_to_change(request["TableName"], Permission.ALTER)
    wanted, days = request["PointInTimeRecoverySpecification"], 0
    if wanted["PointInTimeRecoveryEnabled"]:
        context.caller.check_unenforced("Point-in-time recovery", ValidationError)
        days = wanted.get("RecoveryPeriodInDays", _RECOVERY_DAYS_MAX)
    table = await catalog.alter(
        table.name,
        lambda old: (replace(old.settings, recovery_days=days), list(old.indexes.values())),
    )
    return _continuous_backups(table)


def _continuous_backups(table: ItemTable) -> Json:
    days = table.settings.recovery_days
    status = "ENABLED" if days else "DISABLED"
    period = {"RecoveryPeriodInDays": days} if days else {}
    return {
        "ContinuousBackupsDescription": {
            "ContinuousBackupsStatus": status,
            "PointInTimeRecoveryDescription": {"PointInTimeRecoveryStatus": status, **period},
        }
    }


async def describe_kinesis_streaming_destination(context: Context, request: Json) -> Json:
    table = context.managed_table(request["TableName"])
    return {"TableName": table.name, "KinesisDataStreamDestinations": []}


async def describe_contributor_insights(context: Context, request: Json) -> Json:
    table = context.managed_table(request["TableName"])
    return {"TableName": table.name, "ContributorInsightsStatus": "DISABLED"}


async def get_resource_policy(context: Context, request: Json) -> Json:
    context.managed_table(_arn_in(request))
    raise AwsError(
        "PolicyNotFoundException",
        f"Resource-based policy not found for the provided ResourceArn: {request['ResourceArn']}",
    )


async def list_backups(context: Context, request: Json) -> Json:
    return {"BackupSummaries": []}


async def list_global_tables(context: Context, request: Json) -> Json:
    return {"GlobalTables": []}


async def describe_limits(context: Context, request: Json) -> Json:
    """Return AWS's default quotas, which like all throughput settings limit nothing here."""
    return {
        "AccountMaxReadCapacityUnits": 80_000,
        "AccountMaxWriteCapacityUnits": 80_000,
        "TableMaxReadCapacityUnits": 40_000,
        "TableMaxWriteCapacityUnits": 40_000,
    }


async def describe_endpoints(context: Context, request: Json) -> Json:
    endpoint = {"Address": context.caller.host, "CachePeriodInMinutes": _ENDPOINT_CACHE_MINUTES}
    return {"Endpoints": [endpoint]}


async def _retag(
    context: Context, request: Json, change: Callable[[dict[str, str]], dict[str, str]]
) -> Json:
    table, catalog = context.table_to_change(_arn_in(request), Permission.ALTER)
    await catalog.alter(
        table.name,
        lambda table: (
            replace(table.settings, tags=change(table.settings.tags)),
            list(table.indexes.values()),
        ),
    )
    return {}


def _arn_in(request: Json) -> str:
    arn: str = request["ResourceArn"]
    if not TABLE_ARN.fullmatch(arn):
        raise ValidationError(
            f"Invalid TableArn: Invalid ResourceArn provided as input {shown(arn)}"
        )
    return arn


def _resource_shape(**own: Shape) -> Structure:
    return Structure({"ResourceArn": Text(1, 1_283), **own}, required=("ResourceArn", *own))


_NOTHING = Structure({})
_RECOVERY = Structure(
    {
        "PointInTimeRecoveryEnabled": Boolean(),
        "RecoveryPeriodInDays": Integer(1, _RECOVERY_DAYS_MAX),
    },
    required=("PointInTimeRecoveryEnabled",),
)
_UPDATE_BACKUPS = Structure(
    {"TableName": members.TABLE, "PointInTimeRecoverySpecification": _RECOVERY},
    required=("TableName", "PointInTimeRecoverySpecification"),
)

OPERATIONS = {
    "TagResource": Operation(_resource_shape(Tags=members.TAGS), tag_resource),
    "UntagResource": Operation(_resource_shape(TagKeys=ListOf(Text(1, 128))), untag_resource),
    "ListTagsOfResource": Operation(_resource_shape(), list_tags_of_resource),
    "GetResourcePolicy": Operation(_resource_shape(), get_resource_policy),
    "DescribeContinuousBackups": Operation(members.TABLE_ONLY, describe_continuous_backups),
    "UpdateContinuousBackups": Operation(_UPDATE_BACKUPS, update_continuous_backups),
    "DescribeContributorInsights": Operation(members.TABLE_ONLY, describe_contributor_insights),
    "DescribeKinesisStreamingDestination": Operation(
        members.TABLE_ONLY, describe_kinesis_streaming_destination
    ),
    "ListBackups": Operation(_NOTHING, list_backups),
    "ListGlobalTables": Operation(_NOTHING, list_global_tables),
    "DescribeLimits": Operation(_NOTHING, describe_limits),
    "DescribeEndpoints": Operation(_NOTHING, describe_endpoints),
}
