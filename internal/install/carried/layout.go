package carried

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// imageFiles is the content of an image layer, and the system that it is taken from.
type imageFiles struct {
	system  System
	entries map[string]entry // by slash-separated path without a leading slash
}

func (s System) newImageFiles() imageFiles { return imageFiles{s, map[string]entry{}} }

// entry is a file, symbolic link or directory in an image. An entry with only its mode set is a directory.
type entry struct {
	from string // path of a local file to copy
	text []byte // literal file content
	link string // target of a symbolic link
	mode int64
}

func (t imageFiles) addFile(name, from string, mode int64) {
	t.entries[cleanPath(name)] = entry{from: from, mode: mode}
}

func (t imageFiles) addTextFile(name, text string, mode int64) {
	t.entries[cleanPath(name)] = entry{text: []byte(text), mode: mode}
}
func (t imageFiles) addLink(name, to string) {
	t.entries[cleanPath(name)] = entry{link: to, mode: 0o777}
}
func (t imageFiles) addDir(name string, mode int64) { t.entries[cleanPath(name)] = entry{mode: mode} }
func cleanPath(name string) string                  { return strings.Trim(path.Clean("/"+name), "/") }
func (e entry) isDir() bool                         { return e.from == "" && e.text == nil && e.link == "" }

// addLocalFile copies a file from the system to the same path in the image. It follows links and preserves
// the executable bit.
func (t imageFiles) addLocalFile(name string) error {
	info, err := os.Stat(t.system.localPath(name))
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", name)
	}
	t.addFile(mergedUsrPath(name), t.system.localPath(name), normalizedFileMode(info))
	return nil
}

// mergedUsrPath converts a path on this machine to its path in an image, such as /bin/sh to usr/bin/sh. In
// the image, bin, lib, lib64 and sbin are symlinks into usr.
func mergedUsrPath(name string) string {
	at := cleanPath(name)
	for _, dir := range []string{"bin/", "lib/", "lib64/", "sbin/"} {
		if strings.HasPrefix(at, dir) {
			return "usr/" + at
		}
	}
	return at
}

func normalizedFileMode(info os.FileInfo) int64 {
	if info.Mode()&0o111 != 0 {
		return 0o755
	}
	return 0o644
}

// newMinimalRootFS returns the initial files for a new image. These are /etc/passwd, /etc/group and symlinks
// such as /bin -> usr/bin. The image's users are root and the given accounts.
func (s System) newMinimalRootFS(accounts ...string) imageFiles {
	t := s.newImageFiles()
	for _, dir := range []string{"bin", "lib", "lib64", "sbin"} {
		t.addDir("usr/"+dir, 0o755)
		t.addLink(dir, "usr/"+dir)
	}
	passwd, group := "root:x:0:0:root:/root:/bin/sh\n", "root:x:0:\n"
	for _, account := range accounts {
		passwd += account + ":x:999:999:" + account + ":/var/lib/" + account + ":/bin/sh\n"
		group += account + ":x:999:\n"
	}
	t.addTextFile("etc/passwd", passwd+"nobody:x:65534:65534:nobody:/:/bin/false\n", 0o644)
	t.addTextFile("etc/group", group+"nogroup:x:65534:\n", 0o644)
	t.addDir("root", 0o700)
	t.addDir("tmp", 0o1777)
	return t
}

// writeImageLayout writes a single-layer image to dir as an OCI layout.
func writeImageLayout(dir string, t imageFiles, config v1.Config) error {
	layer, err := writeLayer(dir, t)
	if err != nil {
		return err
	}
	diffID, err := v1.NewHash(layer.Digest.String())
	if err != nil {
		return err
	}
	file, err := writeJSONBlob(dir, string(types.OCIConfigJSON), v1.ConfigFile{
		OS: "linux", Architecture: t.system.arch(), Config: config,
		RootFS: v1.RootFS{Type: "layers", DiffIDs: []v1.Hash{diffID}},
	})
	if err != nil {
		return err
	}
	manifest, err := writeJSONBlob(dir, string(types.OCIManifestSchema1), v1.Manifest{
		SchemaVersion: 2, MediaType: types.OCIManifestSchema1, Config: file, Layers: []v1.Descriptor{layer},
	})
	if err != nil {
		return err
	}
	index, err := json.Marshal(v1.IndexManifest{
		SchemaVersion: 2, MediaType: types.OCIImageIndex, Manifests: []v1.Descriptor{manifest},
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "oci-layout"), []byte(`{"imageLayoutVersion":"1.0.0"}`), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "index.json"), index, 0o644)
}

func writeJSONBlob(dir, mediaType string, v any) (v1.Descriptor, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return v1.Descriptor{}, err
	}
	return writeBlob(dir, mediaType, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

func writeLayer(dir string, t imageFiles) (v1.Descriptor, error) {
	return writeBlob(dir, string(types.OCIUncompressedLayer), func(w io.Writer) error {
		archive := tar.NewWriter(w)
		for _, name := range slices.Sorted(maps.Keys(t.addParentDirs().entries)) {
			if err := writeTarEntry(archive, name, t.entries[name]); err != nil {
				return fmt.Errorf("add file %s to the image layer: %w", name, err)
			}
		}
		return archive.Close()
	})
}

// addParentDirs adds any missing parent directories and returns t.
func (t imageFiles) addParentDirs() imageFiles {
	for name := range maps.Clone(t.entries) {
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			if _, ok := t.entries[parent]; !ok {
				t.addDir(parent, 0o755)
			}
		}
	}
	return t
}

func writeTarEntry(archive *tar.Writer, name string, e entry) error {
	header := &tar.Header{Name: name, Mode: e.mode, ModTime: time.Unix(0, 0)}
	switch {
	case e.link != "":
		header.Typeflag, header.Linkname = tar.TypeSymlink, e.link
		return archive.WriteHeader(header)
	case e.isDir():
		header.Typeflag, header.Name = tar.TypeDir, name+"/"
		return archive.WriteHeader(header)
	case e.from == "":
		header.Typeflag, header.Size = tar.TypeReg, int64(len(e.text))
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err := archive.Write(e.text)
		return err
	}
	file, err := os.Open(e.from)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	header.Typeflag, header.Size = tar.TypeReg, info.Size()
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(archive, file)
	return err
}

// writeBlob stores the callback's output as a blob in the OCI layout at dir.
func writeBlob(dir, mediaType string, fill func(io.Writer) error) (v1.Descriptor, error) {
	blobs := filepath.Join(dir, "blobs", "sha256")
	if err := os.MkdirAll(blobs, 0o755); err != nil {
		return v1.Descriptor{}, err
	}
	file, err := os.CreateTemp(blobs, ".blob-")
	if err != nil {
		return v1.Descriptor{}, err
	}
	defer file.Close()
	sum := sha256.New()
	buffered := bufio.NewWriterSize(io.MultiWriter(file, sum), 1<<20)
	if err := errors.Join(fill(buffered), buffered.Flush()); err != nil {
		return v1.Descriptor{}, err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return v1.Descriptor{}, err
	}
	if err := file.Chmod(0o644); err != nil {
		return v1.Descriptor{}, err
	}
	digest := hex.EncodeToString(sum.Sum(nil))
	return v1.Descriptor{
		MediaType: types.MediaType(mediaType), Size: size, Digest: v1.Hash{Algorithm: "sha256", Hex: digest},
	}, os.Rename(file.Name(), filepath.Join(blobs, digest))
}
