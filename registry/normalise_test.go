package registry_test

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
)

// normaliseInChildProcess normalises the saved image args[0] into the layout directory args[1].
func normaliseInChildProcess(args ...string) error {
	image, err := registry.Normalise(args[0], args[1], nil)
	fmt.Println(image.Digest)
	return err
}

func TestNormaliseStreamsLargeLayer(t *testing.T) {
	t.Parallel()
	saved := writeDockerSaveArchive(t, 1000, 100<<20)
	cost := testenv.Measure(t, testenv.Child(t, "normalise", saved, t.TempDir()))
	if cost.MiB() > 96 {
		t.Errorf("a 100 MiB layer used %.0f MiB of memory, want at most 96", cost.MiB())
	}
}

// BenchmarkNormalise2GBLayer compares Normalise with sha256sum, which reads the image once and is a lower
// bound.
func BenchmarkNormalise2GBLayer(b *testing.B) {
	saved := writeDockerSaveArchive(b, 10_000, 2<<30)
	var ours, sums testenv.Costs
	for b.Loop() {
		layout := b.TempDir()
		ours.Measure(b, testenv.Child(b, "normalise", saved, layout))
		if err := os.RemoveAll(layout); err != nil {
			b.Fatal(err)
		}
		sums.Measure(b, exec.Command("sha256sum", saved))
	}
	ours.Report(b, "sha256sum", sums)
}

// writeDockerSaveArchive writes a `docker save` archive with one layer, which has the given number of small files and one
// file of size bytes.
func writeDockerSaveArchive(t testing.TB, files int, size int64) string {
	t.Helper()
	saved := filepath.Join(t.TempDir(), "saved.tar")
	f, err := os.Create(saved)
	if err != nil {
		t.Fatal(err)
	}
	stream := bufio.NewWriterSize(f, 1<<20)
	image := tar.NewWriter(stream)
	config := fmt.Sprintf(`{"os":"linux","architecture":"amd64","rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}`, strings.Repeat("0", 64))
	index, err := json.Marshal([]map[string]any{{"Config": "config.json", "Layers": []string{"layer.tar"}}})
	const block = 512 // tar header size and padding unit
	err = errors.Join(err,
		writeTarEntry(image, "config.json", int64(len(config)), strings.NewReader(config)),
		writeTarEntry(image, "manifest.json", int64(len(index)), strings.NewReader(string(index))),
		image.WriteHeader(&tar.Header{Name: "layer.tar", Size: int64(files)*2*block + block + size + 2*block}))
	layer := tar.NewWriter(image)
	for i := range files {
		err = errors.Join(err, writeTarEntry(layer, fmt.Sprintf("usr/share/%d", i), block, zeros{}))
	}
	err = errors.Join(err, writeTarEntry(layer, "usr/lib/large", size, zeros{}), layer.Close(), image.Close(), stream.Flush(), f.Close())
	if err != nil {
		t.Fatal(err)
	}
	return saved
}

func writeTarEntry(to *tar.Writer, name string, size int64, content io.Reader) error {
	if err := to.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: size}); err != nil {
		return err
	}
	_, err := io.CopyN(to, content, size)
	return err
}
