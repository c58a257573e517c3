package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/internal/machines/diskimage"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestRegistryImportListAndUnmap(t *testing.T) {
	store := registrytest.Start(t)
	m := newMesh(t, func(c *reconcile.Config) { c.RegistryKey = store.Key })
	m.Uses(reconcile.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	image, err := random.Image(api.ImageChunkSize+1, 1)
	check(err)
	saved := filepath.Join(t.TempDir(), "image.tar")
	check(tarball.WriteToFile(saved, name.MustParseReference("saved:1"), image))
	index, err := random.Index(100, 1, 2)
	check(err)
	dir, err := layout.Write(t.TempDir(), empty.Index)
	check(err)
	check(dir.AppendIndex(index))

	client := store.Client(t)
	for reference, path := range map[string]string{"local.mesh/base": saved, "127.0.0.1:1/base:1": string(dir)} {
		mapping := decodeOutput[api.ImageMapping](m.run("registry", "import", path, reference, "-o", "json").wantExit(exitDone))
		base, err := client.KeepBase(t.Context(), reference, nil)
		if err != nil || base.Digest != mapping.Digest {
			t.Fatalf("FROM %s = %+v, %v, want %s", reference, base, err, mapping.Digest)
		}
		check(registrytest.Pull(t.Context(), client, base.Repository, base.Digest))
	}
	m.run("registry", "import", string(dir), "127.0.0.1:1/base:1").wantExit(exitDone).wantStdout("is mapped to")
	m.run("registry", "import", string(dir), "registry.mesh/modules/a/b:1").wantStderr("reserved")
	m.run("registry", "mappings").wantExit(exitDone).wantStdout("local.mesh/base:latest", "127.0.0.1:1/base:1")
	m.run("registry", "unmap", "local.mesh/base").wantExit(exitUsage)
	m.run("registry", "unmap", "local.mesh/base", "-y").wantExit(exitDone)
	m.run("registry", "unmap", "local.mesh/base", "-y").wantExit(exitFailed).wantStderr("is not mapped")

	diskFile := filepath.Join(t.TempDir(), "disk")
	raw, qcow2 := make([]byte, 1<<20), make([]byte, 512)
	copy(raw[510:], "\x55\xaa")
	copy(qcow2, "QFI\xfb\x00\x00\x00\x03")
	qcow2[28] = 1 // the size
	for format, content := range map[string][]byte{"raw": raw, "qcow2": qcow2} {
		check(os.WriteFile(diskFile, content, 0o600))
		mapping := decodeOutput[api.ImageMapping](m.run("registry", "import", diskFile, "local.mesh/os:1", "-o", "json").wantExit(exitDone))
		stored, err := client.ReadImage(t.Context(), "carried/local.mesh/os", mapping.Digest, "linux/amd64")
		check(err)
		disk, err := diskimage.Find([]string{stored.Layers[0].Digest}, func(digest string) (io.ReadCloser, error) {
			body, _, err := client.Blob(t.Context(), "carried/local.mesh/os", digest)
			return body, err
		})
		if err != nil || disk.Format != format || disk.Digest != schema.Digest(content) {
			t.Errorf("imported disk = %+v, %v; want the %s file", disk, err, format)
		}
	}
	qcow2[15] = 1 // the offset of a backing file's name
	check(os.WriteFile(diskFile, qcow2, 0o600))
	m.run("registry", "import", diskFile, "local.mesh/os:1").wantExit(exitFailed).wantStderr("backing file", "qemu-img convert")

	check(os.Truncate(saved, 1<<20))
	m.run("registry", "import", saved, "local.mesh/cut:1").wantExit(exitFailed).wantStderr(saved, "not a complete tar file")
}
