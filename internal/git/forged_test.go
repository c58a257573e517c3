package git_test

import (
	"bytes"
	"compress/zlib"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/testenv"
)

// forged is a pack that git would not make.
type forged struct {
	objects bytes.Buffer
	count   uint32
}

// add adds an object of size bytes and gives its offset. That of a delta stands on the object at on.
func (f *forged) add(t *testing.T, kind plumbing.ObjectType, on int, size int64, content io.Reader) (offset int) {
	t.Helper()
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	if _, err := io.Copy(w, content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return f.addPacked(kind, on, size, packed.Bytes())
}

func (f *forged) addPacked(kind plumbing.ObjectType, on int, size int64, packed []byte) (offset int) {
	f.count++
	offset = f.objects.Len()
	head, rest := byte(kind)<<4|byte(size&15), size>>4
	for ; rest > 0; rest >>= 7 {
		f.objects.WriteByte(head | 0x80)
		head = byte(rest & 0x7f)
	}
	f.objects.WriteByte(head)
	if kind == plumbing.OFSDeltaObject {
		distance := offset - on
		written := []byte{byte(distance & 0x7f)}
		for distance >>= 7; distance > 0; distance >>= 7 {
			distance--
			written = append([]byte{byte(distance&0x7f) | 0x80}, written...)
		}
		f.objects.Write(written)
	}
	f.objects.Write(packed)
	return offset
}

// bomb is a file of so many MiB of zeros, packed: a thousandth of that. Its checksum is not right.
func bomb(t *testing.T, size int) []byte {
	t.Helper()
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	ends := [2]int{}
	for i := range ends {
		if _, err := w.Write(make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		ends[i] = packed.Len()
	}
	again := bytes.Repeat(packed.Bytes()[ends[0]:ends[1]], size-1)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(packed.Bytes()[:ends[0]], again, packed.Bytes()[ends[1]:])
}

// pack is the whole, without a checksum that is right.
func (f *forged) pack() []byte {
	start := binary.BigEndian.AppendUint32([]byte("PACK\x00\x00\x00\x02"), f.count)
	return append(append(start, f.objects.Bytes()...), bytes.Repeat([]byte{1}, 20)...)
}

// commit adds a commit of one file, and gives its hash.
func (f *forged) commit(t *testing.T, blob plumbing.Hash) string {
	t.Helper()
	tree := "100644 file\x00" + string(blob[:])
	text := fmt.Sprintf("tree %s\nauthor A <a@example.org> 1700000000 +0000\ncommitter A <a@example.org> 1700000000 +0000\n\nx\n",
		plumbing.ComputeHash(plumbing.TreeObject, []byte(tree)))
	f.add(t, plumbing.TreeObject, 0, int64(len(tree)), strings.NewReader(tree))
	f.add(t, plumbing.CommitObject, 0, int64(len(text)), strings.NewReader(text))
	return plumbing.ComputeHash(plumbing.CommitObject, []byte(text)).String()
}

// appended is the delta that adds text to an object of so many bytes.
func appended(base int, text string) []byte {
	delta := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(base)), uint64(base+len(text)))
	for at := 0; at < base; {
		n := min(base-at, 1<<24-1)
		delta = append(delta, 0xff, byte(at), byte(at>>8), byte(at>>16), byte(at>>24), byte(n), byte(n>>8), byte(n>>16))
		at += n
	}
	return append(append(delta, byte(len(text))), text...)
}

// gives serves a repository whose branch main is at a commit, and whose pack is what answer writes.
func gives(t *testing.T, commit string, answer func(w io.Writer, r *http.Request)) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Type", "application/x-git-upload-pack-advertisement")
			line := commit + " refs/heads/main\x00ofs-delta\n"
			fmt.Fprintf(w, "001e# service=git-upload-pack\n0000%04x%s0000", len(line)+4, line)
			return
		}
		w.Header().Set("Content-Type", "application/x-git-upload-pack-result")
		_, _ = io.WriteString(w, "0008NAK\n")
		answer(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/x.git"
}

func givesBytes(t *testing.T, commit string, pack []byte) string {
	t.Helper()
	return gives(t, commit, func(w io.Writer, _ *http.Request) { _, _ = w.Write(pack) })
}

// gitsOwn is a commit, and a pack of git's own that has it, with large files and deltas on them.
func gitsOwn(t *testing.T) (commit string, pack []byte) {
	t.Helper()
	repo := testenv.Git(t)
	incompressible(t, repo, "large", 400<<10)
	repo.Commit("first")
	large, err := os.ReadFile(filepath.Join(repo.Dir, "large"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		repo.Write(fmt.Sprint("near/", i), string(large)+strings.Repeat("one more\n", i+1))
		repo.Write(fmt.Sprint("small/", i), strings.Repeat("a line\n", 100+i))
	}
	commit = repo.Commit("second")
	repo.Run("repack", "-a", "-d", "--quiet")
	packs, err := filepath.Glob(filepath.Join(repo.Bare, "objects/pack/*.pack"))
	if err != nil || len(packs) != 1 {
		t.Fatalf("packs %v, %v", packs, err)
	}
	if pack, err = os.ReadFile(packs[0]); err != nil {
		t.Fatal(err)
	}
	return commit, pack
}

// places are offsets all over a pack, its beginning and its end among them.
func places(pack []byte) (offsets []int) {
	for at := range 40 {
		offsets = append(offsets, at, len(pack)-1-at)
	}
	for at := 40; at < len(pack)-40; at += len(pack) / 150 {
		offsets = append(offsets, at)
	}
	return offsets
}

// Wherever a pack is damaged, what is read of it is what was committed, or is not there.
func TestADamagedPackGivesNothingThatIsWrong(t *testing.T) {
	t.Parallel()
	commit, pack := gitsOwn(t)
	dir := t.TempDir()
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c, refused, lacking := client(t, git.Config{Dir: dir, Keep: true, MemoryBytes: memory}), 0, 0
		for _, at := range places(pack) {
			damaged := bytes.Clone(pack)
			damaged[at] ^= 0x10
			got, err := c.Fetch(t.Context(), givesBytes(t, commit, damaged), "main", nil)
			if err != nil {
				refused++
				if reason := git.ReasonOf(err); reason != git.Unreadable && !strings.Contains(err.Error(), "breaks off") {
					t.Errorf("%s, damaged at %d of %d: %v", name, at, len(pack), err)
				}
				continue
			}
			if tree, err := object.GetTree(got.Objects, got.Tree); err == nil {
				err = tree.Files().ForEach(func(f *object.File) error {
					data, err := f.Contents()
					if err == nil && plumbing.ComputeHash(plumbing.BlobObject, []byte(data)) != f.Hash {
						t.Errorf("%s, damaged at %d of %d: %s is not what was committed", name, at, len(pack), f.Name)
					}
					return err
				})
				if err != nil {
					lacking++
				}
			}
			if err := got.Close(); err != nil {
				t.Error(err)
			}
		}
		if refused == 0 || lacking == 0 {
			t.Errorf("%s: %d packs were refused, %d lacked a file", name, refused, lacking)
		}
	}
	empty(t, dir)
}

func empty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// A pack that breaks off is no damaged one: asking again helps.
func TestAPackThatBreaksOffIsToldAsOne(t *testing.T) {
	t.Parallel()
	commit, pack := gitsOwn(t)
	dir := t.TempDir()
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c := client(t, git.Config{Dir: dir, Keep: true, MemoryBytes: memory})
		for _, at := range places(pack) {
			_, err := c.Fetch(t.Context(), givesBytes(t, commit, pack[:at]), "main", nil)
			if git.ReasonOf(err) != git.Unreachable || !strings.Contains(err.Error(), fmt.Sprintf("breaks off after %d bytes", at)) {
				t.Errorf("%s, broken off at %d of %d: %v", name, at, len(pack), err)
			}
		}
	}
	empty(t, dir)
}

// A disk that is full is told as one, whatever of a fetch fills it.
func TestAFullDiskIsToldAsOne(t *testing.T) {
	t.Parallel()
	dir := testenv.SmallDisk(t)
	commit, pack := gitsOwn(t)
	failed := 0
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c := client(t, git.Config{Dir: dir, Keep: true, MemoryBytes: memory})
		for free := 0; free < 2<<20; free += 60 << 10 {
			filler := filepath.Join(dir, "filler")
			if err := os.WriteFile(filler, make([]byte, 2<<20-free), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := c.Fetch(t.Context(), givesBytes(t, commit, pack), "main", nil)
			if err == nil {
				err = got.Close()
			} else if failed++; git.ReasonOf(err) == git.DiskShort {
				err = nil
			}
			if err != nil {
				t.Errorf("%s, %d KiB free: %v", name, free>>10, err)
			}
			if err := os.Remove(filler); err != nil {
				t.Fatal(err)
			}
		}
	}
	if failed == 0 {
		t.Error("no fetch failed: this test shows nothing")
	}
	empty(t, dir)
}

// However deltas stand on each other, few of the files they make are held at once.
func TestLargeFilesThatStandOnEachOtherAreMadeInLittleMemory(t *testing.T) {
	t.Parallel()
	const size, depth, most = 16 << 20, 40, 256 << 20
	var f forged
	on := f.add(t, plumbing.BlobObject, 0, size, io.LimitReader(zeros{}, size))
	length := size
	for range depth {
		// The last is made first, and the other waits until all that stands on that is made.
		for _, text := range []string{"this", "that"} {
			delta := appended(length, text)
			next := f.add(t, plumbing.OFSDeltaObject, on, int64(len(delta)), bytes.NewReader(delta))
			if text == "that" {
				on = next
			}
		}
		length += len("that")
	}
	commit := f.commit(t, plumbing.ZeroHash)
	url := givesBytes(t, commit, f.pack())
	for _, memory := range []string{"1", "1000000"} {
		cost := testenv.Measure(t, testenv.Child(t, "fetch", url, t.TempDir(), memory))
		t.Logf("%.0f MiB in %s", cost.MiB(), cost.Time)
		if cost.Memory > most {
			t.Errorf("with %s bytes of memory for objects, %d files of %d MiB took %.0f MiB; at most %d are right", memory, 2*depth, size>>20, cost.MiB(), most>>20)
		}
	}
}

// A few bytes that stand for many are unpacked to be looked at, and not onto the disk.
func TestWhatAFewBytesUnpackToDoesNotFillTheDisk(t *testing.T) {
	t.Parallel()
	const size = 256 // MiB
	var f forged
	f.addPacked(plumbing.BlobObject, 0, size<<20, bomb(t, size))
	hasher := plumbing.NewHasher(plumbing.BlobObject, size<<20)
	if _, err := io.CopyN(hasher, zeros{}, size<<20); err != nil {
		t.Fatal(err)
	}
	url, dir := givesBytes(t, f.commit(t, hasher.Sum()), f.pack()), t.TempDir()
	got, err := client(t, git.Config{Dir: dir, MemoryBytes: 1 << 20}).Fetch(t.Context(), url, "main", nil)
	if err != nil {
		t.Fatal(err)
	}
	if found, err := got.Objects.EncodedObjectSize(hasher.Sum()); err != nil || found != size<<20 {
		t.Errorf("the file has %d bytes, %v", found, err)
	}
	kept := int64(0)
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		kept += info.Size()
		return err
	})
	if most := int64(1 << 20); err != nil || kept > most {
		t.Errorf("%d bytes are on the disk, %v; at most %d are right", kept, err, most)
	}
	if err := got.Close(); err != nil {
		t.Error(err)
	}
	empty(t, dir)
}

// However much one object unpacks to, a fetch ends with its context.
func TestAFetchEndsInTheMiddleOfAnObject(t *testing.T) {
	t.Parallel()
	const size = 32 << 10 // MiB
	var f forged
	f.addPacked(plumbing.BlobObject, 0, size<<20, bomb(t, size))
	url, dir := givesBytes(t, f.commit(t, plumbing.ZeroHash), f.pack()), t.TempDir()
	// Inflating the whole object takes about a minute. CPU time does not depend on the machine's load.
	if cost := testenv.Measure(t, testenv.Child(t, "fetch-until-deadline", url, dir)); cost.Processor > 5*time.Second {
		t.Errorf("CPU time = %s with a deadline of 1s, want at most 5s", cost.Processor)
	}
	empty(t, dir)
}

// fetchUntilDeadline fetches the URL args[0] into the directory args[1], and fails unless that times out.
func fetchUntilDeadline(args ...string) error {
	c, err := git.New(git.Config{Dir: args[1], MemoryBytes: 1 << 20})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if _, err := c.Fetch(ctx, args[0], "main", nil); !strings.Contains(fmt.Sprint(err), "no answer in time") {
		return fmt.Errorf("err = %w, want a timeout", err)
	}
	return nil
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// What a server has still to say is not waited for once it is of no use.
func TestAFetchThatFailsWaitsForNoServer(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	incompressible(t, repo, "large", 8<<20)
	repo.Commit("first")
	server := testenv.GitSSH(t, filepath.Dir(repo.Bare))
	relay := testenv.StartRelay(t, "127.0.0.1:0", server.Address)
	url := strings.Replace(server.URL(filepath.Base(repo.Bare)), server.Address, relay.Address, 1)
	c := client(t, git.Config{MaxBytes: 1, Received: func(int) { relay.Deafen() }})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := c.Fetch(ctx, url, "main", server.Credential())
	if ctx.Err() != nil || git.ReasonOf(err) != git.TooLarge {
		t.Errorf("%v, %v", err, ctx.Err())
	}
}
