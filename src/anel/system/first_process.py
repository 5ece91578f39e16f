"""The duties of a Linux container's first process, which inherits every orphan.

The node cannot reap those itself: it would take exit codes from the code that waits for its own
children. An init in the image would not help where a pod or a compose file replaces the entry point.
"""

import os
import signal

_FROM_KERNEL = 0x80  # SI_KERNEL. A terminal's Ctrl-C reaches the child without help.


def continue_in_child() -> None:
    """Return in a child. This process forwards signals, reaps orphans, and exits as the child does."""
    awaited = {
        signal.SIGCHLD,
        signal.SIGTERM,
        signal.SIGINT,
        signal.SIGHUP,
        signal.SIGUSR1,
        signal.SIGUSR2,
    }
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    if not (child := os.fork()):
        # The first process ignores a signal without a handler, so these have never ended a node.
        for each in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
            signal.signal(each, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        return
    while True:
        received = signal.sigwaitinfo(awaited)
        if received.si_signo != signal.SIGCHLD and received.si_code != _FROM_KERNEL:
            os.kill(child, received.si_signo)
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == child:
                code = os.waitstatus_to_exitcode(ended[1])
                os._exit(code if code >= 0 else 128 - code)
