"""The name under which `admin` finds the restore service."""

from anel.backup.node.restore_service import Restoring as Restoring
