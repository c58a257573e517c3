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
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

type options struct {
	brokerCredential string
	storeCredential  string
	metrics          string
	work             string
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
	httpProxy        string
	noProxy          string
	goPrivate        string
	limits           engine.Limits
	minFree          int64

	byHand  bool
	onPhase func(schema.Phase)
	closers []func()
}

func (o *options) flags(f *pflag.FlagSet) {
	f.StringVar(&o.storeCredential, "store-credential", "", "file with the registry's URL, certificate and token")
	f.StringVar(&o.work, "work", "", "directory of this builder alone (default for a build by hand: one in the user's cache directory)")
	f.StringVar(&o.engine, "engine", "", "container engine for toolchain containers, as unix:///run/docker.sock")
	f.StringVar(&o.name, "name", "", "name in results (default: the machine's)")
	f.StringVar(&o.toolchain, "toolchain", "host", "host: the machine's own; container: images named by --toolchain-image")
	f.StringToStringVar(&o.toolchainImages, "toolchain-image", nil, "language=reference of a toolchain image; languages are "+strings.Join(compile.Languages(), ", "))
	f.StringVar(&o.caBundle, "ca-bundle", "", "file of certificates trusted for git, module proxies, outside registries and build steps")
	f.StringVar(&o.key, "key", "", "file with this builder's private key: repository credentials are sealed to it, and provenance is signed with it")
	f.StringVar(&o.goProxy, "go-proxy", "", "GOPROXY while dependencies are fetched")
	f.StringToStringVar(&o.registries, "package-registry", nil, "language=where its packages are fetched from, as node=https://…; go has --go-proxy")
	f.StringSliceVar(&o.insecure, "outside-insecure", nil, "outside registries spoken to without TLS, as 127.0.0.1:5001")
	f.StringSlice("trust", nil, "deprecated and ignored: BuildKit confines the builds of all repositories")
	f.StringVar(&o.buildKit, "buildkit", os.Getenv("BUILDKIT_HOST"), "address of buildkitd, as unix:///run/buildkit/buildkitd.sock; without one, images are refused")
	f.StringVar(&o.network, "network", "off", "network access for build steps: on or off")
	f.StringVar(&o.httpProxy, "http-proxy", "", "URL of a proxy for HTTP and HTTPS, used by the builder and by build steps")
	f.StringVar(&o.noProxy, "no-proxy", "", "comma-separated hosts that bypass the proxy")
	f.StringVar(&o.goPrivate, "go-private", "", "GOPRIVATE while dependencies are fetched")
	f.Int64Var(&o.limits.Memory, "memory", 0, "bytes of memory an image build or a compiler in a container may use; 0 is three quarters of the machine's, -1 no limit")
	f.Float64Var(&o.limits.CPUs, "cpus", 0, "processors they may use; 0 is no limit")
	f.Int64Var(&o.limits.Processes, "processes", 4096, "processes a toolchain container may have; 0 is no limit")
	f.Int64Var(&o.minFree, "min-free", builder.DefaultMinFree, "bytes that stay free on the disks a build writes to")
}

// builder wires the parts in the order the data flows.
func (o *options) builder(ctx context.Context, log *slog.Logger) (*builder.Builder, error) {
	if err := o.defaults(); err != nil {
		return nil, err
	}
	b := &builder.Builder{
		Name: o.name, Work: o.work, AllowLocal: o.byHand, BuildKit: o.buildKit, Limits: o.limits, MinFree: o.minFree, OnPhase: o.onPhase, Log: log,
	}
	var err error
	if b.Network, err = o.stepNetwork(); err != nil {
		return nil, err
	}
	if err := o.useProxy(); err != nil {
		return nil, err
	}
	if o.storeCredential != "" {
		config, err := o.registry(log)
		if err != nil {
			return nil, err
		}
		if b.Registry, err = registry.NewClient(config); err != nil {
			return nil, fmt.Errorf("%s: %w", o.storeCredential, err)
		}
		o.closers = append(o.closers, b.Registry.Close)
		b.Renew = o.renew(b.Registry, config, log)
	}
	if o.engine != "" {
		e, err := engine.Open(o.engine, o.owner())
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
		b.Open, b.OpenAccess, b.SigningKey = o.openCredential, o.openAccess, o.signingKey
	}
	b.Toolchains, err = o.toolchains(ctx, b, log)
	return b, err
}

// openCredential opens a repository's credential with the key in the file as it is now: a
// builder that is issued again gets another.
func (o *options) openCredential(url string, sealed schema.Sealed) ([]byte, error) {
	private, err := os.ReadFile(o.key)
	if err != nil {
		return nil, err
	}
	return pki.OpenRepository(private, pki.RepositoryCredential, url, sealed)
}

// openAccess opens a job's registry logins and build secrets.
func (o *options) openAccess(url string, sealed schema.Sealed) ([]byte, error) {
	private, err := os.ReadFile(o.key)
	if err != nil {
		return nil, err
	}
	return pki.OpenRepository(private, pki.BuildAccess, url, sealed)
}

// signingKey is derived from the key in the file as it is now.
func (o *options) signingKey() (ed25519.PrivateKey, error) {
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

// nodeBuildKit is the socket of the daemon that the builder module runs.
const nodeBuildKit = "/var/lib/mesh/buildkit/daemon/run/buildkitd.sock"

func (o *options) defaults() error {
	if o.name == "" {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		o.name = strings.ToLower(host)
	}
	if o.work == "" && o.byHand {
		if err := o.takeWork(); err != nil {
			return err
		}
	}
	if _, err := os.Stat(nodeBuildKit); err == nil && o.byHand && o.buildKit == "" {
		o.buildKit = "unix://" + nodeBuildKit
	}
	o.limits.Memory = o.memory()
	if o.work == "" {
		return &usageError{errors.New("--work is required")}
	}
	if o.caBundle != "" {
		if _, err := os.Stat(o.caBundle); err != nil {
			return err
		}
		// Read by crypto/x509 when the first certificate is checked.
		return os.Setenv("SSL_CERT_FILE", o.caBundle)
	}
	return nil
}

// takeWork takes the first directory of the user's that no other build by hand has. The next one
// there sweeps what a build left that was killed.
func (o *options) takeWork() error {
	root, err := os.UserCacheDir()
	if err != nil {
		return &usageError{fmt.Errorf("--work is required: %w", err)}
	}
	for n := 1; ; n++ {
		dir := filepath.Join(root, "mesh-builder", "work", strconv.Itoa(n))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		taken, err := lock.Exclusive(filepath.Join(dir, "taken"))
		if errors.Is(err, lock.ErrHeld) {
			continue
		}
		if err != nil {
			return err
		}
		o.work = dir
		o.closers = append(o.closers, func() { _ = taken.Close() })
		return nil
	}
}

// owner is the name of what a builder makes in its engine, and sweeps there. A build by hand shares
// its machine's name with others, and none of them may sweep what another is at: they differ by
// their working directories. No builder's name has a dot.
func (o *options) owner() string {
	if !o.byHand {
		return o.name
	}
	work, err := filepath.Abs(o.work)
	if err != nil {
		work = o.work
	}
	sum := sha256.Sum256([]byte(work))
	return o.name + ".hand-" + hex.EncodeToString(sum[:6])
}

// memory is the limit of a machine's memory: a build that takes all of it takes it from others.
func (o *options) memory() int64 {
	var machine syscall.Sysinfo_t
	if o.limits.Memory != 0 || syscall.Sysinfo(&machine) != nil {
		return max(o.limits.Memory, 0)
	}
	return int64(machine.Totalram) * int64(machine.Unit) / 4 * 3
}

func (o *options) registry(log *slog.Logger) (registry.Config, error) {
	c, err := readCredential(o.storeCredential, "--store-credential")
	return registry.Config{URL: c.URL, CA: c.CA, Fingerprint: c.Fingerprint, Token: c.Password, Log: log, Insecure: o.insecure}, err
}

// renew follows a registry that the mesh has moved: the host replaces the credential's file and
// starts nothing anew for it.
func (o *options) renew(client *registry.Client, used registry.Config, log *slog.Logger) func() {
	return func() {
		now, err := o.registry(log)
		if err == nil && (now.URL != used.URL || now.CA != used.CA || now.Fingerprint != used.Fingerprint || now.Token != used.Token) {
			if err = client.Update(now); err == nil {
				used = now
				log.Info("the registry is another one now", "registry", now.URL)
			}
		}
		if err != nil {
			log.Warn("the registry's credential cannot be read, the one before serves", "error", err)
		}
	}
}

// readCredential reads a credential file. No error repeats what is in it.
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
		return c, fmt.Errorf("%s: is not a credential with a url", file)
	}
	return c, nil
}
