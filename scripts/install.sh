#!/bin/sh
# Downloads a release of Mesh, verifies its checksums and installs its programs. It starts no mesh.
set -eu

usage() {
  cat <<USAGE
usage: install.sh [--complete | --without-go | --host | --cli] [--no-engine] BASE_URL

BASE_URL is the directory that has the release's SHA256SUMS, as https://, http:// or file://.

  (default)  the installer and the CLI, for a mesh's first machine
  --complete also Go and the optional images, which a mesh otherwise downloads
             from BASE_URL on first use; implied by a file:// that has them
  --without-go  with apt, also the optional images, but not Go; the mesh then
             uses Go's public image, and downloads nothing from BASE_URL
  --host     the host, for a machine that joins a mesh
  --cli      only the CLI; the default on macOS
  --no-engine  install neither a container engine nor sqlite3
USAGE
}

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

warn() { echo "install.sh: warning: $*" >&2; }

. "$(dirname "$0")/../internal/prerequisites/packages.sh" # scripts/standalone-installer inserts the file here

is_installed() { dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q ' installed$'; }

# is_listed PREFIX SUFFIX is false for a file that earlier releases lack.
is_listed() { grep -q "[ *]$1_.*_$2\$" SHA256SUMS; }

# lacks_only_go DIR is true for a local directory with the packages that mesh setup uploads.
lacks_only_go() { has apt-get && ls "$1"/mesh-genesis-databases_* >/dev/null 2>&1 && ! ls "$1"/mesh-genesis-complete_* >/dev/null 2>&1; }

# download NAME writes a file of the release to the current directory. Some servers read + in a path as a space.
download() {
  url=$base/$(printf %s "$1" | sed 's/+/%2B/g')
  if [ -d "${base#file://}" ]; then
    cat "${base#file://}/$1" >"$1"
  elif has curl; then
    curl --fail --location --proto-redir "$redirects" --retry 3 --connect-timeout 30 --speed-limit 1 --speed-time 60 --progress-bar --output "$1" "$url"
  elif has wget; then
    wget -T 60 -O "$1" "$url"
  else
    fail "install curl or wget first"
  fi || fail "cannot download $1; check the URL and the network. Nothing was installed"
}

checksum() {
  if has sha256sum; then sha256sum <"$1"; else shasum -a 256 <"$1"; fi | cut -d ' ' -f 1
}

# fetch PREFIX SUFFIX downloads and verifies the file PREFIX_VERSION_SUFFIX, and adds it to $files.
fetch() {
  line=$(grep -E "^[0-9a-f]{64} [ *]$1_[A-Za-z0-9.+~]+_$2\$" SHA256SUMS) || fail "the release's SHA256SUMS lists no file $1_VERSION_$2"
  [ "$(echo "$line" | wc -l)" -eq 1 ] || fail "the release's SHA256SUMS lists several versions of $1"
  name=$(echo "$line" | cut -c 67-)
  if [ -d "${base#file://}" ]; then echo "verifying $name"; else echo "downloading $name"; fi
  download "$name"
  [ "$(checksum "$name")" = "${line%% *}" ] || fail "$name is damaged: it does not match SHA256SUMS. Nothing was installed; try again"
  files="$files ./$name"
}

install_packages() {
  # The installer needs the CLI of its own version.
  if [ "$role" = cli ] && is_installed mesh-genesis; then
    fail "this machine has the installer, which is upgraded together with the CLI; omit --cli"
  fi
  if is_installed mesh-genesis-complete; then extras=complete; fi
  if [ "$role" = genesis ] && is_listed "mesh-genesis-$extras" "$arch.deb"; then programs="$programs mesh-genesis-$extras"; fi
  for package in $programs; do fetch "$package" "$arch.deb"; done
  if [ "$role" != cli ] && [ -n "$engine" ]; then
    install_dependencies 120 || fail "Mesh was not installed. For a node that runs no containers, pass --no-engine"
  fi
  # apt_install removes nothing. A mesh has its own copy of this package's images.
  if [ "$role" = genesis ] && [ "$extras" != databases ] && is_installed mesh-genesis-databases; then
    apt-get remove --yes -o DPkg::Lock::Timeout=300 mesh-genesis-databases </dev/null
  fi
  # shellcheck disable=SC2086 # the names have no spaces
  apt_install $files
  if [ "$role" = genesis ]; then record_url "$(dpkg-query -L mesh-genesis | grep '/mesh/carried$')"; fi
}

# record_url DIR tells the installer with that carried directory where the optional files are.
record_url() {
  [ -d "$1" ] || return 0
  rm -f "$1/release-url" # of an earlier release
  if [ -z "$extras" ]; then printf '%s\n' "$base" >"$1/release-url"; fi
}

# install_tarball replaces an earlier release in /opt/mesh only after it has unpacked the new one.
install_tarball() {
  if [ -d /opt/mesh/carried ] && [ ! -e /opt/mesh/carried/release-url ]; then extras=complete; fi
  if [ "$os" = darwin ]; then
    fetch mesh-cli "darwin_$arch.tar.gz"
  elif [ -z "$extras" ] && is_listed mesh-genesis "linux_$arch.tar.gz"; then
    fetch mesh-genesis "linux_$arch.tar.gz"
  else
    fetch mesh "linux_$arch.tar.gz"
  fi
  if [ "$role" = genesis ]; then
    rm -rf /opt/mesh/.new
    mkdir -p /opt/mesh/.new /usr/local/bin
    tar -xzf "${files# }" -C /opt/mesh/.new --strip-components 1
    rm -rf /opt/mesh/carried
    mv /opt/mesh/.new/* /opt/mesh/
    rmdir /opt/mesh/.new
    record_url /opt/mesh/carried
    for program in $programs mesh-restic; do ln -sf "/opt/mesh/$program" /usr/local/bin/; done
  else
    tar -xzf "${files# }" "mesh/$programs" mesh/mesh-restic
    mkdir -p /usr/local/bin
    install -m 755 "mesh/$programs" mesh/mesh-restic /usr/local/bin/
  fi
}

# Everything runs from this function, so that a truncated download of this script does nothing.
main() {
  role=genesis base='' files='' extras='' engine=yes
  for argument; do
    case $argument in
    --host | --cli) role=${argument#--} ;;
    --complete) extras=complete ;;
    --without-go) extras=${extras:-databases} ;;
    --no-engine) engine='' ;;
    -h | --help) usage && exit ;;
    https://?* | http://?* | file://?*) base=${argument%/} ;;
    *) usage >&2 && fail "$argument is neither an option nor a URL" ;;
    esac
  done
  [ -n "$base" ] || { usage >&2 && fail "BASE_URL is missing"; }
  if [ -z "$extras" ] && lacks_only_go "${base#file://}"; then
    extras=databases
    warn "${base#file://} lacks the package mesh-genesis-complete, so the mesh will use Go's public image"
  fi
  case $base in file://* | *://*@*) extras=${extras:-complete} ;; esac # builders cannot read such a URL
  case $(uname -m) in
  x86_64 | amd64) arch=amd64 ;;
  aarch64 | arm64) arch=arm64 ;;
  *) fail "Mesh has no release for $(uname -m), only for amd64 and arm64" ;;
  esac
  case $(uname -s)/$role in
  Linux/*) os=linux ;;
  Darwin/genesis | Darwin/cli) os=darwin role=cli ;;
  *) fail "nodes need Linux, and this script installs the CLI only on Linux and macOS" ;;
  esac
  [ "$(id -u)" = 0 ] || fail "installing requires root; run this script with sudo"
  redirects='=https'
  case $base in http://*)
    redirects='=http,https'
    warn "over http, the checksums detect damage but not tampering"
    ;;
  esac
  case $role in
  genesis) programs='mesh mesh-genesis' next='mesh-genesis install for a new mesh, mesh-genesis restore to recover a lost one, or mesh-genesis upgrade' ;;
  host) programs=mesh-host next='mesh node invite NAME, on a machine with the CLI, prints the command that joins this one' ;;
  cli) programs=mesh next='export MESH_CONTEXT=operator.json; mesh status' ;;
  esac

  umask 022
  work=$(mktemp -d "${TMPDIR:-/var/tmp}/mesh-install.XXXXXX") # /tmp is often in memory
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  chmod 755 "$work" # apt reads the packages as its own user
  cd "$work"
  download SHA256SUMS
  if [ "$os" = linux ] && has apt-get; then install_packages; else install_tarball; fi
  printf '\ninstalled %s\nnext: %s\n' "$programs" "$next"
}

main "$@"
