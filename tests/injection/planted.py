"""Bugs that the injection must catch, each with its subject and a pattern for the points to try."""

import os

from anel.backup.salvaging import copying
from anel.cli import main
from anel.runtime.standalone import variables


def a_failed_stat_means_absent():
    variables.exists = os.path.exists


def one_failed_read_means_damage():
    copying.with_rereads = lambda read: read()


def disk_errors_are_not_reported():
    main.is_system_error = lambda _: False


PLANTED = {
    bug.__name__: (bug, *rest)
    for bug, *rest in (
        (a_failed_stat_means_absent, "start", "stat node/encryption", "data: the keys changed"),
        (one_failed_read_means_damage, "salvage", r"read .*damaged.*\.part 1 ", "false alarm"),
        (disk_errors_are_not_reported, "restore", "command opendir tmp/", "traceback"),
    )
}
