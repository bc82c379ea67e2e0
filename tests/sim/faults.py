"""What goes wrong: drawn from the seed, each with its end, and all of it over when the cluster has to recover."""

import msgspec

HOUR_S = 3600.0
DAY_S = 24 * HOUR_S


class Chaos(msgspec.Struct):
    """Chances of small misfortunes that need no story of their own."""

    worker_dies: float = 0.01
    worker_hangs: float = 0.002
    worker_slow_s: float = 0.5
    plugins_fail: bool = True


class Faults:
    """Draws faults and undoes them."""

    def __init__(self, world, servers, nodes):
        self.world = world
        self.servers = servers
        self.nodes = nodes
        self.random = world.stream("faults")
        self.count = 0
        self.is_over = False
        self.kinds = (
            (4, self.kill_server), (3, self.power_cut_server), (2, self.blackout),
            (10, self.kill_node), (6, self.reboot_node), (8, self.cut_node), (5, self.one_way), (5, self.cut_servers),
            (4, self.slow_link), (3, self.slow_disk), (3, self.full_disk), (4, self.pause), (4, self.jump_clock),
            (3, self.supervisor_away), (2, self.flap),
        )  # fmt: skip

    def start(self, count, within_s):
        """Spread `count` faults over that time."""
        for at in sorted(self.random.uniform(5.0, within_s) for _ in range(count)):
            self.world.at(at, self.strike)

    def strike(self):
        """One fault of any kind, now."""
        if self.is_over:
            return
        [fault] = self.random.choices(
            [fault for _, fault in self.kinds], [weight for weight, _ in self.kinds]
        )
        self.count += 1
        fault()

    def _for(self, least_s, most_s, undo, *args):
        self.world.later(self.random.uniform(least_s, most_s), undo, *args)

    def _note(self, what, *who):
        self.world.note("FAULT", what, *who)

    def _any(self, machines):
        return self.random.choice(machines)

    def boot(self, one):
        if not one.machine.is_up:
            one.boot()

    # processes and machines

    def kill_server(self):
        server = self._any(self.servers)
        self._note("kill -9", server.name)
        server.machine.kill()
        self._for(0.5, 12.0, self.boot, server)

    def power_cut_server(self):
        server = self._any(self.servers)
        self._note("power cut", server.name)
        server.machine.kill(power_cut=True)
        server.store.power_cut()
        self._for(2.0, 15.0, self.boot, server)

    def blackout(self):
        """No server has power, all at the same moment."""
        self._note("blackout of all servers")
        for server in self.servers:
            server.machine.kill(power_cut=True)
            server.store.power_cut()
            self._for(1.0, 8.0, self.boot, server)

    def kill_node(self):
        node = self._any(self.nodes)
        self._note("kill -9", node.name)
        node.machine.kill()
        self._for(0.2, 20.0, self.boot, node)

    def reboot_node(self):
        node = self._any(self.nodes)
        self._note("power cut", node.name)
        node.reboot()
        self._for(3.0, 25.0, self.boot, node)

    def pause(self):
        one = self._any([*self.servers, *self.nodes])
        process = one.machine.process
        if process is not None and not process.paused:
            self._note("pause", one.name)
            process.pause()
            self._for(0.5, 15.0, self.resume, process)

    def resume(self, process):
        if process.alive and process.paused:
            process.resume()

    def flap(self):
        """A node that dies and comes back again and again."""
        node = self._any(self.nodes)
        self._note("flapping", node.name)
        for turn in range(6):
            self.world.later(4.0 * turn, node.machine.kill)
            self.world.later(4.0 * turn + 2.5, self.boot, node)

    def lose_nodes(self, nodes, away_s):
        """A switch or a rack fails: many nodes vanish at once. `away_s`: for how long each; None: until the end.

        Not drawn by chance: a scenario says when, and has enough nodes.
        """
        self._note("vanished together", *(node.name for node in nodes))
        self.count += 1
        for node, for_s in zip(nodes, away_s, strict=True):
            if for_s is None:
                node.reboot()
                continue
            for server in self.servers:
                for link in ((node.name, server.name), (server.name, node.name)):
                    self.world.network.block(*link)
                    self.world.later(for_s, self.world.network.unblock, *link)

    # network

    def cut_node(self):
        node, server = self._any(self.nodes), self._any(self.servers)
        self._cut([(node.name, server.name), (server.name, node.name)], 30.0)

    def one_way(self):
        ends = [self._any(self.nodes).name, self._any(self.servers).name]
        self.random.shuffle(ends)
        self._cut([tuple(ends)], 30.0)

    def cut_servers(self):
        """Two servers do not reach each other, or one does not reach the other; everybody else reaches both."""
        if len(self.servers) < 2:
            return
        one, other = (server.name for server in self.random.sample(self.servers, 2))
        self._cut([(one, other), (other, one)][: self.random.choice((1, 2))], 30.0)

    def _cut(self, links, most_s):
        self._note("cut", *(f"{a}->{b}" for a, b in links))
        for link in links:
            self.world.network.block(*link)
            self._for(1.0, most_s, self.world.network.unblock, *link)

    def slow_link(self):
        name = self._any([*self.servers, *self.nodes]).name
        self._note("slow network", name)
        self.world.network.slow_s[name] = self.random.uniform(0.05, 1.0)
        self._for(5.0, 20.0, self.world.network.slow_s.pop, name, None)

    # disks, clocks, supervisors

    def slow_disk(self):
        machine = self._any([*self.servers, *self.nodes]).machine
        self._note("slow disk", machine.name)
        self._set(machine, "disk_slow_s", self.random.uniform(0.02, 0.5), 0.0, 20.0)

    def full_disk(self):
        machine = self._any([*self.servers, *self.nodes]).machine
        self._note("full disk", machine.name)
        self._set(machine, "disk_is_full", True, False, 10.0)

    def supervisor_away(self):
        machine = self._any(self.nodes).machine
        self._note("supervisor away", machine.name)
        self._set(machine, "supervisor_is_away", True, False, 10.0)

    def _set(self, machine, name, bad, good, most_s):
        setattr(machine, name, bad)
        self._for(1.0, most_s, setattr, machine, name, good)

    def jump_clock(self):
        """A clock is set, by seconds or by days; often it is right again a little later."""
        machine = self._any([*self.servers, *self.nodes]).machine
        jump_s = self.random.choice(
            (-10 * DAY_S, -2 * HOUR_S, -60.0, -2.0, 2.0, 30.0, 3 * HOUR_S, 10 * DAY_S)
        )
        self._note("clock jumps", machine.name, jump_s)
        machine.wall_ahead_s += jump_s
        if self.random.random() < 0.5:
            self._for(1.0, 30.0, self._set_clock, machine, -jump_s)

    def _set_clock(self, machine, jump_s):
        self._note("clock is set", machine.name, jump_s)
        machine.wall_ahead_s += jump_s

    # the end

    def stop(self):
        """Undo everything, and start what is down."""
        self.is_over = True
        self.world.note("FAULTS END")
        self.world.network.heal()
        for one in [*self.servers, *self.nodes]:
            machine = one.machine
            machine.disk_slow_s, machine.disk_is_full, machine.supervisor_is_away = 0.0, False, False
            if machine.process is not None and machine.process.paused:
                machine.process.resume()
            self.boot(one)
