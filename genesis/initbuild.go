package genesis

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// resultFile keeps an init build's result until it is handed over.
func (in *Installer) resultFile(module string) string {
	return in.layout().path("genesis", "results", module+".json")
}

// initBuild builds every module of the assembled source with the ordinary builder, run here
// without a broker, and publishes them. Builds of this very source that are on record are
// not made again.
func (in *Installer) initBuild(ctx context.Context) (string, error) {
	if exists(in.adopted()) {
		return "the mesh builds itself", nil
	}
	client, err := in.registryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	compiler, err := in.compiler(ctx, client)
	if err != nil {
		return "", err
	}
	stop, err := in.serveSource(ctx)
	if err != nil {
		return "", err
	}
	defer stop()
	modules, err := in.sourceModules(ctx)
	if err != nil {
		return "", err
	}
	var mu sync.Mutex
	made, all := 0, len(modules)
	build := func(ctx context.Context, module string) error {
		started := time.Now()
		result, err := in.buildModule(ctx, client, compiler, module)
		if err != nil || result.Outcome == schema.OutcomeUnchanged {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		made++
		fmt.Fprintf(in.Out, "      %-11s %7.1fs  %.19s\n", module, time.Since(started).Seconds(), result.Digest)
		return nil
	}
	// The largest goes first and alone: it compiles most of what the others are made of, which
	// they take from the compiler's cache.
	if largest := slices.Index(modules, builderModule); largest >= 0 {
		if err := build(ctx, builderModule); err != nil {
			return "", err
		}
		modules = slices.Delete(modules, largest, largest+1)
	}
	group, building := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, module := range modules {
		group.Go(func() error { return build(building, module) })
	}
	if err := group.Wait(); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d of %d modules built, the others as they were", made, all), nil
}

// buildModule builds one module, unless its result is on record, and records that it arrived.
func (in *Installer) buildModule(ctx context.Context, client *registry.Client, compiler toolchain.Toolchain, module string) (schema.Result, error) {
	before, err := in.readResult(module)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return schema.Result{}, err
	}
	b := &builder.Builder{
		Name: "genesis", Work: filepath.Join(in.layout().temporary(), "build", module), Registry: client, AllowLocal: true,
		CloneFrom:  map[string]string{in.sourceURL(): in.sourceDir()},
		Toolchains: map[string]toolchain.Toolchain{compile.Go: compiler},
		SigningKey: func() (ed25519.PrivateKey, error) { return in.keys.initBuilder, nil },
	}
	if err := b.Start(ctx); err != nil {
		return schema.Result{}, err
	}
	defer b.Close()
	job := schema.Job{
		Schema: schema.Version, ID: buildID(), Repository: in.sourceURL(), Path: "modules/" + module, Ref: "refs/heads/main", Module: module,
	}
	if before != nil {
		job.Current = &schema.CurrentManifest{Digest: before.Digest, Tree: before.Tree, Recipe: before.Manifest.Recipe}
	}
	result := b.Build(ctx, job, nil)
	if result.Error != nil {
		return result, fmt.Errorf("module %s: %s: %s\n%s", module, result.Error.Reason, result.Error.Message, lastLines([]byte(result.Log)))
	}
	if result.Outcome == schema.OutcomeUnchanged {
		return result, in.recordArrival("init build", module, before.Digest) // killed before it was
	}
	if err := writeJSON(in.resultFile(module), result); err != nil {
		return result, err
	}
	return result, in.recordArrival("init build", module, result.Digest)
}

// buildID is 128 random bits, as every build's.
func buildID() string {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // never fails
	return hex.EncodeToString(random)
}

// compiler is the Go of this machine, or, where there is none, that of the image that was carried.
// Both give the same bytes.
func (in *Installer) compiler(ctx context.Context, client *registry.Client) (toolchain.Toolchain, error) {
	own, err := operatorsGo(ctx)
	if !errors.Is(err, toolchain.ErrNotInstalled) {
		return own, err
	}
	e, err := engine.Open(in.Engine, in.Node)
	if err != nil {
		return nil, err
	}
	// The caches are called after the node, as its builder's are, which finds them filled.
	return &toolchain.Container{
		Language: compile.Go, Engine: e, Registry: client, Owner: in.Node, Image: in.toolchains[compile.Go],
		Work: in.layout().temporary(), Proxy: in.goProxy(in.machineGoProxy), CABundle: certificates(),
	}, nil
}

// certificates is the bundle of those that this machine trusts; "" where it has none.
func certificates() string {
	const debian = "/etc/ssl/certs/ca-certificates.crt"
	if file := os.Getenv("SSL_CERT_FILE"); file != "" || !exists(debian) {
		return file
	}
	return debian
}

// operatorsGo is the Go of whoever installs, with the caches and the module proxy it has
// there: what was fetched and compiled to build this program is not made again.
func operatorsGo(ctx context.Context) (toolchain.Host, error) {
	program, err := toolchain.Find(ctx, compile.Go)
	if err != nil {
		return toolchain.Host{}, err
	}
	out, err := exec.CommandContext(ctx, program, "env", "GOCACHE", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		return toolchain.Host{}, fmt.Errorf("run %s env: %w", program, err)
	}
	values := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(values) != 3 {
		return toolchain.Host{}, fmt.Errorf("%s env says %q of its caches and proxy", program, out)
	}
	return toolchain.Host{
		Language: compile.Go, Program: program, Caches: map[string]string{"build": values[0], "mod": values[1]}, Proxy: values[2],
		CABundle: os.Getenv("SSL_CERT_FILE"),
	}, nil
}

// sourceModules lists the folders of modules/ in the source that the mesh is built from.
func (in *Installer) sourceModules(ctx context.Context) ([]string, error) {
	reader, err := git.New(git.Config{Dir: in.layout().path("genesis", "fetch")})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	commit, err := reader.Fetch(ctx, in.sourceDir(), "refs/heads/main", nil)
	if err != nil {
		return nil, err
	}
	defer commit.Close()
	return commit.List("modules")
}

func (in *Installer) readResult(module string) (*schema.Result, error) {
	result := &schema.Result{}
	if err := files.ReadJSON(in.resultFile(module), result); err != nil {
		return nil, err
	}
	return result, nil
}
