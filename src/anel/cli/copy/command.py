"""Declares `anel copy`, and chooses the protocol by the two URLs."""

from importlib.util import find_spec
from typing import NamedTuple

import click

from anel.cli.failures import EXIT_FAILED, EXIT_WELL, CommandFailed
from anel.system.installing import install_advice


class _Protocol(NamedTuple):
    library: str
    package: str  # The library's name for pip.
    unit: str  # What the report counts.
    remedy: str = "Data at the target is replaced only with --replace."


_PROTOCOLS = {  # By the name of their extra.
    "redis": _Protocol("redis", "redis", "key"),
    "s3": _Protocol("boto3", "boto3", "key"),
    "cql": _Protocol("cassandra", "cassandra-driver", "row"),
    "kafka": _Protocol(
        "confluent_kafka",
        "confluent-kafka",
        "record",
        "To copy a topic anew, delete it at the target.",
    ),
}


@click.command()
@click.argument("source_url", metavar="SOURCE")
@click.argument("target_url", metavar="TARGET")
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the target's keys, objects, tables, functions and settings where they differ from the "
    "source's. This deletes the versions of an object from the first that differs, and truncates "
    "a table in which a row differs. Kafka has no such option: delete the topic.",
)
@click.option("--compare-only", is_flag=True, help="Compare the servers, and write nothing.")
def copy(*, source_url: str, target_url: str, replace: bool, compare_only: bool) -> None:
    """Copy Redis keys, S3 objects, a CQL keyspace or Kafka topics, and compare the servers.

    Stop the writers of both first. After an interruption, run the same command again. The exit
    code is 0 only if the servers agree.

    \b
    Redis:  redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS
    S3:     http://HOST[:PORT][/BUCKET], or https://
    CQL:    cql://[USER@]HOST[:PORT]/KEYSPACE, or cqls://
    Kafka:  kafka://[USER@]HOST[:PORT][/TOPIC], or kafkas://

    The variables ANEL_SOURCE_PASSWORD, or ANEL_SOURCE_ACCESS_KEY_ID and
    ANEL_SOURCE_SECRET_ACCESS_KEY, give the source's login, and ANEL_TARGET_... the target's.
    With _FILE at its end, a variable names a file that holds the value.
    """
    from anel.cli.copy.endpoint import Endpoint
    from anel.cli.copy.report import Report

    source, target = Endpoint("source", source_url), Endpoint("target", target_url)
    if source.protocol != target.protocol:
        raise click.UsageError("SOURCE and TARGET must have the same protocol")
    if target.part and not source.part:
        raise click.UsageError(
            "TARGET names a database, bucket or topic, so SOURCE must name one too"
        )
    if replace and compare_only:
        raise click.UsageError("give either --replace or --compare-only")
    if replace and source.protocol == "kafka":
        raise click.UsageError("--replace is not offered for Kafka: delete the target's topic")
    target.part = target.part or source.part
    if (source.url, source.part) == (target.url, target.part):
        raise click.UsageError("SOURCE and TARGET are the same")
    library, package, unit, remedy = _PROTOCOLS[source.protocol]
    if find_spec(library) is None:
        raise CommandFailed(
            f"this copy needs {package}: {install_advice(package, source.protocol)}"
        )
    if source.protocol == "redis":
        from anel.cli.copy.redis_copy import run
    elif source.protocol == "s3":
        from anel.cli.copy.s3_copy import run
    elif source.protocol == "cql":
        from anel.cli.copy.cql_copy import run
    else:
        from anel.cli.copy.kafka_copy import run
    with Report(unit, remedy) as report:
        run(source, target, report, writes=not compare_only, replaces=replace)
    if report.is_clean and not report.has_copied and not compare_only:
        report.note("the target had everything already: check that the URLs name two servers")
    click.echo(report.summary())
    click.get_current_context().exit(EXIT_WELL if report.is_clean else EXIT_FAILED)
