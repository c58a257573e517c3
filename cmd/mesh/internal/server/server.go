// Package server runs Mesh's installers on another machine, for mesh setup. It stores no progress: each run reads the
// machine's state, and the installers resume by themselves.
package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Server is a machine on which the caller has logged in.
type Server struct {
	Host *remote.Host
	Dir  string // of the mesh's installation
	Log  io.Writer
	State
}

// State describes a machine as of the last [Server.Inspect].
type State struct {
	Arch         string
	HasApt       bool
	HasInstaller bool
	Packages     []string // the file names of Mesh's installed Debian packages
	Addresses    []string // IPv4
	RouteAddress string   // the source address of the default route
	Listeners    []Listener
	// In bytes, or negative if unknown. FreeDisk is that of Dir's file system.
	FreeDisk, FreeMemory int64

	Started    bool                  // an installation has been started in Dir
	Installed  bool                  // its controller has taken over
	NeedsGo    bool                  // it has plugins, or was installed with all files and so may be air-gapped
	Operator   apiclient.ContextFile // the installation's
	FirstNode  Node                  // the installation's
	JoinedNode Node                  // set if the machine has joined a mesh instead

	FromBackup bool // the installation was started from a backup
	Recovering bool // the installer has not followed that recovery to its end
	Rehearsal  bool // that recovery is a rehearsal

	ChangingKeys bool     // a replacement of the mesh's keys is unfinished
	RetiredCAs   []string // the fingerprints that the mesh had before it got new keys
}

// Node is part of a host's configuration.
type Node struct {
	Name    string `json:"node"`
	Address string `json:"address"`
	Engine  string `json:"engine"`
	// Fingerprint identifies the node's mesh. It is empty unless that mesh has closed its internal ports.
	Fingerprint string `json:"fingerprint"`
}

// exclusively makes a script wait for that of an earlier run, which can outlive its connection. Daemons must not inherit the lock.
func exclusively(script string) string {
	return `exec 9>/run/mesh-setup.lock
if command -v flock >/dev/null && ! flock -n 9; then echo "waiting for an earlier mesh setup on this server" >&2; flock 9; fi
cd /; (` + script + `) 9>&-; exit`
}

// "ip route get" only reads the routing table.
const inspectScript = `value system "$(uname -sm)"
value apt "$(command -v apt-get)"
value installer "$(command -v mesh-genesis)"
value packages "$(dpkg-query -W -f '${db:Status-Status} ${Package}_${Version}_${Architecture}.deb\n' 'mesh*' 2>/dev/null | sed -n 's/^installed //p')"
value addresses "$(ip -4 -o address | awk '{ sub("/.*", "", $4); print $4 }')"
value route "$(ip -4 route get 192.0.2.1 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p')"
value listeners "$(ss -Hltnp 2>/dev/null | tr '\n' ';')"
value memory "$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)"
existing=$1; while [ ! -e "$existing" ]; do existing=$(dirname "$existing"); done
value disk "$(df -Pk "$existing" | awk 'NR == 2 { print $4 }')"
[ ! -d "$1/genesis" ] || value started yes
[ ! -e "$1/genesis/adopted.json" ] || value installed yes
grep -qs '"deferred": *true' "$1/genesis/images.json" && [ ! -e "$1/genesis/plugins.json" ] || value go yes
[ ! -e "$1/genesis/restore.json" ] || value restored yes
! grep -qs '"rehearsal": *true' "$1/genesis/restore.json" || value rehearsal yes
[ ! -e "$1/genesis/recovering" ] || value recovering yes
[ ! -e "$1/genesis/key-change.json" ] || value changing yes
[ ! -e "$1/genesis/keys/retired-cas" ] || value retired "$(tr '\n' ' ' <"$1/genesis/keys/retired-cas")"
host=/var/lib/mesh/host
for file in "operator $1/operator.json" "first $1/node/state/config.json" "joined $host/config.json" "policy $host/admission.json"; do
  [ ! -e "${file#* }" ] || value "${file%% *}" "$(cat "${file#* }")"
done`

// Inspect reads the machine's state.
func (s *Server) Inspect(ctx context.Context) error {
	values, err := s.Host.Values(ctx, s.Log, exclusively(inspectScript), s.Dir)
	if err != nil {
		return fmt.Errorf("inspect the server: %w", err)
	}
	s.State = State{
		Arch:   map[string]string{"Linux x86_64": "amd64", "Linux aarch64": "arm64"}[values["system"]],
		HasApt: values["apt"] != "", HasInstaller: values["installer"] != "", Started: values["started"] != "", Installed: values["installed"] != "",
		Addresses: strings.Fields(values["addresses"]), RouteAddress: values["route"], Packages: strings.Fields(values["packages"]),
		NeedsGo:    values["installed"] != "" && values["go"] != "",
		FromBackup: values["restored"] != "", Recovering: values["recovering"] != "", Rehearsal: values["rehearsal"] != "",
		ChangingKeys: values["changing"] != "", RetiredCAs: strings.Fields(values["retired"]),
		Listeners: parseListeners(values["listeners"]), FreeDisk: parseKiB(values["disk"]), FreeMemory: parseKiB(values["memory"]),
	}
	if s.Arch == "" {
		return fmt.Errorf("%s runs %q, but a node needs Linux on amd64 or arm64", s.Host.Destination, values["system"])
	}
	_ = json.Unmarshal([]byte(values["operator"]), &s.Operator) // the caller reports a token that does not work
	for name, node := range map[string]*Node{"first": &s.FirstNode, "joined": &s.JoinedNode, "policy": &s.JoinedNode} {
		if err := json.Unmarshal([]byte(cmp.Or(values[name], "{}")), node); err != nil {
			return fmt.Errorf("read the host's configuration on %s: %w", s.Host.Destination, err)
		}
	}
	return nil
}

// NATAddress returns the IPv4 address at which ssh reaches the machine, if that is not one of the machine's own.
func (s *Server) NATAddress(ctx context.Context) string {
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip4", s.Host.Address) // there is none behind a jump host
	if len(found) == 0 || slices.ContainsFunc(found, func(ip net.IP) bool { return ip.IsLoopback() || slices.Contains(s.Addresses, ip.String()) }) {
		return ""
	}
	return found[0].String()
}

// detached lets a script finish if the connection is lost. Its next line of output would otherwise kill it with SIGPIPE.
func detached(script string) string {
	return `status=/run/mesh-setup.status; echo 1 >$status
{ set +e; (set -e; ` + script + `) 2>&1; echo $? >$status; } | { cat || cat >/dev/null; }
exit "$(cat $status)"`
}

// run runs a script to its end, and prints its output.
func (s *Server) run(ctx context.Context, stdin io.Reader, script string, args ...string) error {
	out := &indenter{out: s.Log}
	defer out.flush()
	return s.Host.Run(ctx, stdin, out, out, exclusively(detached(script)), args...)
}

// Genesis runs a command of mesh-genesis for the installation.
func (s *Server) Genesis(ctx context.Context, command string, flags ...string) error {
	return s.GenesisWithInput(ctx, nil, command, flags...)
}

// GenesisWithInput is like [Server.Genesis], with a standard input.
func (s *Server) GenesisWithInput(ctx context.Context, stdin io.Reader, command string, flags ...string) error {
	if err := s.run(ctx, stdin, `mesh-genesis "$@"`, append([]string{command, "--dir", s.Dir}, flags...)...); err != nil {
		return fmt.Errorf("run mesh-genesis %s: %w", command, err)
	}
	return nil
}

// Join runs mesh-host join. The token travels on standard input, which keeps it out of both machines' process lists.
func (s *Server) Join(ctx context.Context, token string, flags ...string) error {
	if err := s.run(ctx, strings.NewReader(token+"\n"), `mesh-host join --token-file - "$@"`, flags...); err != nil {
		return fmt.Errorf("run mesh-host join: %w", err)
	}
	return nil
}
