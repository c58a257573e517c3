# Runs a real Docker daemon as the trial does, in new network, mount and PID namespaces.
set -x
mount -t tmpfs tmpfs /run # hides the machine's Docker, and is short enough for sockets
cp -R . "/run/a b"
cd "/run/a b"
ip link set lo up
echo 0 >/proc/sys/net/ipv4/ip_forward
ip netns add neighbour
ip link add lan type veth peer name lan netns neighbour
ip address add 10.99.0.1/24 dev lan
ip link set lan up
ip -n neighbour address add 10.99.0.2/24 dev lan
ip -n neighbour link set lan up
ip -n neighbour route add default via 10.99.0.1
iptables -A FORWARD -s 10.98.0.0/16 -m comment --comment "the owner's" -j ACCEPT
state() {
  for table in filter nat raw mangle; do iptables -t $table -S; done
  cat /proc/sys/net/ipv4/ip_forward
  ip -o link | cut -d: -f2
}
state >before

socket=$(scripts/engine start .mesh/engine)
docker --host "unix://$socket" network create application
mkdir .mesh/engine/exec/left
mount -t tmpfs tmpfs .mesh/engine/exec/left
iptables -S | grep -x -- '-P FORWARD DROP'

address=$(ip -4 -o address show docker0 | awk -F '[ /]+' '{ print $4 }')
for port in 7400 7405 8081 9000; do busybox httpd -p "$address:$port"; done
fetch=(curl -fsS --noproxy '*' -o /dev/null)
want_open() { ip netns exec neighbour "${fetch[@]}" --max-time 30 "http://$address:$1/go.mod"; }
want_closed() {
  "${fetch[@]}" "http://$address:$1/go.mod"
  if ip netns exec neighbour "${fetch[@]}" --max-time 1 "http://$address:$1/go.mod"; then exit 1; fi
}
want_open 8081
. scripts/trial/install.sh
dir=.mesh
close_ports
want_closed 7400
want_open 9000
mkdir .mesh/genesis
echo '{"registry": 7401, "controller": 7405}' >.mesh/genesis/ports.json # another program has 7400
close_ports
want_closed 7405
want_closed 8081
want_open 7400

iptables -A INPUT -p tcp --dport 2222 -j ACCEPT # the owner's, while the trial runs
make clean
[ ! -e .mesh ]
iptables -D INPUT -p tcp --dport 2222 -j ACCEPT
state | diff before -
