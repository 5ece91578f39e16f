"""Chord on nine real nodes, at the positions of the chapter's figure 05-04."""

import sys

from examples.running import expect, ring, say

POSITIONS = "1,4,9,11,14,18,20,21,28"
# The story, the key, the node that is asked, and the positions that the lookup must pass.
LOOKUPS = (
    ("As in the figure, position 1 (node 0) looks for key 26.", 26, 0, [1, 18, 20, 21, 28]),
    ("As in the figure, position 28 (node 8) looks for key 12.", 12, 8, [28, 4, 9, 11, 14]),
    (
        "The chapter's exercise: position 21 (node 7) looks for key 31, past zero.",
        31,
        7,
        [21, 28, 1],
    ),
)


def main(options: list[str]) -> None:
    say(f"Nine nodes start at the positions {POSITIONS.replace(',', ', ')} of a circle of 32.")
    say("Commands number them from 0 to 8, and name a position an identifier or a point.")
    circle = ("--bits", "5", "--node-ids", POSITIONS)
    with ring(*circle, "--in-process", "--protocols", "redis", *options) as nodes:
        say(
            "A node owns the keys after its predecessor, up to its own position. Its five "
            "fingers are the owners of the keys 1, 2, 4, 8 and 16 places ahead. A lookup hops "
            "along the longest finger that does not pass its key."
        )
        nodes.anel("ring")
        for story, key, start, path in LOOKUPS:
            say(story)
            words = ("lookup", "--id", str(key), "--trace", "--from", str(start))
            nodes.anel(*words)
            hops = nodes.json(*words)["route"]["fingers"]
            expect([int(hop["identifier"]) for hop in hops], path)
    say("Every lookup took the chapter's route. The ring has stopped, and its data is deleted.")


if __name__ == "__main__":
    main(sys.argv[1:])
