#cloud-boothook
#!/bin/sh
# Starts Mesh's agent, and makes sshd trust the mesh's certificates for this guest. User data cannot override a boot hook, as it
# could a key of a cloud-config. cloud-init may cache this script, so the values that change are read from the disk.
set -eu
seed=/run/mesh-agent/seed # stays mounted, because the agent runs from it
[ ! -e $seed/meta-data ] || exit 0
(umask 077 && mkdir -p $seed)
mount -o ro -t vfat "$(blkid -L CIDATA)" $seed

# The agent starts first, so that it works even if the guest's disk is full.
modprobe -q virtio_console || true # it may be built in
for _ in 1 2 3 4 5; do
  port=$(grep -lsx mesh.agent /sys/class/virtio-ports/*/name) && break
  sleep 1
done
agent="$seed/mesh-vm agent /dev/$(basename "${port%/name}") $seed"
if [ -z "$port" ]; then
  echo "mesh: the agent needs the driver virtio_console" >/dev/console
elif [ -d /run/systemd/system ]; then
  cat >/run/systemd/system/mesh-agent.service <<EOF
[Unit]
Description=Mesh guest agent
DefaultDependencies=no
IgnoreOnIsolate=yes
Conflicts=shutdown.target
Before=shutdown.target
StartLimitIntervalSec=0

[Service]
ExecStart=/bin/sh -c 'exec $agent'
Restart=always
RestartSec=1
KillMode=process
OOMPolicy=continue
TasksMax=infinity
EOF
  systemctl start --no-block mesh-agent.service || echo "mesh: the agent did not start" >/dev/console
else
  setsid sh -c "while :; do $agent; sleep 1; done" </dev/null >/dev/null 2>&1 &
fi

mkdir -p /etc/ssh /etc/mesh
install -m 0600 "$seed/mesh-env" /etc/mesh/env # the module's config
install -m 0644 "$seed/mesh-ca.pub" "$seed/mesh-principal" /etc/ssh/

# sshd uses the first value of each option.
config=/etc/ssh/sshd_config
options='TrustedUserCAKeys /etc/ssh/mesh-ca.pub
AuthorizedPrincipalsFile /etc/ssh/mesh-principal'
if [ ! -e $config ]; then
  echo "mesh: the guest has no SSH server"
elif grep -qi '^Include /etc/ssh/sshd_config.d/' $config; then
  mkdir -p $config.d
  echo "$options" >$config.d/00-mesh.conf
elif ! grep -q mesh-ca.pub $config; then
  cp -p $config $config.new
  echo "$options" | cat - $config >$config.new
  mv $config.new $config
fi

# cloud-init skips a step that it has ever started with the same user data, and then reports a success. Make it repeat the steps
# once after a rollback, and otherwise until they have succeeded. The agent then removes mesh-unfinished.
[ -n "$port" ] || exit 0
cd /var/lib/cloud/instances
for other in mesh-*; do
  [ "$other" != "$INSTANCE_ID" ] || continue
  [ ! -e "$other/sem/config_scripts_user" ] || [ -e "$other/mesh-unfinished" ] || : >"$other/mesh-succeeded"
  rm -rf "$other/sem"
done
cd "$INSTANCE_ID"
[ ! -e mesh-unfinished ] || rm -f sem/config_*
[ ! -e sem/config_scripts_user ] || exit 0
if [ -e mesh-succeeded ]; then : >/run/mesh-agent/repeated; else : >mesh-unfinished; fi
