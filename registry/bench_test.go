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
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// BenchmarkMirror1GBImage mirrors an external image into the mesh's registry. The client and both registries
// are separate processes. The baseline is sha256sum of the layer.
func BenchmarkMirror1GBImage(b *testing.B) {
	dir := b.TempDir()
	outside := testenv.StartDockerRegistry(b, testenv.RegistryConfig{})
	reference := pushZeroImage(b, dir, outside.Address+"/library/large", 1<<30)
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

// pushZeroImage writes an image with one layer of zeros to an OCI layout in dir, and to a repository without TLS. It returns the
// image's reference.
func pushZeroImage(t testing.TB, dir, repository string, size int) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	image, err := mutate.ConfigFile(mutate.MediaType(empty.Image, types.OCIManifestSchema1), &v1.ConfigFile{OS: "linux", Architecture: "amd64"})
	must(err)
	image, err = mutate.AppendLayers(image, static.NewLayer(make([]byte, size), types.OCIUncompressedLayer))
	must(err)
	must(layout.Path(dir).WriteImage(image))
	digest, err := image.Digest()
	must(err)
	to, err := name.NewDigest(repository+"@"+digest.String(), name.Insecure)
	must(err)
	must(remote.Write(to, image))
	return to.String()
}
