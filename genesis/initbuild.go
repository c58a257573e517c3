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

// resultFile returns the path where a module's init build result is stored until the hand-over.
func (in *Installer) resultFile(module string) string {
	return in.layout().path("genesis", "results", module+".json")
}

// initBuild builds and publishes Mesh's own modules with an in-process builder, without a broker. It skips
// modules that were already built from the same source.
func (in *Installer) initBuild(ctx context.Context) (string, error) {
	if exists(in.handOverFile()) {
		return "skipped: the mesh now builds its own modules", nil
	}
	client, err := in.registryClient()
	if err != nil {
		return "", err
	}
	defer client.Close()
	compiler, err := in.goToolchain(ctx, client)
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
	built, total := 0, len(modules)
	build := func(ctx context.Context, module string) error {
		started := time.Now()
		result, err := in.buildModule(ctx, client, compiler, module)
		if err != nil || result.Outcome == schema.OutcomeUnchanged {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		built++
		fmt.Fprintf(in.Out, "      %-11s %7.1fs  %.19s\n", module, time.Since(started).Seconds(), result.Digest)
		return nil
	}
	// Build the largest module first, on its own. It fills the compiler cache with most of the packages that
	// the others need.
	if largest := slices.Index(modules, builderModule); largest >= 0 {
		if err := build(ctx, builderModule); err != nil {
			return "", err
		}
		modules = slices.Delete(modules, largest, largest+1)
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, module := range modules {
		group.Go(func() error { return build(groupCtx, module) })
	}
	if err := group.Wait(); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d of %d modules built, the rest unchanged", built, total), nil
}

// buildModule builds a module unless its stored result is current, and records it in the journal.
func (in *Installer) buildModule(ctx context.Context, client *registry.Client, compiler toolchain.Toolchain, module string) (schema.Result, error) {
	previous, err := in.readResult(module)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return schema.Result{}, err
	}
	b := &builder.Builder{
		Name: "genesis", Work: filepath.Join(in.layout().tempDir(), "build", module), Registry: client, AllowLocal: true,
		CloneFrom:  map[string]string{in.sourceURL(): in.sourceDir()},
		Toolchains: map[string]toolchain.Toolchain{compile.Go: compiler},
		SigningKey: func() (ed25519.PrivateKey, error) { return in.keys.initBuilder, nil },
	}
	if err := b.Start(ctx); err != nil {
		return schema.Result{}, err
	}
	defer b.Close()
	job := schema.Job{
		Schema: schema.Version, ID: newBuildID(), Repository: in.sourceURL(), Path: "modules/" + module, Ref: "refs/heads/main", Module: module,
	}
	if previous != nil {
		job.Current = &schema.CurrentManifest{Digest: previous.Digest, Tree: previous.Tree, Recipe: previous.Manifest.Recipe}
	}
	result := b.Build(ctx, job, nil)
	if result.Error != nil {
		return result, fmt.Errorf("build module %s: %s: %s\n%s", module, result.Error.Reason, result.Error.Message, outputTail([]byte(result.Log)))
	}
	if result.Outcome == schema.OutcomeUnchanged {
		return result, in.journalModule("init build", module, previous.Digest) // an earlier run may have been killed before recording it
	}
	if err := writeJSON(in.resultFile(module), result); err != nil {
		return result, err
	}
	return result, in.journalModule("init build", module, result.Digest)
}

// newBuildID returns 128 random bits in hex, the format of all build IDs.
func newBuildID() string {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // never fails
	return hex.EncodeToString(random)
}

// goToolchain returns this machine's Go, or the carried Go image if Go is not installed. Both produce
// identical output.
func (in *Installer) goToolchain(ctx context.Context, client *registry.Client) (toolchain.Toolchain, error) {
	hostGo, err := localGoToolchain(ctx)
	if !errors.Is(err, toolchain.ErrNotInstalled) {
		return hostGo, err
	}
	e, err := engine.Open(in.Engine, in.Node)
	if err != nil {
		return nil, err
	}
	// Name the caches after the node, so that its builder starts with them warm.
	return &toolchain.Container{
		Language: compile.Go, Engine: e, Registry: client, Owner: in.Node, Image: in.toolchains[compile.Go],
		Work: in.layout().tempDir(), Proxy: in.goProxy(in.machineGoProxy), CABundle: systemCABundle(),
	}, nil
}

// systemCABundle returns the path of this machine's CA bundle, or "" if it has none.
func systemCABundle() string {
	const debian = "/etc/ssl/certs/ca-certificates.crt"
	if file := os.Getenv("SSL_CERT_FILE"); file != "" || !exists(debian) {
		return file
	}
	return debian
}

// localGoToolchain returns the current user's Go with its caches and module proxy, to reuse the packages that
// were downloaded and compiled for this program.
func localGoToolchain(ctx context.Context) (toolchain.Host, error) {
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
		return toolchain.Host{}, fmt.Errorf("unexpected output from %s env: %q", program, out)
	}
	return toolchain.Host{
		Language: compile.Go, Program: program, Caches: map[string]string{"build": values[0], "mod": values[1]}, Proxy: values[2],
		CABundle: os.Getenv("SSL_CERT_FILE"),
	}, nil
}

// sourceModules lists the directories under modules/ in Mesh's source repository.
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
