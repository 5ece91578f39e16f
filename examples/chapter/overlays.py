"""Unstructured and structured overlays of hundreds of nodes, in the lab's simulation."""

from examples.running import anel, say


def main() -> None:
    say(
        "In an unstructured overlay, nodes link at random and any of them may hold an object. "
        "A search floods the network, so it costs more messages than there are nodes. Each row "
        "is of a few searches; 'expanding rings' repeats the flood with one more hop each time."
    )
    anel("lab", "search-flood", "--quick")
    say(
        "In a structured overlay, the topology says where an object is. Searching becomes cheap, "
        "but adding data or a node costs more. This is the chapter's table, counted in messages."
    )
    anel("lab", "structured-unstructured", "--quick")
    say("The chapter's claims hold. Random links can also organise themselves into a grid:")
    print("    .venv/bin/anel lab torus --quick")


if __name__ == "__main__":
    main()
