"""Gives single nodes of `anel up` their own variables, as if each had a machine of its own.

The file DATA.machines holds them by the name of the node's folder. With `IS_OFF`, the node does
not start.
"""

import json
import os
import sys

if "--watch-fd" in sys.orig_argv:
    data, node = os.path.split(
        os.path.dirname(sys.orig_argv[sys.orig_argv.index("--config") + 1])
    )
    if os.path.exists(f"{data}.machines"):
        with open(f"{data}.machines", encoding="utf-8") as file:
            own = json.load(file).get(node, {})
        if "IS_OFF" in own:
            os._exit(1)
        os.environ.update(own)
