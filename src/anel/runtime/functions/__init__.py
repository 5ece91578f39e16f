"""The processes in which the handlers of functions run; `anel.functions` decides when."""
