package archive_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// packDirectory packs the files beneath a directory and prints the digest.
func packDirectory(args ...string) error {
	var entries []archive.Entry
	err := filepath.WalkDir(args[0], func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(args[0], name)
		entries = append(entries, archive.Entry{Name: relative, Size: info.Size(), Open: func() (io.ReadCloser, error) { return os.Open(name) }})
		return err
	})
	if err != nil {
		return err
	}
	digest := sha256.New()
	err = archive.Pack(digest, entries)
	fmt.Printf("sha256:%x\n", digest.Sum(nil))
	return err
}

// benchmarkPack measures how fast this package packs and hashes dir, using tar and sha256sum as the baseline.
func benchmarkPack(b *testing.B, dir string) {
	var ours, tars testenv.Costs
	for b.Loop() {
		ours.Measure(b, testenv.Child(b, "pack", dir))
		tars.Measure(b, exec.Command("sh", "-c", `tar --sort=name -C "$1" -c . | sha256sum`, "sh", dir))
	}
	ours.Report(b, "tar", tars)
}

// BenchmarkPack10000Files packs 200 MB in 10,000 files.
func BenchmarkPack10000Files(b *testing.B) {
	dir := b.TempDir()
	random, content := rand.NewChaCha8([32]byte{}), make([]byte, 20_000)
	for i := range 10_000 {
		_, _ = random.Read(content)
		name := filepath.Join(dir, fmt.Sprintf("d%d/e%d/f%d", i%10, i%100, i))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			b.Fatal(err)
		}
		if err := os.WriteFile(name, content, 0o644); err != nil {
			b.Fatal(err)
		}
	}
	benchmarkPack(b, dir)
}

// BenchmarkPack2GBFile creates an archive from a single sparse 2 GiB file.
func BenchmarkPack2GBFile(b *testing.B) { benchmarkPack(b, sparseFileDir(b, 2<<30)) }

// Files are streamed, so memory use does not depend on their size.
func TestLargeFileIsPackedInLittleMemory(t *testing.T) {
	t.Parallel()
	cost := testenv.Measure(t, testenv.Child(t, "pack", sparseFileDir(t, 256<<20)))
	if cost.MiB() > 64 {
		t.Errorf("packing 256 MiB used %.0f MiB of memory, want at most 64", cost.MiB())
	}
}

// sparseFileDir returns a directory that contains one sparse file of the given size.
func sparseFileDir(t testing.TB, size int64) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "large")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(file, size); err != nil {
		t.Fatal(err)
	}
	return dir
}
