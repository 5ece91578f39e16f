"""What a command is: its arity, its keys and their access, and its subcommands."""
