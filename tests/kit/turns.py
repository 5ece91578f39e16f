"""A scheduler that runs flows in turns, as the event loop does, and counts the work of each turn."""

from anel.flow import Flow


class Turns:
    def __init__(self):
        self.work = [0]
        self._posted = []

    def post(self, callback):
        self._posted.append(callback)

    def count(self, work=1):
        self.work[-1] += work

    def count_calls(self, monkeypatch, owner, name):
        """Count each call of a function as one unit of work."""
        function = getattr(owner, name)

        def counted(*arguments):
            self.count()
            return function(*arguments)

        monkeypatch.setattr(owner, name, counted)

    def finish(self, *flows):
        """Run coroutine functions side by side, and return their results in order."""
        results = {}

        async def run(index):
            results[index] = await flows[index]()

        for index in range(len(flows)):
            Flow(self, lambda index=index: run(index))
        while self._posted:
            self.work.append(0)
            due, self._posted = self._posted, []
            for callback in due:
                callback()
        return [results[index] for index in range(len(flows))]
