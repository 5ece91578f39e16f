"""AWS's services for one test: the fixture `anel_aws`, and the faults that it offers."""
