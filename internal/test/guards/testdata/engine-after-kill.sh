# Starts a real Docker daemon on the bridge of a killed one, in new network, mount and PID namespaces.
set -x
mount -t tmpfs tmpfs /run
ip link set lo up
ip link add docker0 type bridge
attach() { # attach LINK: starts a process behind a new interface, whose namespace is mounted as Docker does
  touch "/run/$1"
  unshare --net="/run/$1" true
  nsenter --net="/run/$1" sleep 600 >/dev/null &
  until [ "/proc/$!/ns/net" -ef "/run/$1" ]; do sleep 0.01; done
  ip link add "$1" master docker0 type veth peer name eth0 netns $!
}
attach veth0000001 # a container that has outlived its daemon
attach veth0000002
kill $!
wait $! || true

scripts/engine start /run/engine
ip link show veth0000001
if ip link show veth0000002; then exit 1; fi
