"""Unstructured and structured overlays of hundreds of nodes, in the lab's simulation."""

from textwrap import dedent, indent

from examples.running import result_of, say


def show(experiment: str, table: str, *, lines: int) -> None:
    """Run an experiment, which checks its own result, and print the top of one of its tables."""
    output = result_of("lab", experiment, "--quick")
    [found] = [each for each in output.split("\n\n") if each.startswith(table)]
    print(indent(dedent("\n".join(found.splitlines()[1 : 1 + lines])), "    "), flush=True)


def main() -> None:
    say(
        "In an unstructured overlay, nodes link at random and any of them may hold an object. "
        "A search floods the network. To be sure of finding the only copy among 500 nodes, it "
        "needs several times as many messages as there are nodes. Each row is the mean of a few "
        "searches; 'expanding rings' repeats the flood with one more hop each time."
    )
    show("search-flood", "500 nodes", lines=8)
    say(
        "In a structured overlay, the topology says where an object is. Searching becomes cheap, "
        "but adding data or a node costs more. This is the chapter's table, counted in messages "
        "among 200 nodes."
    )
    show("structured-unstructured", "the chapter's table", lines=4)
    say("The chapter's claims hold. These print all figures, beside the published ones:")
    print("    .venv/bin/anel lab search-flood structured-unstructured --quick")
    say("Random links can also organise themselves into a grid:")
    print("    .venv/bin/anel lab torus --quick")


if __name__ == "__main__":
    main()
