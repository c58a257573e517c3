package builder_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// BenchmarkEditedProject rebuilds a launched project after a one-line edit. Its 50 packages have 5,000 files and 44 MB. The baseline
// is git clone and buildctl, with its own daemon and registry, and a Dockerfile that installs the packages before it copies the source.
func BenchmarkEditedProject(b *testing.B) {
	const target, editsPerRound = 1.2, 9
	for _, name := range slices.Sorted(maps.Keys(projectKinds)) {
		b.Run(name, func(b *testing.B) {
			p := launchProject(b, 50, projectKinds[name])
			baseline := startBaseline(b, p)
			p.edit("first")
			p.newLayers(p.mustBuild(p.job()))
			baseline()
			p.packages.requests.Store(0)
			var ours, theirs []time.Duration
			var requests, published int64
			for b.Loop() {
				for range editsPerRound {
					p.edit(fmt.Sprint("edit", len(ours)))
					started := time.Now()
					result := p.mustBuild(p.job())
					ours = append(ours, time.Since(started))
					requests += p.packages.requests.Load()
					published += p.assertReusedPackages(result)
					theirs = append(theirs, baseline())
				}
			}
			ratio := median(ours) / median(theirs)
			b.ReportMetric(median(ours), "ns/op")
			b.ReportMetric(ratio, "of-buildctl")
			b.ReportMetric(float64(requests), "downloads")
			b.ReportMetric(float64(published)/float64(len(ours))/1e3, "kB-new-layers/op")
			if ratio > target {
				b.Errorf("rebuild = %.2f of the baseline's %v, want at most %.1f", ratio, time.Duration(median(theirs)), target)
			}
		})
	}
}

func median(times []time.Duration) float64 {
	return float64(slices.Sorted(slices.Values(times))[len(times)/2])
}

// startBaseline returns a function that builds and pushes the project's last commit without Mesh.
func startBaseline(b *testing.B, p *editedProject) func() time.Duration {
	store := registrytest.StartPlain(b)
	daemon := testenv.StartBuildKit(b, testenv.BuildKitOptions{Allow: []string{"http://" + store, p.packages.url}})
	buildctl := testenv.Buildctl(b)
	index, err := layout.ImageIndexFromPath(p.image.Dir)
	noError(b, err)
	base, err := index.IndexManifest()
	noError(b, err)
	recipe := b.TempDir()
	noError(b, os.WriteFile(filepath.Join(recipe, "Dockerfile"), []byte("FROM base\nWORKDIR /app\n"+p.baseline), 0o644))
	noError(b, os.WriteFile(filepath.Join(recipe, "Dockerfile.dockerignore"), []byte(".git\n"), 0o644))
	run := func(name string, args ...string) {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			b.Fatalf("%s: %v\n%s", name, err, out)
		}
	}
	return func() time.Duration {
		dir := b.TempDir()
		started := time.Now()
		run("git", "clone", "--depth=1", p.repo.URL(), dir)
		run(buildctl, "--addr", daemon.Address, "build", "--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+recipe,
			"--oci-layout", "base="+p.image.Dir, "--opt", "context:base=oci-layout://base@"+base.Manifests[0].Digest.String(),
			"--output", "type=image,push=true,registry.insecure=true,name="+store+"/modules/m/server")
		return time.Since(started)
	}
}
