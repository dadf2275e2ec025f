"""A network between hosts of this machine that can lose, delay and cut what they send, one way if need be.

Each host is a network namespace with a TUN device; a process of its own carries packets between the devices by rules that change
while it runs. Needs root and /dev/net/tun. Several of them can be there at once, in a subnet each.
"""

import contextlib
import fcntl
import heapq
import ipaddress
import multiprocessing
import os
import random
import select
import struct
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from multiprocessing.connection import Connection

from harness import runs

TUN = "/dev/net/tun"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
PACKET_BYTES_MAX = 60_000
NETWORKS_MAX = 64
# The host that tests themselves run on.
OUTSIDE = 100


@dataclass
class Rules:
    """What happens to packets between hosts."""

    # Pairs (from, to) between which nothing passes.
    cut: set[tuple[int, int]] = field(default_factory=set)
    # Share of packets between nodes that is lost, and by how much the others are late, in seconds.
    loss: float = 0.0
    delay: float = 0.0


class Network:
    """Hosts by number, and the rules between them."""

    def __init__(self, number: int, hosts: list[int], control: Connection) -> None:
        self.number, self.hosts = number, hosts
        self.rules = Rules()
        self._control = control

    def _apply(self) -> None:
        self._control.send(self.rules)

    def cut(self, one: list[int], other: list[int], both_ways: bool = True) -> None:
        """Nothing passes from the one side to the other, nor back unless told otherwise."""
        self.rules.cut |= {(a, b) for a in one for b in other}
        if both_ways:
            self.rules.cut |= {(b, a) for a in one for b in other}
        self._apply()

    def isolate(self, host: int) -> None:
        """The host reaches no other node, but clients reach it."""
        self.cut([host], [other for other in self.hosts if other not in (host, OUTSIDE)])

    def disturb(self, loss: float, delay: float) -> None:
        self.rules.loss, self.rules.delay = loss, delay
        self._apply()

    def heal(self) -> None:
        self.rules = Rules()
        self._apply()

    def address(self, host: int) -> str:
        return _address(self.number, host)

    def command(self, host: int) -> list[str]:
        """What a command begins with that is to run on a host."""
        return _inside(_name(self.number, host))


def _address(number: int, host: int) -> str:
    return f"10.77.{number}.{host}"


def _name(number: int, host: int) -> str:
    """Of a host's network namespace and of its device."""
    return f"quiver{number}-{host}"


def _inside(namespace: str) -> list[str]:
    return ["ip", "netns", "exec", namespace]


def _device(name: str) -> int:
    device = os.open(TUN, os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


def _run(*words: str) -> None:
    subprocess.run(words, check=True, capture_output=True)


@contextlib.contextmanager
def _free_number() -> Iterator[int]:
    """The number of a network that no other process has, which is this one's until the end."""
    for number in range(NETWORKS_MAX):
        with open(f"/run/lock/quiver-network-{number}", "w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            yield number
            return
    raise RuntimeError(f"there are {NETWORKS_MAX} networks already")


def _carry(number: int, devices: dict[int, int], control: Connection) -> None:
    """Takes packets from device to device until the other end of `control` is closed."""
    rules, dice, packets = Rules(), random.Random(runs.SEED), 0
    late: list[tuple[float, int, int, bytes]] = []
    by_address = {ipaddress.ip_address(_address(number, host)).packed: host for host in devices}
    by_device = {device: host for host, device in devices.items()}
    poll = select.epoll()
    for device in [*by_device, control.fileno()]:
        poll.register(device, select.EPOLLIN)

    def deliver(to: int, packet: bytes) -> None:
        # A device whose queue is full loses packets, as any.
        with contextlib.suppress(OSError):
            os.write(devices[to], packet)

    while True:
        wait = max(0.0, late[0][0] - time.monotonic()) if late else None
        for ready, _ in poll.poll(wait):
            if ready == control.fileno():
                try:
                    rules = control.recv()
                except EOFError:
                    return
                continue
            for _ in range(64):
                try:
                    packet = os.read(ready, PACKET_BYTES_MAX + 100)
                except OSError:
                    break
                source, to = by_device[ready], by_address.get(packet[16:20])
                if to is None or (source, to) in rules.cut:
                    continue
                between_nodes = OUTSIDE not in (source, to)
                if between_nodes and dice.random() < rules.loss:
                    continue
                if between_nodes and rules.delay:
                    packets += 1
                    heapq.heappush(late, (time.monotonic() + dice.random() * 2 * rules.delay, packets, to, packet))
                else:
                    deliver(to, packet)
        while late and late[0][0] <= time.monotonic():
            _, _, to, packet = heapq.heappop(late)
            deliver(to, packet)


@contextlib.contextmanager
def network(count: int) -> Iterator[Network]:
    """A network of so many nodes, numbered from 1, that this process reaches, too."""
    hosts = [*range(1, count + 1), OUTSIDE]
    devices: dict[int, int] = {}
    with contextlib.ExitStack() as stack:
        number = stack.enter_context(_free_number())
        for host in hosts:
            name = _name(number, host)
            devices[host] = _device(name)
            stack.callback(os.close, devices[host])
            inside = []
            if host != OUTSIDE:
                # One that was killed has left its own behind.
                subprocess.run(["ip", "netns", "del", name], check=False, capture_output=True)
                _run("ip", "netns", "add", name)
                stack.callback(_run, "ip", "netns", "del", name)
                _run("ip", "link", "set", name, "netns", name)
                inside = _inside(name)
                _run(*inside, "ip", "link", "set", "lo", "up")
            _run(*inside, "ip", "addr", "add", f"{_address(number, host)}/24", "dev", name)
            _run(*inside, "ip", "link", "set", name, "up", "mtu", str(PACKET_BYTES_MAX))
        ours, theirs = multiprocessing.Pipe()
        carrier = multiprocessing.get_context("fork").Process(
            target=_forked, args=(number, devices, theirs, ours), daemon=True
        )
        carrier.start()
        theirs.close()
        try:
            yield Network(number, hosts, ours)
        finally:
            ours.close()
            carrier.join(5)
            carrier.kill()


def _forked(number: int, devices: dict[int, int], control: Connection, others: Connection) -> None:
    # Or the end of the parent would not be seen.
    others.close()
    _carry(number, devices, control)
