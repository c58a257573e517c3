# Usage: root.sh DIR
# Builds a Debian system with cloud-init in DIR/root. DIR/packages is an apt repository with what a node also needs.
set -euo pipefail
dir=$1
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
# Use the mirror, proxy and date checks that this machine's apt uses.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $suite" 'Component: main' | awk '/^http/ && !seen++')
proxy=$(apt-config dump --format '%v' Acquire::http::Proxy)
apt-config dump --no-empty Acquire::http Acquire::https Acquire::Check-Date Acquire::Check-Valid-Until >"$dir/apt.conf"
# A small initrd is much faster to build and to boot.
small_initrd='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"
  printf "MODULES=list\nRESUME=none\nCOMPRESS=gzip\n" >"$1/etc/initramfs-tools/conf.d/small"
  printf "%s\n" virtio_pci virtio_blk virtio_scsi virtio_console virtio-rng sd_mod ata_piix >"$1/usr/share/initramfs-tools/modules.d/small"'
download='set -e
  APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq clean
  APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq --download-only install docker.io restic sqlite3 curl ca-certificates apparmor
  mv "$1"/var/cache/apt/archives/*.deb "$1/../packages"'
mkdir "$dir/packages"
http_proxy=${proxy:-${http_proxy:-}} mmdebstrap --quiet --variant=apt --aptopt="$dir/apt.conf" \
  --include=systemd-sysv,udev,dbus,linux-image-cloud-amd64,cloud-init,cloud-guest-utils,openssh-server,ifupdown,isc-dhcp-client,e2fsprogs \
  --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-include=/usr/share/doc/*/copyright' \
  --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' \
  --setup-hook="$small_initrd" --customize-hook="$download" "$suite" "$dir/root" ${mirror:+"$mirror"}
cd "$dir/packages"
for deb in *.deb; do
  name=${deb//%3a/-}
  [ "$name" = "$deb" ] || mv "$deb" "$name"
  dpkg-deb -f "$name"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -c %s "$name")" "$(sha256sum <"$name" | cut -d' ' -f1)"
done >Packages
