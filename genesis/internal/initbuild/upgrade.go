package initbuild

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/genesis/internal/prebuilt"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/schema"
)

// PublishPrebuilt builds modules for a running mesh, but only those whose programs were compiled from the same source.
// current has the digest of each module's current manifest, or "". It builds nothing if the source of the module required differs.
//
// It returns the results that have a new manifest, and the names of all modules that need no other build.
func (b Build) PublishPrebuilt(ctx context.Context, required string, current map[string]string) (results []schema.Result, done []string, _ error) {
	programs, err := prebuilt.Toolchains(ctx, b.Carried, b.Layout.SourceDir(), b.Layout.TempDir())
	if err != nil {
		return nil, nil, err
	}
	released := programs
	if b.WithoutPlugins != "" {
		if released, err = prebuilt.Toolchains(ctx, b.Carried, b.WithoutPlugins, b.Layout.TempDir()); err != nil {
			return nil, nil, err
		}
	}
	for _, module := range slices.Sorted(maps.Keys(current)) {
		if programs[module] == nil || released[required] == nil {
			continue
		}
		started := time.Now()
		var previous *schema.CurrentManifest
		if manifest, err := b.Registry.Manifest(ctx, module, current[module]); err == nil { // otherwise the build replaces it
			previous = &schema.CurrentManifest{Digest: current[module], Tree: manifest.Source.Tree, Recipe: manifest.Recipe}
		}
		result, err := b.runBuilder(ctx, programs[module], module, previous)
		if err != nil {
			return nil, nil, err
		}
		origin := "unchanged"
		if result.Outcome != schema.OutcomeUnchanged {
			results, origin = append(results, result), "prebuilt"
		}
		done = append(done, module)
		b.printResult(result, started, origin)
	}
	return results, done, nil
}

// PublishAll builds all of Mesh's modules for a running mesh, and returns the results.
func (b Build) PublishAll(ctx context.Context) ([]schema.Result, error) {
	tools, err := b.findToolchains(ctx)
	if err != nil {
		return nil, err
	}
	modules, err := source.Modules(ctx, b.Layout)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var results []schema.Result
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, module := range modules {
		group.Go(func() error {
			started := time.Now()
			compiler, origin := tools.forModule(module)
			result, err := b.runBuilder(ctx, compiler, module, nil)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			results = append(results, result)
			b.printResult(result, started, origin)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return results, nil
}

func (b Build) printResult(result schema.Result, started time.Time, origin string) {
	fmt.Fprintf(b.Out, "      %-11s %7.1fs  %.19s  %s\n", result.Module, time.Since(started).Seconds(), result.Digest, origin)
}
