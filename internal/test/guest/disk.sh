# Usage: disk.sh DIR SYSTEM VARIANT
# Turns the output of root.sh, in SYSTEM, into DIR/disk.qcow2, which boots by BIOS and by UEFI. It needs no loop device.
set -euo pipefail
cd "$1"
system=$2 variant=$3 free=256
cp -a "$system/root" root
rm -f root/etc/apt/apt.conf.d/99mmdebstrap root/etc/ssh/ssh_host_*
: >root/etc/apt/sources.list
if [ "$variant" != base ]; then
  cp -a "$system/packages" root/srv/packages
  echo 'deb [trusted=yes] file:/srv/packages ./' >root/etc/apt/sources.list
  free=1024
fi
if [ "$variant" = node ]; then
  printf '#!/bin/sh\nexit 101\n' >root/usr/sbin/policy-rc.d
  chmod 755 root/usr/sbin/policy-rc.d
  DEBIAN_FRONTEND=noninteractive unshare --net chroot root env -u TMPDIR sh -ec \
    'apt-get -qq update; apt-get -qq install --no-install-recommends docker.io apparmor restic curl ca-certificates' >install.log 2>&1 || { tail install.log; exit 1; }
  rm -r root/usr/sbin/policy-rc.d root/srv/packages install.log
  : >root/etc/apt/sources.list
fi
: >root/etc/machine-id
: >root/etc/resolv.conf
rm -f root/var/lib/dbus/machine-id
echo guest >root/etc/hostname
echo '127.0.0.1 localhost' >root/etc/hosts
echo 'LANG=C.UTF-8' >root/etc/default/locale
echo 'LABEL=root / ext4 defaults 0 0' >root/etc/fstab
cat >root/etc/cloud/cloud.cfg.d/99-test.cfg <<EOF
# Never look for a metadata service.
datasource_list: [NoCloud, None]
# The rest saves time under emulation.
ssh_genkeytypes: [ed25519]
locale: false
apt: {preserve_sources_list: true}
EOF
cat >root/etc/systemd/system/test-shell.service <<'EOF'
[Unit]
Description=Shell for the test, if the machine has a serial port for it
ConditionPathExistsGlob=/dev/vport*

[Service]
Environment=HOME=/root
ExecCondition=/bin/sh -c '! grep -qx mesh.agent /sys/class/virtio-ports/*/name'
ExecStart=/bin/bash -c 'port=(/dev/vport*); exec <>$$port >&0; echo "<<booted>>"; exec bash'
EOF
ln -s ../test-shell.service root/etc/systemd/system/multi-user.target.wants/
for unit in timers.target ldconfig.service e2scrub_reap.service systemd-hwdb-update.service; do ln -sf /dev/null root/etc/systemd/system/$unit; done

# Both boot loaders read the kernel from the EFI system partition.
arguments='root=LABEL=root rw console=ttyS0 loglevel=4 net.ifnames=0 mitigations=off cryptomgr.notests init_on_alloc=0 audit=0 no_timer_check'
mkdir -p boot/EFI/BOOT boot/loader/entries
mv root/boot/vmlinuz-* boot/vmlinuz
mv root/boot/initrd.img-* boot/initrd
cp /usr/lib/systemd/boot/efi/systemd-bootx64.efi boot/EFI/BOOT/BOOTX64.EFI
printf 'linux /vmlinuz\ninitrd /initrd\noptions %s\n' "$arguments" >boot/loader/entries/debian.conf
printf 'DEFAULT debian\nLABEL debian\nKERNEL /vmlinuz\nINITRD /initrd\nAPPEND %s\n' "$arguments" >boot/syslinux.cfg

esp=48 size=$(($(du -sm root | cut -f1) * 115 / 100 + free)) # MiB
truncate -s $((1 + esp + size + 1))M disk.raw
sfdisk --quiet --no-reread --no-tell-kernel disk.raw <<EOF
label: gpt
start=1MiB, size=${esp}MiB, type=uefi, attrs=LegacyBIOSBootable
size=${size}MiB, type=linux
EOF
export MTOOLS_SKIP_CHECK=1
mformat -i disk.raw@@1M -T $((esp * 2048)) -h 64 -s 32 -H 2048 -v ESP ::
mcopy -s -i disk.raw@@1M boot/* ::
syslinux --install --offset $((1 << 20)) disk.raw
dd if=/usr/lib/syslinux/mbr/gptmbr.bin of=disk.raw bs=440 count=1 conv=notrunc status=none
mkfs.ext4 -q -F -L root -E offset=$(((1 + esp) << 20)),nodiscard -d root disk.raw ${size}M
qemu-img convert -f raw -O qcow2 disk.raw disk.qcow2
rm -r --one-file-system root boot disk.raw
