package registry

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/schema"
)

// savedImage is one entry of manifest.json in a tar made by `docker save`.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// BuilderLabel is a temporary image label that names the builder that created the image in Docker or Podman.
// [Normalise] removes the label.
const BuilderLabel = "mesh.builder"

// Normalise converts an image saved by an engine into a reproducible OCI layout in dir. It sorts layer
// entries and removes timestamps, owner names, history and engine-specific config. Layers whose uncompressed
// digest is in keep are copied unchanged. Only tar headers are held in memory.
//
// Deprecated: the builder takes images from BuildKit. Normalise does not accept the compressed layers that an
// engine with the containerd image store saves.
func Normalise(saved, dir string, keep []string) (Image, error) {
	f, err := os.Open(saved)
	if err != nil {
		return Image{}, err
	}
	defer f.Close()
	image, err := convertSavedImageToReproducibleLayout(f, dir, keep)
	if err != nil {
		return Image{}, fmt.Errorf("convert saved image to a reproducible OCI layout: %w", err)
	}
	return image, nil
}

func convertSavedImageToReproducibleLayout(f *os.File, dir string, keep []string) (Image, error) {
	if err := createOCILayoutDir(dir); err != nil {
		return Image{}, err
	}
	members, err := indexTar(f)
	if err != nil {
		return Image{}, err
	}
	var images []savedImage
	if err := members.decodeJSON("manifest.json", &images); err != nil {
		return Image{}, err
	}
	if len(images) != 1 {
		return Image{}, fmt.Errorf("manifest.json lists %d images, expected 1", len(images))
	}
	raw, err := members.open(images[0].Config)
	if err != nil {
		return Image{}, err
	}
	config, err := v1.ParseConfigFile(raw)
	if err != nil {
		return Image{}, fmt.Errorf("read image config: %w", err)
	}
	if len(config.RootFS.DiffIDs) != len(images[0].Layers) {
		return Image{}, fmt.Errorf("image config lists %d layers, but manifest.json lists %d", len(config.RootFS.DiffIDs), len(images[0].Layers))
	}
	var layers []imageLayer
	cleaner := newPodmanCleaner(config)
	for i, name := range images[0].Layers {
		section, err := members.open(name)
		if err != nil {
			return Image{}, err
		}
		verbatim := slices.Contains(keep, config.RootFS.DiffIDs[i].String())
		var entries []layerEntry
		if !verbatim || cleaner.isRunLayer != nil {
			if entries, err = readLayerEntries(section); err != nil {
				return Image{}, fmt.Errorf("read image layer %d: %w", i, err)
			}
			entries = cleaner.cleanLayer(i, entries)
		}
		write := func(w io.Writer) error { return writeSortedLayerTar(w, section, entries) }
		if verbatim {
			write = func(w io.Writer) error { return copySection(w, section) }
		} else if len(entries) == 0 {
			continue // drop empty layers: only some engines create them, and the image must be the same with every engine
		}
		layer, err := storeLayer(dir, write)
		if err != nil {
			return Image{}, fmt.Errorf("write image layer %d: %w", i, err)
		}
		layers = append(layers, layer)
	}
	return writeLayoutMetadata(dir, *config, withoutEngineMetadata(config.Config), layers)
}

// tarIndex provides random access to the files of a tar archive.
type tarIndex struct {
	file  *os.File
	spans map[string]span
	links map[string]string
}

type span struct{ offset, size int64 }

func indexTar(f *os.File) (*tarIndex, error) {
	m := &tarIndex{file: f, spans: map[string]span{}, links: map[string]string{}}
	tr := tar.NewReader(f)
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return m, nil
		}
		if err != nil {
			return nil, err
		}
		offset, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		name := path.Clean(h.Name)
		switch h.Typeflag {
		case tar.TypeReg:
			m.spans[name] = span{offset, h.Size}
		case tar.TypeSymlink: // docker save stores a duplicate layer as a symlink to the first copy
			m.links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			m.links[name] = path.Clean(h.Linkname)
		}
	}
}

func (m *tarIndex) open(name string) (*io.SectionReader, error) {
	if target, ok := m.links[name]; ok {
		name = target
	}
	s, ok := m.spans[name]
	if !ok {
		return nil, fmt.Errorf("saved image archive has no file %q", name)
	}
	return io.NewSectionReader(m.file, s.offset, s.size), nil
}

func (m *tarIndex) decodeJSON(name string, into any) error {
	r, err := m.open(name)
	if err != nil {
		return err
	}
	if err := json.NewDecoder(io.LimitReader(r, MaxDocument)).Decode(into); err != nil {
		return fmt.Errorf("parse file %s in saved image archive: %w", name, err)
	}
	return nil
}

// storeLayer adds a layer to the OCI layout in dir. The write callback supplies its content.
func storeLayer(dir string, write func(io.Writer) error) (imageLayer, error) {
	temp, err := os.CreateTemp(dir, "layer-")
	if err != nil {
		return imageLayer{}, err
	}
	defer os.Remove(temp.Name())
	defer temp.Close()
	hash := sha256.New()
	counted := &countingWriter{w: io.MultiWriter(temp, hash)}
	if err := write(counted); err != nil {
		return imageLayer{}, err
	}
	digest := "sha256:" + hex.EncodeToString(hash.Sum(nil))
	if err := os.Rename(temp.Name(), blobPath(dir, digest)); err != nil {
		return imageLayer{}, err
	}
	return imageLayer{
		MediaType: schema.MediaTypeTar, Digest: digest, Size: counted.n, diffID: digest,
	}, nil
}

func copySection(w io.Writer, section *io.SectionReader) error {
	_, err := io.Copy(w, io.NewSectionReader(section, 0, section.Size()))
	return err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// layerEntry is a tar header and the position of its content in the layer.
type layerEntry struct {
	header  *tar.Header
	content span
}

// copyBufferSize is the size of the buffer for copying a layer's files. One buffer is reused, to avoid an
// allocation per file.
const copyBufferSize = 128 << 10

// writeSortedLayerTar writes a layer's entries sorted by name. Hard links come last, so that they follow their
// targets.
func writeSortedLayerTar(w io.Writer, layer *io.SectionReader, entries []layerEntry) error {
	slices.SortStableFunc(entries, func(a, b layerEntry) int {
		return cmp.Or(
			cmp.Compare(hardLinksLastSortKey(a.header), hardLinksLastSortKey(b.header)),
			strings.Compare(a.header.Name, b.header.Name),
		)
	})
	tw, buffer := tar.NewWriter(w), make([]byte, copyBufferSize)
	for _, e := range entries {
		if err := tw.WriteHeader(e.header); err != nil {
			return fmt.Errorf("write tar header for file %s: %w", e.header.Name, err)
		}
		if _, err := io.CopyBuffer(tw, io.NewSectionReader(layer, e.content.offset, e.content.size), buffer); err != nil {
			return fmt.Errorf("copy file %s from the image layer: %w", e.header.Name, err)
		}
	}
	return tw.Close()
}

func hardLinksLastSortKey(h *tar.Header) int {
	if h.Typeflag == tar.TypeLink {
		return 1
	}
	return 0
}

func readLayerEntries(layer *io.SectionReader) ([]layerEntry, error) {
	var start [4]byte
	if n, _ := layer.ReadAt(start[:], 0); n == 4 && (bytes.HasPrefix(start[:], []byte{0x1f, 0x8b}) || bytes.Equal(start[:], []byte{0x28, 0xb5, 0x2f, 0xfd})) {
		return nil, fmt.Errorf("the container engine exported an image with a compressed layer; only uncompressed layers are supported")
	}
	var entries []layerEntry
	tr := tar.NewReader(layer)
	for {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return entries, nil
		}
		if err != nil {
			return nil, err
		}
		offset, err := layer.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		clean, keep := normaliseTarHeader(h)
		if !keep {
			continue
		}
		size := int64(0)
		if h.Typeflag == tar.TypeReg {
			size = h.Size
		}
		entries = append(entries, layerEntry{clean, span{offset, size}})
	}
}

// normaliseTarHeader returns a copy of h without timestamps and owner names. It returns false for the root
// directory.
func normaliseTarHeader(h *tar.Header) (*tar.Header, bool) {
	name := path.Clean(strings.TrimPrefix(filepath.ToSlash(h.Name), "/"))
	if name == "." {
		return nil, false
	}
	if h.Typeflag == tar.TypeDir {
		name += "/"
	}
	clean := &tar.Header{
		Typeflag: h.Typeflag, Name: name, Linkname: h.Linkname, Mode: h.Mode & 0o7777, Uid: h.Uid, Gid: h.Gid,
		Devmajor: h.Devmajor, Devminor: h.Devminor, ModTime: time.Unix(0, 0), Format: tar.FormatPAX,
	}
	if h.Typeflag == tar.TypeReg {
		clean.Size = h.Size
	}
	for key, value := range h.PAXRecords {
		if strings.HasPrefix(key, "SCHILY.xattr.") { // keep extended attributes, which hold Linux file capabilities
			if clean.PAXRecords == nil {
				clean.PAXRecords = map[string]string{}
			}
			clean.PAXRecords[key] = value
		}
	}
	return clean, true
}
