"""Lua scripts and functions: EVAL, FCALL, and their way from a client to a log entry.

A program must be a quick, pure function of its rows, and a script is neither. So it runs *before* its
program, in a process that can be killed, and the program commits only what that run would do again.

::

    the client's node
      script_commands    EVAL and FCALL find the script (`texts`, `function_commands`)
      execution.batching the writes that wait become one program
      questions          sends a lone script by its digest, and again with a text or an answer if asked
    the keys' leader
      speculation        runs its scripts in turn on the current rows, and writes nothing
      runner             runs one in Lua (`anel.runtime.lua`), and checks and executes its commands
                         `programs.script_runs` records them, to be replayed without Lua
      speculation        at the commit, keeps the result if nothing that was read has changed;
                         otherwise it replays the commands, and runs a script again if they
                         get other replies or if it has called TIME

The leader runs the programs of all nodes one after another, as a *script batch* that shares an
entry (`anel.programs.script_batches`). If a script's keys span Raft groups, the client's node does the
leader's part, under locks (`execution.across_tags`). Scripts on one key see a rising TIME
(`clock`), and their messages keep the order of their commits (`pubsub.results`).

Source: CORRECTNESS 16, 18 and 19; docs/design/redis-scripts.md#how-a-script-runs,
docs/design/redis-scripts.md#messages-of-scripts-and-transactions and
docs/design/redis-scripts.md#bounds-of-a-script.
"""
