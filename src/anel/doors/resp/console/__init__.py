"""Redis in the console: the key browser and the query box (`anel.doors.kit.views`)."""
