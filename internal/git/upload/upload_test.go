package upload

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// archiveOf returns an archive of empty files.
func archiveOf(names ...string) (*bytes.Buffer, error) {
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	files := tar.NewWriter(zipper)
	var err error
	for _, name := range names {
		err = errors.Join(err, files.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644}))
	}
	return &packed, errors.Join(err, files.Close(), zipper.Close())
}

func TestSameSnapshotGivesTheSameValidCommit(t *testing.T) {
	t.Parallel()
	var commits []string
	for _, names := range [][]string{{"a/b", "a.txt", "a0", "é/f"}, {"é/f", "a0", "a.txt", "a/b"}} {
		archive, err := archiveOf(names...)
		dir := t.TempDir()
		commit := Commit{Origin: "laptop", By: "anna", Time: time.Unix(1e9, 0)}
		hash, hashErr := commit.Hash(bytes.NewReader(archive.Bytes()))
		if err = errors.Join(err, hashErr, commit.WriteRepository(dir, "main", archive)); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("sh", "-ec", `cd "$0"; git fsck --strict >&2; git rev-parse main`, dir).CombinedOutput()
		if err != nil {
			t.Fatalf("git: %v: %s", err, out)
		}
		if string(out) != hash+"\n" {
			t.Errorf("Hash = %s, want %s", hash, out)
		}
		commits = append(commits, string(out))
	}
	if commits[0] != commits[1] {
		t.Errorf("commits = %q, want the same one twice", commits)
	}
}

func TestSnapshotRefusesWhatMustNotBeCommitted(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"../a", "/a", "a/.git/config", ".GIT/config", "api/.env", "a a", "a a/b", "a/b a"} {
		archive, err := archiveOf(strings.Fields(names)...)
		if err != nil {
			t.Fatal(err)
		}
		if err := (Commit{}).WriteRepository(t.TempDir(), "main", archive); err == nil {
			t.Errorf("a snapshot with %s was accepted", names)
		}
	}
}

func FuzzCheckEntry(f *testing.F) {
	f.Add("a/b", "a")
	f.Add("a/../b", ".git/x")
	f.Fuzz(func(t *testing.T, first, second string) {
		isFile := map[string]bool{}
		accepts := func(name string) bool {
			return checkEntry(&tar.Header{Typeflag: tar.TypeReg, Name: name}, isFile) == nil
		}
		collide := strings.HasPrefix(first+"/", second+"/") || strings.HasPrefix(second, first+"/")
		if accepts(first) && accepts(second) && (collide || !fs.ValidPath(first)) {
			t.Errorf("%q and %q were both accepted", first, second)
		}
	})
}
