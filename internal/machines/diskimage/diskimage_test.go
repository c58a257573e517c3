package diskimage

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// qcow2 returns the header of a 1 GiB image, with the bytes at some offsets replaced.
func qcow2(changes map[int]byte) string {
	header := append([]byte("QFI\xfb\x00\x00\x00\x03"), make([]byte, headerSize)...)
	binary.BigEndian.PutUint64(header[qcowSize:], 1<<30)
	for offset, value := range changes {
		header[offset] = value
	}
	return string(header)
}

var rawDisk = strings.Repeat("\x00", 510) + "\x55\xaa" + strings.Repeat("x", 512)

// packLayer returns a compressed layer. Content that starts with "->" is a link's target.
func packLayer(namesAndContents ...string) []byte {
	var layer bytes.Buffer
	compressed := gzip.NewWriter(&layer)
	w := tar.NewWriter(compressed)
	for i := 0; i < len(namesAndContents); i += 2 {
		name, content := namesAndContents[i], namesAndContents[i+1]
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			_ = w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target})
			continue
		}
		_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
		_, _ = io.WriteString(w, content)
	}
	_ = errors.Join(w.Close(), compressed.Close())
	return layer.Bytes()
}

func find(layers ...[]byte) (Disk, error) {
	var names []string
	for i := range layers {
		names = append(names, strconv.Itoa(i))
	}
	return Find(names, func(name string) (io.ReadCloser, error) {
		i, _ := strconv.Atoi(name)
		return io.NopCloser(bytes.NewReader(layers[i])), nil
	})
}

func TestFindReturnsTheDiskOfTheMergedLayers(t *testing.T) {
	t.Parallel()
	old := packLayer("disk/old", qcow2(map[int]byte{qcowBackingOffset + 7: 1}))
	for name, upper := range map[string][]byte{
		"whiteout":         packLayer("disk/", "", "disk/os", rawDisk, "disk/.wh.old", ""),
		"opaque directory": packLayer("./disk/os", rawDisk, "disk/.wh..wh..opq", ""),
	} {
		want := schema.DiskImage{Path: "/disk/os", Format: schema.DiskRaw, Size: 1024, Digest: schema.Digest([]byte(rawDisk)), Layer: "1"}
		if got, err := find(old, upper, packLayer("etc/other", "")); err != nil || got.DiskImage != want || got.Foreign != "" {
			t.Errorf("%s: Find = %+v, %v; want %+v", name, got, err, want)
		}
	}
	got, err := find(old, packLayer("disk/old", qcow2(nil), "lib/libc.so", ""))
	if err != nil || got.Format != schema.DiskQCOW2 || got.Size != 1<<30 || got.Foreign != "/lib/libc.so" {
		t.Errorf("Find = %+v, %v; want a qcow2 disk of 1 GiB beside /lib/libc.so", got, err)
	}
}

func TestFindRefusesUnusableDisks(t *testing.T) {
	t.Parallel()
	for want, layer := range map[string][]byte{
		"backing file":       packLayer("disk/a", qcow2(map[int]byte{qcowBackingOffset + 6: 2})),
		"external data file": packLayer("disk/a", qcow2(map[int]byte{qcowIncompatible + 7: qcowDataFile})),
		"corrupt":            packLayer("disk/a", qcow2(map[int]byte{qcowIncompatible + 7: qcowCorrupt})),
		"encrypted":          packLayer("disk/a", qcow2(map[int]byte{qcowEncryption + 3: 2})),
		"version 1":          packLayer("disk/a", qcow2(map[int]byte{qcowVersion + 3: 1})),
		"invalid size":       packLayer("disk/a", qcow2(map[int]byte{qcowSize: 0x80})),
		"neither qcow2":      packLayer("disk/a.vmdk", "KDMV"+strings.Repeat("\x00", 1020)),
		"only 4 bytes":       packLayer("disk/a", "QFI\xfb"),
		"not a regular file": packLayer("disk/a", "->/etc/other"),
		"2 files":            packLayer("disk/a", rawDisk, "disk/b", rawDisk),
		"no file":            packLayer("disks/a", rawDisk),
	} {
		_, err := find(layer)
		if invalid, ok := errors.AsType[*InvalidError](err); !ok || !strings.Contains(invalid.Problem, want) || invalid.Remedy == "" {
			t.Errorf("Find returned %v, want an InvalidError with %q", err, want)
		}
	}
}

func FuzzFind(f *testing.F) {
	f.Add("disk/a", qcow2(nil))
	f.Add("disk/.wh.a", rawDisk)
	f.Fuzz(func(t *testing.T, name, content string) {
		disk, err := find(packLayer(name, content))
		if err == nil && (disk.Size <= 0 || !strings.HasPrefix(disk.Path, "/disk/")) {
			t.Errorf("Find accepted %+v", disk)
		}
		if err == nil && disk.Format == schema.DiskQCOW2 && strings.Trim(content[qcowBackingOffset:][:8], "\x00") != "" {
			t.Error("Find accepted a backing file")
		}
	})
}
