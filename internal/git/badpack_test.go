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
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// packBuilder builds packs that git itself would not produce.
type packBuilder struct {
	objects bytes.Buffer
	count   uint32
}

// addObject appends an object and returns its offset. baseOffset is used only for deltas.
func (f *packBuilder) addObject(t *testing.T, kind plumbing.ObjectType, baseOffset int, size int64, content io.Reader) (offset int) {
	t.Helper()
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	if _, err := io.Copy(w, content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return f.addCompressed(kind, baseOffset, size, packed.Bytes())
}

func (f *packBuilder) addCompressed(kind plumbing.ObjectType, baseOffset int, size int64, packed []byte) (offset int) {
	f.count++
	offset = f.objects.Len()
	head, rest := byte(kind)<<4|byte(size&15), size>>4
	for ; rest > 0; rest >>= 7 {
		f.objects.WriteByte(head | 0x80)
		head = byte(rest & 0x7f)
	}
	f.objects.WriteByte(head)
	if kind == plumbing.OFSDeltaObject {
		distance := offset - baseOffset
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

// compressedZeros returns a zlib stream of size MiB of zeros, compressed about 1000:1. Its checksum is
// invalid.
func compressedZeros(t *testing.T, size int) []byte {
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
	repeated := bytes.Repeat(packed.Bytes()[ends[0]:ends[1]], size-1)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(packed.Bytes()[:ends[0]], repeated, packed.Bytes()[ends[1]:])
}

// encodePack returns the complete pack, with an invalid checksum.
func (f *packBuilder) encodePack() []byte {
	start := binary.BigEndian.AppendUint32([]byte("PACK\x00\x00\x00\x02"), f.count)
	return append(append(start, f.objects.Bytes()...), bytes.Repeat([]byte{1}, 20)...)
}

// addCommit appends a commit with one file and returns its hash.
func (f *packBuilder) addCommit(t *testing.T, blob plumbing.Hash) string {
	t.Helper()
	tree := "100644 file\x00" + string(blob[:])
	text := fmt.Sprintf("tree %s\nauthor A <a@example.org> 1700000000 +0000\ncommitter A <a@example.org> 1700000000 +0000\n\nx\n",
		plumbing.ComputeHash(plumbing.TreeObject, []byte(tree)))
	f.addObject(t, plumbing.TreeObject, 0, int64(len(tree)), strings.NewReader(tree))
	f.addObject(t, plumbing.CommitObject, 0, int64(len(text)), strings.NewReader(text))
	return plumbing.ComputeHash(plumbing.CommitObject, []byte(text)).String()
}

// newAppendDelta returns a delta that appends text to an object of baseSize bytes.
func newAppendDelta(baseSize int, text string) []byte {
	delta := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(baseSize)), uint64(baseSize+len(text)))
	for at := 0; at < baseSize; {
		n := min(baseSize-at, 1<<24-1)
		delta = append(delta, 0xff, byte(at), byte(at>>8), byte(at>>16), byte(at>>24), byte(n), byte(n>>8), byte(n>>16))
		at += n
	}
	return append(append(delta, byte(len(text))), text...)
}

// serveFakeRemote serves a repository whose main branch is at commit, and returns its URL. It calls writePack
// for each fetch.
func serveFakeRemote(t *testing.T, commit string, writePack func(w io.Writer, r *http.Request)) string {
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
		writePack(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/x.git"
}

func servePack(t *testing.T, commit string, pack []byte) string {
	t.Helper()
	return serveFakeRemote(t, commit, func(w io.Writer, _ *http.Request) { _, _ = w.Write(pack) })
}

// buildRealPack returns a commit and a pack that git created for it, with large files and deltas.
func buildRealPack(t *testing.T) (commit string, pack []byte) {
	t.Helper()
	repo := testenv.Git(t)
	writeRandomFile(t, repo, "large", 400<<10)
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
		t.Fatalf("packs = %v, %v, want one", packs, err)
	}
	if pack, err = os.ReadFile(packs[0]); err != nil {
		t.Fatal(err)
	}
	return commit, pack
}

// sampleOffsets returns offsets spread over a pack, including its first and last 40 bytes.
func sampleOffsets(pack []byte) (offsets []int) {
	for at := range 40 {
		offsets = append(offsets, at, len(pack)-1-at)
	}
	for at := 40; at < len(pack)-40; at += len(pack) / testenv.Scale(30, 150) {
		offsets = append(offsets, at)
	}
	return offsets
}

// The test corrupts one byte of a git packfile, at many different offsets. The fetch may fail or a file may
// be missing, but no file may have the wrong content.
func TestSoakCorruptPackNeverYieldsWrongContent(t *testing.T) {
	t.Parallel()
	commit, pack := buildRealPack(t)
	dir := t.TempDir()
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c, refused, lacking := newClient(t, git.Config{Dir: dir, SkipCleanup: true, MemoryBytes: memory}), 0, 0
		for _, at := range sampleOffsets(pack) {
			damaged := bytes.Clone(pack)
			damaged[at] ^= 0x10
			got, err := c.Fetch(t.Context(), servePack(t, commit, damaged), "main", nil)
			if err != nil {
				refused++
				if reason := git.ReasonOf(err); reason != git.Unreadable && !strings.Contains(err.Error(), "is truncated") {
					t.Errorf("%s, corrupt at %d of %d: error = %v, want Unreadable or a truncated pack", name, at, len(pack), err)
				}
				continue
			}
			if tree, err := object.GetTree(got.Objects, got.Tree); err == nil {
				err = tree.Files().ForEach(func(f *object.File) error {
					data, err := f.Contents()
					if err == nil && plumbing.ComputeHash(plumbing.BlobObject, []byte(data)) != f.Hash {
						t.Errorf("%s, corrupt at %d of %d: %s does not match its hash", name, at, len(pack), f.Name)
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
			t.Errorf("%s: %d packs were rejected and %d lacked a file, want some of each", name, refused, lacking)
		}
	}
	assertEmptyDir(t, dir)
}

func assertEmptyDir(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("leftover files = %v, %v, want none", left, err)
	}
}

// A truncated pack must be reported as Unreachable rather than as corrupt, because a retry may succeed.
func TestSoakTruncatedPackIsUnreachable(t *testing.T) {
	t.Parallel()
	commit, pack := buildRealPack(t)
	dir := t.TempDir()
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c := newClient(t, git.Config{Dir: dir, SkipCleanup: true, MemoryBytes: memory})
		for _, at := range sampleOffsets(pack) {
			_, err := c.Fetch(t.Context(), servePack(t, commit, pack[:at]), "main", nil)
			if git.ReasonOf(err) != git.Unreachable || !strings.Contains(err.Error(), fmt.Sprintf("truncated after %d bytes", at)) {
				t.Errorf("%s, truncated at %d of %d: error = %v, want Unreachable with the byte count", name, at, len(pack), err)
			}
		}
	}
	assertEmptyDir(t, dir)
}

// Fetch must fail with the reason DiskShort no matter which of its writes fills the disk.
//
// The test runs alone. A process that another test starts holds every open file until it calls exec, and a removed
// file keeps its space for that long.
func TestFetchReportsFullDisk(t *testing.T) {
	dir := testenv.SmallDisk(t)
	commit, pack := buildRealPack(t)
	failed := 0
	for name, memory := range map[string]int64{"memory": 0, "disk": 1} {
		c := newClient(t, git.Config{Dir: dir, SkipCleanup: true, MemoryBytes: memory})
		for free := 0; free < 2<<20; free += 60 << 10 {
			filler := filepath.Join(dir, "filler")
			if err := os.WriteFile(filler, make([]byte, 2<<20-free), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := c.Fetch(t.Context(), servePack(t, commit, pack), "main", nil)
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
		t.Error("test is ineffective: no fetch failed")
	}
	assertEmptyDir(t, dir)
}

// Only a few delta results are held in memory at once, even if the delta chain branches.
func TestLongDeltaChainsUseBoundedMemory(t *testing.T) {
	t.Parallel()
	const size, depth = 16 << 20, 40
	limit := int64(256 << 20)
	if testenv.HasRaceDetector() { // its shadow memory counts too
		limit *= 2
	}
	var f packBuilder
	baseOffset := f.addObject(t, plumbing.BlobObject, 0, size, io.LimitReader(zeros{}, size))
	length := size
	for range depth {
		// Give each base object two git deltas: "this" is a leaf, and "that" is the next base in the chain.
		// An unpacker that applied the leaves last would have to keep every base in memory.
		for _, text := range []string{"this", "that"} {
			delta := newAppendDelta(length, text)
			next := f.addObject(t, plumbing.OFSDeltaObject, baseOffset, int64(len(delta)), bytes.NewReader(delta))
			if text == "that" {
				baseOffset = next
			}
		}
		length += len("that")
	}
	commit := f.addCommit(t, plumbing.ZeroHash)
	url := servePack(t, commit, f.encodePack())
	for _, memory := range []string{"1", "1000000"} {
		cost := testenv.Measure(t, testenv.Child(t, "fetch", url, t.TempDir(), memory))
		t.Logf("%.0f MiB in %s", cost.MiB(), cost.Time)
		if cost.Memory > limit {
			t.Errorf("MemoryBytes %s: %d files of %d MiB used %.0f MiB, want at most %d", memory, 2*depth, size>>20, cost.MiB(), limit>>20)
		}
	}
}

// A highly compressed object is hashed without being expanded on disk.
func TestCompressionBombDoesNotFillDisk(t *testing.T) {
	t.Parallel()
	const size = 256 // MiB
	var f packBuilder
	f.addCompressed(plumbing.BlobObject, 0, size<<20, compressedZeros(t, size))
	hasher := plumbing.NewHasher(plumbing.BlobObject, size<<20)
	if _, err := io.CopyN(hasher, zeros{}, size<<20); err != nil {
		t.Fatal(err)
	}
	url, dir := servePack(t, f.addCommit(t, hasher.Sum()), f.encodePack()), t.TempDir()
	got, err := newClient(t, git.Config{Dir: dir, MemoryBytes: 1 << 20}).Fetch(t.Context(), url, "main", nil)
	if err != nil {
		t.Fatal(err)
	}
	if found, err := got.Objects.EncodedObjectSize(hasher.Sum()); err != nil || found != size<<20 {
		t.Errorf("object size = %d, %v, want 256 MiB", found, err)
	}
	diskBytes := int64(0)
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		diskBytes += info.Size()
		return err
	})
	if limit := int64(1 << 20); err != nil || diskBytes > limit {
		t.Errorf("disk usage = %d bytes, %v, want at most %d", diskBytes, err, limit)
	}
	if err := got.Close(); err != nil {
		t.Error(err)
	}
	assertEmptyDir(t, dir)
}

func TestDeadlineInterruptsLargeObject(t *testing.T) {
	t.Parallel()
	const size = 32 << 10 // the object's size in MiB (32 GiB)
	var f packBuilder
	f.addCompressed(plumbing.BlobObject, 0, size<<20, compressedZeros(t, size))
	url, dir := servePack(t, f.addCommit(t, plumbing.ZeroHash), f.encodePack()), t.TempDir()
	// Decompressing the whole object takes about a minute, so low CPU time shows that the fetch stopped at
	// its deadline. Unlike elapsed time, CPU time does not depend on the machine's load.
	if cost := testenv.Measure(t, testenv.Child(t, "fetch-until-deadline", url, dir)); cost.Processor > 5*time.Second {
		t.Errorf("CPU time = %s with a deadline of 1s, want at most 5s", cost.Processor)
	}
	assertEmptyDir(t, dir)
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
	if _, err := c.Fetch(ctx, args[0], "main", nil); !strings.Contains(fmt.Sprint(err), ": timed out") {
		return fmt.Errorf("err = %w, want a timeout", err)
	}
	return nil
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// A failed fetch returns without waiting for the rest of the response.
func TestFailedFetchDoesNotWaitForServer(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeRandomFile(t, repo, "large", 8<<20)
	repo.Commit("first")
	server := testenv.GitSSH(t, filepath.Dir(repo.Bare))
	relay := testenv.StartRelay(t, "127.0.0.1:0", server.Address)
	url := strings.Replace(server.URL(filepath.Base(repo.Bare)), server.Address, relay.Address, 1)
	c := newClient(t, git.Config{MaxBytes: 1, OnReceive: func(int) { relay.DropResponses() }})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := c.Fetch(ctx, url, "main", server.Credential())
	if ctx.Err() != nil || git.ReasonOf(err) != git.TooLarge {
		t.Errorf("error = %v, context error = %v, want TooLarge before the deadline", err, ctx.Err())
	}
}

func TestChecksumIsNotReadAsAMissingObject(t *testing.T) {
	t.Parallel()
	commit, pack := buildRealPack(t)
	pack[11]++ // the number of objects
	const hugeBlobHeader = "\xbf\xff\xff\xff\xff\xff\x7f"
	copy(pack[len(pack)-len(plumbing.ZeroHash):], hugeBlobHeader)
	_, err := newClient(t, git.Config{Dir: t.TempDir()}).Fetch(t.Context(), servePack(t, commit, pack), "main", nil)
	if got := fmt.Sprint(err); !strings.Contains(got, "is truncated") {
		t.Errorf("error = %s, want a truncated pack", got)
	}
}
