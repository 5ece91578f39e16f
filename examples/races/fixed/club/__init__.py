"""The programs of `club` without their races."""
