package registry_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// BenchmarkMirror1GBImage mirrors an external image into the mesh's registry. The client and both registries
// are separate processes. The baseline is sha256sum of the layer.
func BenchmarkMirror1GBImage(b *testing.B) {
	dir := b.TempDir()
	image, err := registry.Normalise(writeDockerSaveArchive(b, 100, 1<<30), dir, nil)
	if err != nil {
		b.Fatal(err)
	}
	outside := testenv.StartDockerRegistry(b, testenv.RegistryConfig{})
	reference := outside.Address + "/library/large@" + image.Digest
	pushInsecure(b, dir, reference)
	layers, err := filepath.Glob(filepath.Join(dir, "blobs/sha256/*"))
	if err != nil {
		b.Fatal(err)
	}
	var ours, sums testenv.Costs
	peakMiB := 0.0
	for b.Loop() {
		store, pid := registrytest.StartProgram(b, testenv.Program(b, "../cmd/mesh-registry"))
		config := store.Config()
		config.Insecure = []string{outside.Address}
		text, err := json.Marshal(config)
		if err != nil {
			b.Fatal(err)
		}
		ours.Measure(b, testenv.Child(b, "mirror", string(text), reference))
		peakMiB = max(peakMiB, testenv.ProcessCost(b, pid).MiB())
		if err := os.RemoveAll(store.Dir); err != nil {
			b.Fatal(err)
		}
		sums.Measure(b, exec.Command("sha256sum", layers...))
	}
	ours.Report(b, "sha256sum", sums)
	b.ReportMetric(peakMiB, "MiB-registry")
}

// mirrorInChildProcess mirrors the image args[1] into the registry configured by the JSON in args[0].
func mirrorInChildProcess(args ...string) error {
	var config registry.Config
	if err := json.Unmarshal([]byte(args[0]), &config); err != nil {
		return err
	}
	client, err := registry.NewClient(config)
	if err != nil {
		return err
	}
	defer client.Close()
	mirrored, err := client.Mirror(context.Background(), args[1], nil, "modules/db/large")
	fmt.Println(mirrored.Digest)
	return err
}

// pushInsecure pushes a layout's image to a registry without TLS.
func pushInsecure(t testing.TB, dir, reference string) {
	t.Helper()
	to, err := name.NewDigest(reference, name.Insecure)
	if err != nil {
		t.Fatal(err)
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	image, err := index.Image(manifest.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.Write(to, image); err != nil {
		t.Fatal(err)
	}
}
