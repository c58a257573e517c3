#cloud-boothook
#!/bin/sh
# Makes sshd trust the mesh's certificates for this guest. User data cannot override a boot hook, as it could a key of a
# cloud-config. cloud-init caches this script, so the values that change when the guest moves are read from the disk.
set -eu
seed=$(mktemp -d)
mount -o ro -t vfat "$(blkid -L CIDATA)" "$seed"
trap 'umount "$seed"; rmdir "$seed"' EXIT
mkdir -p /etc/ssh /etc/mesh
install -m 0600 "$seed/mesh-env" /etc/mesh/env # the module's config
install -m 0644 "$seed/mesh-ca.pub" "$seed/mesh-principal" /etc/ssh/

# sshd uses the first value of each option.
config=/etc/ssh/sshd_config
options='TrustedUserCAKeys /etc/ssh/mesh-ca.pub
AuthorizedPrincipalsFile /etc/ssh/mesh-principal'
if grep -qi '^Include /etc/ssh/sshd_config.d/' $config; then
  mkdir -p $config.d
  echo "$options" >$config.d/00-mesh.conf
elif ! grep -q mesh-ca.pub $config; then
  cp -p $config $config.new
  echo "$options" | cat - $config >$config.new
  mv $config.new $config
fi

if [ -e "$seed/mesh-sandbox" ]; then
  (until [ -e /run/cloud-init/result.json ]; do sleep 1; done; echo booted >/dev/ttyS1) </dev/null >/dev/null 2>&1 &
fi
