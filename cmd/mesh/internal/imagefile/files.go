package imagefile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// fileSource provides random access to the files in a directory or tar archive. Its readers are valid until
// Close.
type fileSource interface {
	open(name string) (*io.SectionReader, error)
	io.Closer
}

type directory struct {
	root   string
	opened []*os.File
}

func (d *directory) open(name string) (*io.SectionReader, error) {
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	info, err := root.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	file, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	d.opened = append(d.opened, file)
	return io.NewSectionReader(file, 0, info.Size()), nil
}

func (d *directory) Close() (err error) {
	for _, file := range d.opened {
		err = errors.Join(err, file.Close())
	}
	return err
}

type tarFile struct {
	*os.File
	entries map[string]tarEntry
}

type tarEntry struct {
	offset, size int64
	link         string // link target, if any; docker save stores a repeated layer as a link
}

func openTar(name string) (*tarFile, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	t := &tarFile{File: file, entries: map[string]tarEntry{}}
	if err := t.indexEntries(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return t, nil
}

func (t *tarFile) indexEntries() error {
	if detectLayerMediaType(t) != oci.MediaTypeImageLayer {
		return errors.New("the file is compressed; decompress it first")
	}
	for reader := tar.NewReader(t.File); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("not a complete tar file, a qcow2 disk or a raw disk with a partition table: %w", err)
		}
		offset, err := t.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		switch name := path.Clean(header.Name); header.Typeflag {
		case tar.TypeReg:
			t.entries[name] = tarEntry{offset: offset, size: header.Size}
		case tar.TypeSymlink:
			t.entries[name] = tarEntry{link: path.Join(path.Dir(name), header.Linkname)}
		case tar.TypeLink:
			t.entries[name] = tarEntry{link: path.Clean(header.Linkname)}
		}
	}
}

func (t *tarFile) open(name string) (*io.SectionReader, error) {
	entry, ok := t.entries[path.Clean(name)]
	if entry.link != "" {
		entry, ok = t.entries[entry.link]
	}
	if !ok || entry.link != "" {
		return nil, fmt.Errorf("open tar entry %s: %w", name, fs.ErrNotExist)
	}
	return io.NewSectionReader(t, entry.offset, entry.size), nil
}
