package imagefile

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/opencontainers/go-digest"
)

func blobPathFor(content string) string {
	return "blobs/sha256/" + digest.FromString(content).Encoded()
}

func descriptorJSON(content string) string {
	return fmt.Sprintf(`{"digest": %q, "size": %d}`, digest.FromString(content), len(content))
}

var manifest = `{"config": ` + descriptorJSON("{}") + `, "layers": [` + descriptorJSON("layer") + `]}`

// sampleLayout returns a small OCI image layout. To override a file, pass its name followed by the new
// content. Empty content removes the file.
func sampleLayout(changes ...string) fstest.MapFS {
	all := append([]string{"index.json", `{"manifests": [` + descriptorJSON(manifest) + `]}`, blobPathFor(manifest), manifest, blobPathFor("{}"), "{}",
		blobPathFor("layer"), "layer"}, changes...)
	files := fstest.MapFS{"old/layer.tar": {Mode: fs.ModeSymlink, Data: []byte("../" + blobPathFor("layer"))}}
	for ; len(all) > 0; all = all[2:] {
		if files[all[0]] = (&fstest.MapFile{Data: []byte(all[1])}); all[1] == "" {
			delete(files, all[0])
		}
	}
	return files
}

func createTar(t testing.TB, files fs.FS) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	if err := w.AddFS(files); err != nil {
		t.Fatal(err)
	}
	w.Close()
	return out.Bytes()
}

func writeTempTar(t *testing.T, data []byte) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "image.tar")
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

var dockerList = `[{"Config": "` + blobPathFor("{}") + `", "Layers": ["old/layer.tar"]}]`

func TestOpenReadsEachFormat(t *testing.T) {
	t.Parallel()
	for name, files := range map[string]fstest.MapFS{
		"OCI layout":                        sampleLayout(),
		"docker save without a layout":      sampleLayout("manifest.json", dockerList, "index.json", ""),
		"docker save with a partial layout": sampleLayout("manifest.json", dockerList, blobPathFor(manifest), ""),
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{dir, writeTempTar(t, createTar(t, files))} {
			image, err := Open(path)
			if err != nil || len(image.Documents) != 1 || len(image.Blobs) != 2 {
				t.Fatalf("%s: image = %+v, %v, want one manifest and two blobs", name, image, err)
			}
			for _, b := range image.Blobs {
				if got, _ := digest.FromReader(b.Content); got.String() != b.Digest || !bytes.Contains(image.Documents[0], []byte(got)) {
					t.Errorf("%s: blob digest = %s, want %s, named in %s", name, got, b.Digest, image.Documents[0])
				}
			}
			image.Close()
		}
	}
}

func TestOpenExplainsBadInput(t *testing.T) {
	t.Parallel()
	for want, data := range map[string][]byte{
		"expected an OCI layout":    nil,
		"decompress it first":       {0x1f, 0x8b, 8},
		"not a complete tar file":   createTar(t, sampleLayout())[:700],
		"lists 2 images":            createTar(t, sampleLayout("index.json", "", "manifest.json", "[{}, {}]")),
		"is not a sha256 digest":    createTar(t, sampleLayout("index.json", `{"manifests": [{"digest": "sha256:../x"}]}`)),
		"does not match its digest": createTar(t, sampleLayout(blobPathFor(manifest), "{}")),
		"has 1 bytes, expected 5":   createTar(t, sampleLayout(blobPathFor("layer"), "l")),
		"does not exist":            createTar(t, sampleLayout(blobPathFor("layer"), "")),
	} {
		if _, err := Open(writeTempTar(t, data)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func FuzzOpen(f *testing.F) {
	f.Add(createTar(f, sampleLayout()))
	f.Add(createTar(f, sampleLayout("manifest.json", dockerList, "index.json", "")))
	f.Fuzz(func(t *testing.T, data []byte) {
		image, err := Open(writeTempTar(t, data))
		if err != nil {
			return
		}
		defer image.Close()
		for _, b := range image.Blobs {
			if n, err := io.Copy(io.Discard, b.Content); err != nil || n != b.Content.Size() {
				t.Errorf("read %d bytes, %v, want %d", n, err, b.Content.Size())
			}
		}
	})
}
