package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/internal/buildkitd"
	"github.com/mesh-control/mesh/internal/buildkitd/relay"
	"github.com/mesh-control/mesh/internal/failover"
)

// managedAddress is the socket of the buildkitd that mesh-buildkit runs, as seen from inside the builder's
// container.
const managedAddress = "unix:///run/mesh-buildkit/buildkitd.sock"

type options struct {
	dir, program, external string
	cacheSize              string
	processes              int
	resolvConf             string
	allow, goProxy         string
	mirrors                []string
	deny, nodesFile        string
	credentials            []string
}

func parseOptions(args []string) options {
	var o options
	f := pflag.NewFlagSet("mesh-buildkit", pflag.ExitOnError)
	f.StringVar(&o.dir, "dir", "", "directory for the daemon's build cache and its socket, run/buildkitd.sock")
	f.StringVar(&o.program, "buildkitd", "", "path of the buildkitd executable")
	f.StringVar(&o.external, "builder-uses", managedAddress,
		"BuildKit address that the builder connects to; a non-default address means an external daemon, so none is started here")
	f.StringVar(&o.cacheSize, "cache-size", "10GB", "size to which garbage collection reduces the build cache")
	f.IntVar(&o.processes, "processes", 4096, "maximum number of processes across all running build steps; 0 means no limit")
	f.StringVar(&o.resolvConf, "resolv-conf", "/etc/resolv.conf", "resolv.conf file that lists the DNS servers for builds")
	f.StringVar(&o.allow, "network-allow", "", "comma-separated networks, hosts, host:port pairs and URLs that builds are always allowed to reach")
	f.StringVar(&o.goProxy, "go-proxy", "", "value of GOPROXY; builds are always allowed to download from the servers it lists")
	f.StringArrayVar(&o.mirrors, "mirror", nil, "URL of a proxy or package mirror that builds are always allowed to reach; may be repeated")
	f.StringVar(&o.deny, "network-deny", "", "comma-separated networks and hosts to block for builds, in addition to those blocked by default")
	f.StringVar(&o.nodesFile, "deny-nodes", "", "file that lists the addresses of the mesh's nodes; builds are blocked from reaching them")
	f.StringArrayVar(&o.credentials, "deny-server-of", nil, "block builds from reaching the server named in this credential file; may be repeated")
	_ = f.Parse(args) // exits on error
	return o
}

func (o options) usesManagedDaemon() bool { return o.external == managedAddress }

func (o options) newDaemon() (buildkitd.Daemon, error) {
	if o.dir == "" || o.program == "" {
		return buildkitd.Daemon{}, errUsage
	}
	size, err := units.RAMInBytes(o.cacheSize)
	if err != nil || size < units.MiB {
		return buildkitd.Daemon{}, fmt.Errorf("cache-size %q is invalid: use a size of at least 1MB, such as 10GB", o.cacheSize)
	}
	policy, err := o.networkPolicy()
	return buildkitd.Daemon{
		Program: o.program, Dir: o.dir, CacheSize: size, Processes: o.processes,
		Relay: &relay.Relay{Policy: policy, ResolvConf: o.resolvConf, Log: slog.New(slog.NewTextHandler(os.Stderr, nil))},
	}, err
}

func (o options) networkPolicy() (relay.Policy, error) {
	allow, err := relay.ParseRules(o.allow)
	if err != nil {
		return relay.Policy{}, fmt.Errorf("parse network-allow rules: %w", err)
	}
	deny, err := relay.ParseRules(o.deny)
	if err != nil {
		return relay.Policy{}, fmt.Errorf("parse network-deny rules: %w", err)
	}
	mirrors := append([]string{os.Getenv("HTTP_PROXY"), os.Getenv("HTTPS_PROXY")}, o.mirrors...)
	return relay.Policy{
		Allow: slices.Concat(allow, relay.MirrorRules(strings.Join(mirrors, ",")), relay.GoProxyRules(o.goProxy)),
		Deny: func() ([]relay.Rule, error) {
			machines, err := o.readMeshAddressRules()
			return append(machines, deny...), err
		},
	}, nil
}

// readMeshAddressRules returns one network rule per machine address in the mesh. It reads the addresses from
// o.nodesFile, which the builder updates before each build. It also reads the server addresses in the
// credential files, because older controllers send the builder no node addresses.
func (o options) readMeshAddressRules() ([]relay.Rule, error) {
	nodes, err := os.ReadFile(o.nodesFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	hosts := strings.Fields(string(nodes))
	for _, file := range o.credentials {
		servers, err := readCredentialHostnames(file)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, servers...)
	}
	return relay.ParseRules(strings.Join(hosts, ","))
}

// readCredentialHostnames returns the hostname of each server in a credential file. Its errors never include the
// file's content.
func readCredentialHostnames(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var credential struct{ URL, Addresses string }
	if json.Unmarshal(text, &credential) == nil {
		if u, err := url.Parse(credential.URL); err == nil {
			hosts := []string{u.Hostname()}
			for address := range strings.FieldsSeq(credential.Addresses) {
				hosts = append(hosts, failover.Host(address))
			}
			return hosts, nil
		}
	}
	return nil, fmt.Errorf("invalid credential file %s: expected JSON with a valid url field", file)
}
