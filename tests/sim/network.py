"""The network between machines: delays, cuts in one direction or both, resets, and datagrams that are lost or doubled.

Theory: two kinds of traffic. A connection keeps its order and loses nothing while it stands, as TCP does; over a cut
link its frames wait, and after a while without a sign of life each side gives it up on its own. A datagram (`post`) may
be lost, doubled and overtaken. What a machine sends is in flight even when its process dies a moment later.
"""


class Network:
    """All links. A link is a pair (from, to) of machine names; what is not said of it is ordinary."""

    def __init__(self, world):
        self._world = world
        self._random = world.stream("network")
        self.cut = {}
        #: (from, to) or a machine's name -> seconds that are added at most.
        self.slow_s = {}
        self.loss = 0.0
        self.doubles = 0.01

    def is_open(self, sender, receiver):
        return (sender, receiver) not in self.cut

    def silent_s(self, sender, receiver):
        """How long nothing has got through in that direction."""
        return self._world.loop.time() - self.cut[sender, receiver] if (sender, receiver) in self.cut else 0.0

    def block(self, sender, receiver):
        self.cut.setdefault((sender, receiver), self._world.loop.time())

    def unblock(self, sender, receiver):
        self.cut.pop((sender, receiver), None)

    def heal(self):
        """Everything is ordinary again."""
        self.cut.clear()
        self.slow_s.clear()
        self.loss = 0.0

    def delay_s(self, sender, receiver):
        random = self._random
        delay = random.uniform(0.0002, 0.003)
        if random.random() < 0.02:
            delay += random.uniform(0, 0.2)  # a packet was sent again
        for key in ((sender, receiver), sender, receiver):
            if key in self.slow_s:
                delay += random.random() * self.slow_s[key]
        return delay

    def post(self, sender, receiver, deliver, *args):
        """Send a datagram; `deliver(*args)` is called once, twice, or never."""
        if not self.is_open(sender, receiver) or self._random.random() < self.loss:
            return
        for _ in range(1 + (self._random.random() < self.doubles)):
            self._world.later(self.delay_s(sender, receiver), self._arrive, sender, receiver, deliver, args)

    def _arrive(self, sender, receiver, deliver, args):
        if self.is_open(sender, receiver):
            deliver(*args)


class Pipe:
    """One direction of a connection: ordered, and nothing is lost in the middle."""

    def __init__(self, network, world, sender, receiver, deliver):
        self._network = network
        self._world = world
        self._ends = (sender, receiver)
        self._deliver = deliver
        self._free_at = 0.0
        self._waiting = []
        self.closed = False

    def send(self, *frame):
        loop = self._world.loop
        self._free_at = max(self._free_at, loop.time() + self._network.delay_s(*self._ends))
        self._world.at(self._free_at, self._arrive, frame)

    def _arrive(self, frame):
        if self.closed:
            return
        if self._waiting or not self._network.is_open(*self._ends):
            self._waiting.append(frame)
            if len(self._waiting) == 1:
                self._world.later(0.2, self._again)
            return
        self._deliver(*frame)

    def _again(self):
        """What was held up by a cut comes after it, in order."""
        if self.closed:
            return
        if not self._network.is_open(*self._ends):
            self._world.later(0.2, self._again)
            return
        waiting, self._waiting = self._waiting, []
        for frame in waiting:
            if not self.closed:
                self._deliver(*frame)
