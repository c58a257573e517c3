# Init process of a lab machine: machine.sh DIR NAME OWNED. It reads its network addresses from standard input.
set -eu
dir=$1 name=$2 owned=$3
lab=${dir%/machines/*}
exec 3<&0 </dev/null
mount --make-rprivate /
mount -t proc proc /proc
hostname "$name"

resolver=/etc/resolv.conf
if grep -q '^nameserver 127\.' $resolver && [ -e /run/systemd/resolve/resolv.conf ]; then resolver=/run/systemd/resolve/resolv.conf; fi
nameservers=$(cat $resolver)

# Set the shared directories aside, because the overlays below may hide them.
shared=$(cat "$lab/shared" 2>/dev/null || true)
for at in $shared; do
  mkdir -p "$dir/shared$at"
  mount --bind "$at" "$dir/shared$at"
done

# Mount writable overlays on the real machine's directories. The machine can be killed at any time, so the
# first-boot steps repeat until the "began" marker exists.
for at in usr etc root opt var/lib var/cache var/log var/spool; do
  [ -d "/$at" ] || continue
  below=/$at
  [ $at = root ] || [ ! -d "$lab/system/$at" ] || below=$lab/system/$at
  [ $at != usr ] || below=$lab/usr:$below # with the mesh's programs in local/bin
  if ! [ -e "$dir/began" ]; then
    mkdir -p "$dir/own/$at" "$dir/work/$at"
    chmod --reference="/$at" "$dir/own/$at"
    chown --reference="/$at" "$dir/own/$at"
  fi
  mount -t overlay overlay -o "lowerdir=$below,upperdir=$dir/own/$at,workdir=$dir/work/$at" "/$at"
done
for at in $shared; do
  mkdir -p "$at"
  mount --bind "$dir/shared$at" "$at"
done
if ! [ -e "$dir/began" ]; then
  rm -rf /var/lib/mesh /etc/mesh /etc/clock-offset
  tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
  echo "$name" >/etc/hostname
  echo "127.0.0.1 localhost" >/etc/hosts
  rm -f /etc/gitconfig.lock
  git config --system user.name root
  git config --system user.email "root@$name"
  # For "service docker restart". The loop below starts the engine again.
  mkdir -p /etc/init.d
  cat >/etc/init.d/docker <<'END'
#!/bin/sh -e
[ "$1" = restart ]
pid=$(cat /run/docker.pid)
kill "$pid"
while [ -e "/proc/$pid" ]; do sleep 0.1; done
END
  chmod +x /etc/init.d/docker
  : >"$dir/began"
fi
# Mount the checkout read-only at a fixed path, because the mounts below may hide its real path.
mkdir -p /usr/src/mesh
mount --bind "$lab/checkout" /usr/src/mesh
mount -o remount,bind,ro /usr/src/mesh
# These directories are private bind mounts. Docker's overlay storage cannot be placed on another overlay.
[ ! -e "$dir/disk" ] || mount -o loop,discard "$dir/disk" "$dir/own/plain"
for at in var/lib/docker srv tmp var/tmp; do
  mkdir -p "$dir/own/plain/$at" "/$at"
done
chmod 1777 "$dir/own/plain/tmp" "$dir/own/plain/var/tmp"
mount --bind "$dir/own/plain/srv" /srv
mount --bind "$dir/own/plain/tmp" /tmp
mount --bind "$dir/own/plain/var/lib/docker" /var/lib/docker
cd /
# Give each machine its own hardware UUID, or the mesh would treat them as one machine.
hardware=/sys/class/dmi/id/product_uuid
[ ! -e $hardware ] || mount --bind /etc/machine-id $hardware
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
mkdir -m 1777 /run/lock
if [ -e "$dir/memory" ]; then
  group=/sys/fs/cgroup/memory limit=memory.limit_in_bytes
  [ -d $group ] || group=/sys/fs/cgroup limit=memory.max
  for part in mesh-lab $(echo "$dir" | tr / ' '); do
    [ $limit != memory.max ] || echo +memory >"$group/cgroup.subtree_control"
    group=$group/$part
    mkdir -p "$group"
  done
  mkdir -p "$group/system"
  cat "$dir/memory" >"$group/$limit"
  ln -s "$group/system/cgroup.procs" /run/lab-cgroup
  echo $$ >/run/lab-cgroup
fi
echo "$nameservers" >/etc/resolv.conf.next # resolv.conf may be a symlink into /run
mv -f /etc/resolv.conf.next /etc/resolv.conf
mount --bind "$dir/own/plain/var/tmp" /var/tmp

# Exit if the parent died before it set up the network.
read -r address gateway containers <&3 || exit 1
ip link set lo up
ip address add "$address" dev eth0
ip link set eth0 up
ip route add default via "$gateway"
ip route add 10.79.0.0/16 dev eth0 # addresses behind NAT time out, and never leave the lab

# Move the lab's interface to a router that maps its address to a private one.
if [ -e /etc/lab-nat ]; then
  public=${address%/*} private=$(cat /etc/lab-nat)
  router=${private%.*}.1
  ip netns add nat
  ip link set eth0 netns nat
  ip link add eth0 type veth peer name inside netns nat
  ip netns exec nat sh -ec "
    ip address add $address dev eth0; ip link set eth0 up
    ip address add $router/24 dev inside; ip link set inside up
    ip route add default via $gateway; ip route add blackhole 10.79.0.0/16
    sysctl -qw net.ipv4.ip_forward=1
    iptables -t nat -A PREROUTING -d $public -j DNAT --to-destination $private
    iptables -t nat -A POSTROUTING -s $private -j SNAT --to-source $public"
  ip address add "$private/24" dev eth0
  ip link set eth0 up
  ip route add default via "$router"
fi
[ ! -e /etc/lab-ufw ] || /lib/ufw/ufw-init start

# Close the internal ports before the engine starts, as the hosts' systemd units would.
[ ! -e /var/lib/mesh/host/firewall.json ] || mesh-host firewall || true
for node in /srv/*/node; do
  [ ! -e "$node/state/firewall.json" ] || "$node/../programs/mesh-host" firewall --root "$node" || true
done

# Restart the engine when it exits, as a service manager would.
engine() {
  while :; do
    rm -f /run/docker.pid /run/docker/containerd/containerd.pid
    dockerd --bip="$containers" --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent="/mesh-lab$dir" || true
    sleep 0.2
  done
}
if [ "$containers" = none ]; then
  mesh-lab serve-git /srv/git "${address%/*}:80" &
else
  engine >>/var/log/docker.log 2>&1 &
  until curl -fs --unix-socket /run/docker.sock http://engine/_ping >/dev/null; do sleep 0.1; done
fi
[ ! -e /etc/cluster ] || sh /etc/rc.local
# Start the hosts that systemd would start: a joined node's and an installation's.
[ ! -e /var/lib/mesh/host/config.json ] || mesh-host run --detach || true
for node in /srv/*/node; do
  [ ! -e "$node/state/config.json" ] || "$node/../programs/mesh-host" run --root "$node" --detach || true
done
: >/run/booted

# Wait forever, which also reaps orphaned processes. An owned machine stops when its owner
# exits and standard input closes.
if [ "$owned" = yes ]; then cat <&3 >/dev/null & else sleep infinity & fi
wait $!
