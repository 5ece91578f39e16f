"""What the doors share for their pages in the console, beside `anel.doors.kit.views`."""
