package main

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/internal/build/buildkitd"
	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
	"github.com/mesh-control/mesh/internal/files"
)

// managedAddress is the socket of the buildkitd that mesh-buildkit runs, as seen from inside the builder's
// container.
const managedAddress = "unix:///run/mesh-buildkit/buildkitd.sock"

type options struct {
	dir, program, external string
	cacheSize              string
	processes              int
	resolvConf             string
	idleTimeout            time.Duration
	network                relay.Settings
}

func parseOptions(args []string) options {
	var o options
	f := pflag.NewFlagSet("mesh-buildkit", pflag.ExitOnError)
	f.StringVar(&o.dir, "dir", "", "directory for the daemon's build cache and its socket, run/buildkitd.sock")
	f.StringVar(&o.program, "buildkitd", "", "path of the buildkitd executable")
	f.StringVar(&o.external, "builder-uses", managedAddress,
		"BuildKit address that the builder connects to; a non-default address means an external daemon, so none is started here")
	f.StringVar(&o.cacheSize, "cache-size", "auto", "size to which garbage collection reduces the build cache; auto is 1GB on a disk of 10GB, 4GB from 18GB, and a tenth from 40GB, up to 10GB")
	f.IntVar(&o.processes, "processes", 4096, "maximum number of processes across all running build steps; 0 means no limit")
	// buildkitd collects its cache up to a minute after a build.
	f.DurationVar(&o.idleTimeout, "idle-timeout", 90*time.Second, "time without a client after which buildkitd stops until the next build; 0 keeps it running")
	f.StringVar(&o.resolvConf, "resolv-conf", "/etc/resolv.conf", "resolv.conf file that lists the DNS servers for builds")
	f.StringVar(&o.network.Allow, "network-allow", "", "comma-separated networks, hosts, host:port pairs and URLs that builds are always allowed to reach")
	f.StringVar(&o.network.GoProxy, "go-proxy", "", "value of GOPROXY; builds are always allowed to download from the servers it lists")
	f.StringArrayVar(&o.network.Mirrors, "mirror", nil, "URL of a proxy or package mirror that builds are always allowed to reach; may be repeated")
	f.StringVar(&o.network.Deny, "network-deny", "", "comma-separated networks and hosts to block for builds, in addition to those blocked by default")
	f.StringVar(&o.network.NodesFile, "deny-nodes", "", "file that lists the addresses of the mesh's nodes; builds are blocked from reaching them")
	f.StringArrayVar(&o.network.Credentials, "deny-server-of", nil, "block builds from reaching the server named in this credential file; may be repeated")
	_ = f.Parse(args) // exits on error
	return o
}

func (o options) usesManagedDaemon() bool { return o.external == managedAddress }

// parseCacheSize returns a size in bytes. diskSize is 0 if it is unknown.
func parseCacheSize(text string, diskSize int64) (int64, error) {
	const (
		maxAutomatic = 10 * units.GiB
		// The cache holds a toolchain image twice, packed and unpacked. If that leaves no room, each edit installs the packages again.
		forToolchain = 4 * units.GiB
		smallestDisk = 10 * units.GiB // has nothing to spare
	)
	switch {
	case text != "auto":
		return units.RAMInBytes(text)
	case diskSize == 0:
		return maxAutomatic, nil
	}
	floor := min(forToolchain, (diskSize-smallestDisk)/2)
	return min(maxAutomatic, max(units.MiB, floor, diskSize/10)), nil
}

func (o options) newDaemon() (buildkitd.Daemon, error) {
	if o.dir == "" || o.program == "" {
		return buildkitd.Daemon{}, errUsage
	}
	size, err := parseCacheSize(o.cacheSize, files.TotalSpace(o.dir))
	if err != nil || size < units.MiB {
		return buildkitd.Daemon{}, fmt.Errorf("cache-size %q is invalid: use a size of at least 1MB, such as 10GB", o.cacheSize)
	}
	policy, err := o.network.Policy()
	return buildkitd.Daemon{
		Program: o.program, Dir: o.dir, CacheSize: size, Processes: o.processes, IdleTimeout: o.idleTimeout,
		Relay: &relay.Relay{Policy: policy, ResolvConf: o.resolvConf, Log: slog.New(slog.NewTextHandler(os.Stderr, nil))},
	}, err
}
