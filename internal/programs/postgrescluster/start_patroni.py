"""Starts Patroni, and corrects a fault of its version 3.0.2, which Debian 12 has.

A leader that was cut off or frozen for longer than its lease gets a new lease, and overwrites the leader key unconditionally. It is
then promoted again, and its successor's acknowledged writes are lost. Later versions compare the key first, as this one does.
"""
from patroni.__main__ import main
from patroni.dcs.etcd3 import Etcd3
from patroni.version import __version__


def update_leader(self):
    leader = self.cluster and self.cluster.leader
    self._last_lease_refresh = 0
    self.refresh_lease()
    if not leader:
        return False
    if leader.session == self._lease:
        return True
    return bool(self.retry(self._client.put, self.leader_path, self._name, self._lease, mod_revision=leader.index))


if __name__ == "__main__":
    if __version__ == "3.0.2":
        Etcd3._update_leader = update_leader
    main()
