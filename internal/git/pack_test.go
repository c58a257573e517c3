package git

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
)

// FuzzPack reads arbitrary packs in memory and on disk. Every stored object must match its hash, and the
// memory limit must hold.
func FuzzPack(f *testing.F) {
	for _, pack := range seedPacks(f) {
		f.Add(pack)
		f.Add(pack[:len(pack)/2])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		const memory = 1 << 20
		store := newObjectStore(memory, t.TempDir())
		memoryErr := unpackToStore(t.Context(), "x", memory, bytes.NewReader(data), store)
		size := int64(0)
		for hash, object := range store.Objects {
			content := readObjectContent(t, object)
			if plumbing.ComputeHash(object.Type(), content) != hash {
				t.Errorf("%s does not match its hash", hash)
			}
			size += int64(len(content))
		}
		if size > memory {
			t.Errorf("stored %d bytes from a pack of %d, exceeding the memory limit", size, len(data))
		}
		dir := t.TempDir()
		file, err := os.Create(filepath.Join(dir, "pack"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if _, err := file.Write(data); err != nil {
			t.Fatal(err)
		}
		if err := indexPack(t.Context(), "x", memory, file, dir); err != nil && memoryErr == nil {
			t.Errorf("indexPack rejected a pack that unpackToStore accepted: %v", err)
		}
	})
}

func readObjectContent(t *testing.T, object plumbing.EncodedObject) []byte {
	t.Helper()
	reader, err := object.Reader()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	content, err := io.ReadAll(reader)
	if err != nil || int64(len(content)) != object.Size() {
		t.Errorf("%s has %d bytes, want %d (error: %v)", object.Hash(), len(content), object.Size(), err)
	}
	return content
}

func TestWriteErrorIsNotReportedAsDamagedPack(t *testing.T) {
	t.Parallel()
	p := newPackReader(bytes.NewReader(seedPacks(t)[0]))
	if _, err := p.readHeader(); err != nil {
		t.Fatal(err)
	}
	next, err := p.nextEntry()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.decompressObjectTo(fullDiskWriter{}, next.size); !errors.Is(err, syscall.ENOSPC) || errors.Is(err, errDamagedPack) {
		t.Errorf("error = %v, want ENOSPC and not errDamagedPack", err)
	}
}

type fullDiskWriter struct{}

func (fullDiskWriter) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// FuzzPatch compares patchDelta with go-git's implementation.
func FuzzPatch(f *testing.F) {
	base := []byte(strings.Repeat("a line that stays\n", 20))
	f.Add([]byte{0x91, 18, 36, 3, 'n', 'e', 'w'}, uint16(39))
	f.Add([]byte{0x90, 36, 0xb0, 4, 1}, uint16(296))
	f.Fuzz(func(t *testing.T, commands []byte, size uint16) {
		delta := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(base))), uint64(size))
		want, wantErr := packfile.PatchDelta(base, append(delta, commands...))
		got, err := patchDelta(base, commands, int(size))
		if (err == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
			t.Errorf("patchDelta(%x) = %q, %v, want %q, %v", commands, got, err, want, wantErr)
		}
	})
}

// seedPacks returns packs created by git: without deltas, with offset deltas and with ref deltas.
func seedPacks(t testing.TB) (packs [][]byte) {
	dir := t.TempDir()
	git := func(input string, args ...string) []byte {
		cmd := exec.Command("git", args...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"}
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("git %v: %v", args, err)
		}
		return out
	}
	git("", "init", "--quiet", "--bare")
	text, names := strings.Repeat("a line that stays\n", 50), ""
	for i := range 3 {
		names += string(git(text+strings.Repeat("one more\n", i), "hash-object", "-w", "--stdin"))
	}
	for _, option := range []string{"--window=0", "--delta-base-offset", "--depth=3"} {
		packs = append(packs, git(names, "pack-objects", "--quiet", "--stdout", option))
	}
	return packs
}
