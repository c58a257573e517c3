package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/internal/network/listen"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

type options struct {
	brokerCredential string
	storeCredential  string
	metrics          string
	metricsAuth      listen.MetricsAuth
	work             string
	workers          int
	engine           string
	name             string
	toolchain        string
	toolchainImages  map[string]string
	caBundle         string
	key              string
	goProxy          string
	registries       map[string]string
	insecure         []string
	buildKit         string
	network          string
	networkAllow     string
	networkDeny      string
	httpProxy        string
	noProxy          string
	goPrivate        string
	limits           engine.Limits
	minFree          int64

	manual  bool
	onPhase func(schema.Phase)
	closers []func()
}

func (o *options) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.storeCredential, "store-credential", "", "JSON file with the URL, certificate and token of the mesh's registry")
	f.StringVar(&o.work, "work", "", "working directory; each builder needs its own ('mesh-builder build' defaults to a directory in the user's cache)")
	f.StringVar(&o.engine, "engine", "", "socket of the container engine that runs toolchain containers, such as unix:///run/docker.sock")
	f.StringVar(&o.name, "name", "", "name that identifies this builder in build results (default: the hostname)")
	f.StringVar(&o.toolchain, "toolchain", "host", "where compilers run: host (installed on this machine) or container (see --toolchain-image)")
	f.StringToStringVar(&o.toolchainImages, "toolchain-image", nil,
		"container image with a language's toolchain, as LANGUAGE=IMAGE; the languages are "+strings.Join(compile.Languages(), ", "))
	f.StringVar(&o.caBundle, "ca-bundle", "", "file of CA certificates to trust for git servers, package proxies, external registries and build steps")
	f.StringVar(&o.key, "key", "", "file with this builder's private key, which decrypts repository credentials and signs build provenance")
	f.StringVar(&o.goProxy, "go-proxy", "", "value of GOPROXY for downloading Go dependencies")
	f.StringToStringVar(&o.registries, "package-registry", nil, "package registry to download dependencies from, as LANGUAGE=URL; for Go, use --go-proxy")
	f.StringSliceVar(&o.insecure, "outside-insecure", nil, "external image registries to access without TLS, such as 127.0.0.1:5001")
	f.StringVar(&o.buildKit, "buildkit", os.Getenv("BUILDKIT_HOST"),
		"address of buildkitd, such as unix:///run/buildkit/buildkitd.sock; required to build images")
	f.StringVar(&o.network, "network", "off", "network access for build steps: on or off")
	f.StringVar(&o.networkAllow, "network-allow", "",
		"comma-separated networks, hosts and host:port pairs from which submodules and Git LFS objects may always be fetched")
	f.StringVar(&o.networkDeny, "network-deny", "",
		"comma-separated networks and hosts to block for submodules and Git LFS objects, in addition to this machine and the mesh's nodes; "+
			"without it, the build command blocks none")
	f.StringVar(&o.httpProxy, "http-proxy", "", "URL of a proxy for HTTP and HTTPS, used by the builder and by build steps")
	f.StringVar(&o.noProxy, "no-proxy", "", "comma-separated hosts that bypass the proxy")
	f.StringVar(&o.goPrivate, "go-private", "", "value of GOPRIVATE for downloading Go dependencies")
	f.Int64Var(&o.limits.Memory, "memory", 0,
		"memory limit in bytes for image builds and toolchain containers; 0 follows the available memory, and -1 means no limit")
	f.Float64Var(&o.limits.CPUs, "cpus", 0, "maximum number of CPU cores for image builds and toolchain containers; 0 means no limit")
	f.Int64Var(&o.limits.Processes, "processes", 4096, "maximum number of processes in a toolchain container; 0 means no limit")
	f.Int64Var(&o.minFree, "min-free", 0, "free space, in bytes, that a build requires on each disk it writes to; 0 means 5%, up to 1 GiB")
}

// newBuilder creates a Builder and its clients from the options.
func (o *options) newBuilder(ctx context.Context, log *slog.Logger) (*builder.Builder, error) {
	if err := o.applyDefaults(); err != nil {
		return nil, err
	}
	b := &builder.Builder{
		Name: o.name, Work: o.work, AllowLocal: o.manual, BuildKit: o.buildKit, Limits: o.buildLimits(), MinFree: o.minFree, OnPhase: o.onPhase, Log: log,
	}
	var err error
	if b.Network, err = o.buildNetworkSettings(); err != nil {
		return nil, err
	}
	if err := o.setProxyEnvironment(); err != nil {
		return nil, err
	}
	policy, err := o.sourcePolicy()
	if err != nil {
		return nil, &usageError{err}
	}
	if !o.manual || o.networkDeny != "" { // a manual build fetches with its user's own access, as git would
		b.SourcePolicy = policy
	}
	if o.storeCredential != "" {
		config, err := o.loadRegistryConfig(log)
		if err != nil {
			return nil, err
		}
		if b.Registry, err = registry.NewClient(config); err != nil {
			return nil, fmt.Errorf("invalid registry credential %s: %w", o.storeCredential, err)
		}
		o.closers = append(o.closers, b.Registry.Close)
		b.Renew = o.registryConfigReloader(b.Registry, config, log)
	}
	if o.engine != "" {
		e, err := engine.Open(o.engine, o.containerOwnerName())
		if err != nil {
			return nil, err
		}
		o.closers = append(o.closers, func() { _ = e.Close() })
		b.Engine = e
	}
	if o.key != "" {
		if _, err := os.Stat(o.key); err != nil {
			return nil, err
		}
		b.Open, b.OpenAccess, b.SigningKey = o.unsealRepositoryCredential, o.unsealLoginsAndSecrets, o.loadProvenanceSigningKey
	}
	b.Toolchains, err = o.findToolchains(ctx, b, log)
	return b, err
}

// unsealRepositoryCredential decrypts a repository credential. It reads the key file on each call, because mesh builder
// issue replaces the key.
func (o *options) unsealRepositoryCredential(url string, sealed schema.Sealed) ([]byte, error) {
	private, err := os.ReadFile(o.key)
	if err != nil {
		return nil, err
	}
	return pki.OpenRepository(private, pki.RepositoryCredential, url, sealed)
}

// unsealLoginsAndSecrets decrypts a job's registry logins and build secrets.
func (o *options) unsealLoginsAndSecrets(url string, sealed schema.Sealed) ([]byte, error) {
	private, err := os.ReadFile(o.key)
	if err != nil {
		return nil, err
	}
	return pki.OpenRepository(private, pki.BuildAccess, url, sealed)
}

// loadProvenanceSigningKey reads the builder's private key file and derives the key that signs provenance
// statements.
func (o *options) loadProvenanceSigningKey() (ed25519.PrivateKey, error) {
	private, err := os.ReadFile(o.key)
	if err != nil {
		return nil, err
	}
	return pki.BuilderSigningKey(private)
}

func (o *options) close() {
	for _, c := range o.closers {
		c()
	}
}

// nodeBuildKit is the socket of the BuildKit daemon that the builder module runs on its node.
const nodeBuildKit = "/var/lib/mesh/buildkit/daemon/run/buildkitd.sock"

func (o *options) applyDefaults() error {
	if o.name == "" {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		o.name = strings.ToLower(host)
	}
	if o.work == "" && o.manual {
		if err := o.acquireWorkDir(); err != nil {
			return err
		}
	}
	if _, err := os.Stat(nodeBuildKit); err == nil && o.manual && o.buildKit == "" {
		o.buildKit = "unix://" + nodeBuildKit
	}
	if o.work == "" {
		return &usageError{errors.New("--work is required")}
	}
	if o.caBundle != "" {
		if _, err := os.Stat(o.caBundle); err != nil {
			return err
		}
		// Setting SSL_CERT_FILE this late still works, because crypto/x509 reads it only when it first
		// verifies a certificate.
		return os.Setenv("SSL_CERT_FILE", o.caBundle)
	}
	return nil
}

// acquireWorkDir locks a free working directory in the user's cache and stores its path in o.work. The lock
// keeps other `mesh-builder build` processes out. Directories are reused, so the next build cleans up after
// one that was killed.
func (o *options) acquireWorkDir() error {
	root, err := os.UserCacheDir()
	if err != nil {
		return &usageError{fmt.Errorf("--work is required because the user has no cache directory: %w", err)}
	}
	for n := 1; ; n++ {
		dir := filepath.Join(root, "mesh-builder", "work", strconv.Itoa(n))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		dirLock, err := lock.Exclusive(filepath.Join(dir, "taken"))
		if errors.Is(err, lock.ErrHeld) {
			continue
		}
		if err != nil {
			return err
		}
		o.work = dir
		o.closers = append(o.closers, func() { _ = dirLock.Close() })
		return nil
	}
}

// containerOwnerName returns the owner label for this builder's containers and images. The builder cleans up
// only objects with that label.
//
// The label is normally the builder's name. A manual `mesh-builder build` uses
// "<name>.hand-<hash of working directory>", because its name defaults to the hostname and may not be unique.
// The dot prevents a clash with another builder's name.
func (o *options) containerOwnerName() string {
	if !o.manual {
		return o.name
	}
	work, err := filepath.Abs(o.work)
	if err != nil {
		work = o.work
	}
	sum := sha256.Sum256([]byte(work))
	return o.name + ".hand-" + hex.EncodeToString(sum[:6])
}

// buildLimits returns a build's limits. The default for memory leaves other workloads what they use, and at least a quarter of RAM.
func (o *options) buildLimits() engine.Limits {
	limits := o.limits
	limits.Memory = max(limits.Memory, 0)
	var machine syscall.Sysinfo_t
	if o.limits.Memory == 0 && syscall.Sysinfo(&machine) == nil {
		limits.Memory, limits.FollowAvailable = int64(machine.Totalram)*int64(machine.Unit)/4*3, true
	}
	return limits
}

func (o *options) loadRegistryConfig(log *slog.Logger) (registry.Config, error) {
	c, err := readCredential(o.storeCredential, "--store-credential")
	return registry.Config{URL: c.URL, Addresses: c.Addresses, CA: c.CA, Fingerprint: c.Fingerprint, Token: c.Password, Log: log, Insecure: o.insecure}, err
}

// registryConfigReloader returns a function that rereads the registry credential file and reconfigures the
// client. After `mesh registry move`, the host replaces that file without restarting the builder.
func (o *options) registryConfigReloader(client *registry.Client, current registry.Config, log *slog.Logger) func() {
	return func() {
		loaded, err := o.loadRegistryConfig(log)
		if err == nil && (loaded.URL != current.URL || loaded.Addresses != current.Addresses || loaded.CA != current.CA ||
			loaded.Fingerprint != current.Fingerprint || loaded.Token != current.Token) {
			if err = client.Update(loaded); err == nil {
				current = loaded
				log.Info("registry configuration changed", "registry", loaded.URL)
			}
		}
		if err != nil {
			log.Warn("failed to reload the registry credential; using the previous one", "error", err)
		}
	}
}

// readCredential reads a credential file. Its errors never quote the file's content.
func readCredential(file, flag string) (schema.Credential, error) {
	var c schema.Credential
	if file == "" {
		return c, &usageError{fmt.Errorf("%s is required", flag)}
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return c, err
	}
	if json.Unmarshal(data, &c) != nil || c.URL == "" {
		return c, fmt.Errorf("%s: invalid credential file: expected JSON with a url field", file)
	}
	return c, nil
}
