// Package initbuild builds Mesh's own modules before the mesh has a broker or a builder.
package initbuild

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/output"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Build configures the installer's initial build of Mesh's own modules.
type Build struct {
	Layout     layout.Layout
	Node       string
	Builder    string // name in the provenance; the default is genesis
	Carried    string // directory of the images and prebuilt programs that ship with the installer, if any
	Engine     string // container engine socket, for compiling in GoImage
	GoImage    string // toolchain image, used if it was shipped with the installer
	GoProxy    string // GOPROXY for builds that run in GoImage
	GitAddress string // host:port on which to serve the Go dependencies that ship with the installer
	SourceURL  string // repository URL to record in the manifests
	Registry   *registry.Client
	SigningKey ed25519.PrivateKey // signs the provenance statement of each build
	Out        io.Writer
	// WithoutPlugins is a copy of the source without the added plugins, if it has any. They change none of Mesh's migrations, so
	// [Build.PublishPrebuilt] looks for its required module there.
	WithoutPlugins string
}

const largestModule = "builder"

// Run builds and publishes Mesh's own modules with an in-process builder, without a broker. It skips
// modules that were already built from the same source.
func (b Build) Run(ctx context.Context) (string, error) {
	tools, err := b.findToolchains(ctx)
	if err != nil {
		return "", err
	}
	stop, err := source.Serve(ctx, b.Layout, b.GitAddress)
	if err != nil {
		return "", err
	}
	defer stop()
	modules, err := source.Modules(ctx, b.Layout)
	if err != nil {
		return "", err
	}
	var mu sync.Mutex
	built, total := 0, len(modules)
	build := func(ctx context.Context, module string) error {
		started := time.Now()
		compiler, origin := tools.forModule(module)
		result, err := b.buildModule(ctx, compiler, module)
		if err != nil || result.Outcome == schema.OutcomeUnchanged {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		built++
		b.printResult(result, started, origin)
		return nil
	}
	// Build the largest module first, on its own. It fills the compiler cache with most of the packages that
	// the others need.
	if largest := slices.Index(modules, largestModule); largest >= 0 && tools.prebuilt[largestModule] == nil {
		if err := build(ctx, largestModule); err != nil {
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

// Rebuild builds the named modules for a restored mesh and returns their results. It reports a module that fails and
// continues, because the mesh's own builder can still build it.
func (b Build) Rebuild(ctx context.Context, modules []string) ([]schema.Result, error) {
	tools, err := b.findToolchains(ctx)
	if err != nil {
		return nil, err
	}
	var results []schema.Result
	for _, module := range modules {
		started := time.Now()
		compiler, origin := tools.forModule(module)
		if _, err := b.buildModule(ctx, compiler, module); err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			fmt.Fprintf(b.Out, "      warning: %v\n", err)
			continue
		}
		result, err := b.Layout.ReadResult(module) // possibly from an earlier, interrupted run
		if err != nil {
			return nil, err
		}
		b.printResult(*result, started, origin)
		results = append(results, *result)
	}
	return results, nil
}

// buildModule builds a module, unless an earlier installer run already built the same source. Either way, it
// records the module in the installation journal.
func (b Build) buildModule(ctx context.Context, compiler toolchain.Toolchain, module string) (schema.Result, error) {
	previous, err := b.Layout.ReadResult(module)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return schema.Result{}, err
	}
	var current *schema.CurrentManifest
	if previous != nil {
		current = &schema.CurrentManifest{Digest: previous.Digest, Tree: previous.Tree, Recipe: previous.Manifest.Recipe}
	}
	result, err := b.runBuilder(ctx, compiler, module, current)
	if err != nil {
		return result, err
	}
	if result.Outcome == schema.OutcomeUnchanged {
		// An earlier run may have been killed after building the module but before writing the journal entry.
		return result, journal.RecordModule(b.Layout, "init build", module, previous.Digest)
	}
	if err := fsutil.WriteJSON(b.Layout.ResultFile(module), result); err != nil {
		return result, err
	}
	return result, journal.RecordModule(b.Layout, "init build", module, result.Digest)
}

// runBuilder builds and publishes a module, unless current was built from the same source and images.
func (b Build) runBuilder(ctx context.Context, compiler toolchain.Toolchain, module string, current *schema.CurrentManifest) (schema.Result, error) {
	worker := &builder.Builder{
		Name: cmp.Or(b.Builder, "genesis"), Work: filepath.Join(b.Layout.TempDir(), "build", module), Registry: b.Registry, AllowLocal: true,
		CloneFrom:  map[string]string{b.SourceURL: b.Layout.SourceDir()},
		Toolchains: map[string]toolchain.Toolchain{compile.Go: compiler},
		SigningKey: func() (ed25519.PrivateKey, error) { return b.SigningKey, nil },
	}
	if err := worker.Start(ctx); err != nil {
		return schema.Result{}, err
	}
	defer worker.Close()
	job := schema.Job{
		Schema: schema.Version, ID: newBuildID(), Repository: b.SourceURL, Path: "modules/" + module, Ref: "refs/heads/main", Module: module,
		Current: current,
	}
	result := worker.Build(ctx, job, nil)
	if result.Error != nil {
		problem := strings.TrimSuffix(result.Error.Message+"; "+result.Error.Remedy, "; ")
		return result, fmt.Errorf("build module %s: %s: %s\n%s", module, result.Error.Reason, problem, output.Tail([]byte(result.Log)))
	}
	return result, nil
}

// newBuildID returns 128 random bits in hex, the format of all build IDs.
func newBuildID() string {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // never fails
	return hex.EncodeToString(random)
}
