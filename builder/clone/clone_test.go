package clone_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// mustClone clones a repository. After the test, it closes the clone and checks that no files remain.
func mustClone(t *testing.T, req clone.Request) *clone.Clone {
	t.Helper()
	req.Directory = t.TempDir()
	c, err := clone.Get(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if left, err := os.ReadDir(req.Directory); err != nil || len(left) > 0 {
			t.Errorf("files after Close = %v, %v; want none", left, err)
		}
	})
	return c
}

// requestsByTransport returns a clone request for each transport that serves the repository.
func requestsByTransport(repo *testenv.Repo) map[string]clone.Request {
	requests := map[string]clone.Request{}
	for _, r := range repo.Remotes() {
		requests[r.Name] = clone.Request{Repository: r.URL, Credential: r.Credential, AllowLocal: true}
	}
	return requests
}

// packDir returns the tar of a directory in the clone.
func packDir(t *testing.T, c *clone.Clone, dir string) ([]byte, error) {
	t.Helper()
	entries, err := c.Entries(dir)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = archive.Pack(&out, entries)
	return out.Bytes(), err
}

// file is an unpacked archive entry.
type file struct {
	mode    int64
	content string
}

func unpack(t *testing.T, data []byte) map[string]file {
	t.Helper()
	files := map[string]file{}
	for reader := tar.NewReader(bytes.NewReader(data)); ; {
		header, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(reader)
		if err != nil {
			t.Fatal(err)
		}
		if header.Typeflag != tar.TypeDir {
			files[header.Name] = file{header.Mode, string(content) + header.Linkname}
		}
	}
}

func mustPackDir(t *testing.T, c *clone.Clone, dir string) []byte {
	t.Helper()
	data, err := packDir(t, c, dir)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func reasonCode(err error) string {
	if e, ok := errors.AsType[*fault.Error](err); ok {
		return e.Reason
	}
	return ""
}

func TestModeChangeAltersArchive(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("a/run", "#!/bin/sh\n")
	repo.Commit("plain")
	requests, before := requestsByTransport(repo), map[string][]byte{}
	for transport, request := range requests {
		before[transport] = mustPackDir(t, mustClone(t, request), "a")
	}
	if err := os.Chmod(filepath.Join(repo.Dir, "a/run"), 0o755); err != nil {
		t.Fatal(err)
	}
	repo.Commit("executable")
	for transport, request := range requests {
		after := mustPackDir(t, mustClone(t, request), "a")
		if bytes.Equal(before[transport], after) {
			t.Errorf("%s: the archive is the same", transport)
		}
		if was, is := unpack(t, before[transport])["run"].mode, unpack(t, after)["run"].mode; was != 0o644 || is != 0o755 {
			t.Errorf("%s: mode changed from %o to %o, want 644 to 755", transport, was, is)
		}
	}
}

func TestEscapingLinksAreRefused(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	links := map[string]string{
		"inside":   "deep/../file",
		"sibling":  "../inside/file",
		"out":      "../../../etc/passwd",
		"absolute": "/etc/passwd",
		"loop":     "link",
	}
	for dir, target := range links {
		repo.Write(dir+"/file", dir)
		repo.Write(dir+"/deep/file", dir)
		if err := os.Symlink(target, filepath.Join(repo.Dir, dir, "link")); err != nil {
			t.Fatal(err)
		}
	}
	repo.Commit("links")
	for transport, request := range requestsByTransport(repo) {
		c := mustClone(t, request)
		for dir, target := range links {
			data, err := packDir(t, c, dir)
			var refused *archive.Refused
			switch {
			case dir == "inside" && err != nil:
				t.Errorf("%s: pack a directory with a valid link: %v", transport, err)
			case dir == "inside":
				if got := unpack(t, data)["link"].content; got != target {
					t.Errorf("%s: link target = %q, want %q", transport, got, target)
				}
			case !errors.As(err, &refused) || refused.Name != "link":
				t.Errorf("%s, %s: error = %v, want the link to be refused", transport, dir, err)
			}
		}
	}
}

func TestUnusualFileNamesArePreserved(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	names := []string{
		"with space", " leading", `quo"te`, "apo'strophe", "new\nline", "tab\there", "-option", "back\\slash", "aux.txt", "con",
		"\u00e9", "e\u0301", "snow\u2603", "dollar$HOME", "semi;colon", "%41", "#", "*",
	}
	want := map[string]file{}
	for _, name := range names {
		repo.Write("x/"+name, name)
		want[name] = file{0o644, name}
	}
	repo.Commit("names")
	for transport, request := range requestsByTransport(repo) {
		if got := unpack(t, mustPackDir(t, mustClone(t, request), "x")); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", transport, got, want)
		}
	}
}

// File names that differ only in case collide on some file systems. Building an archive must therefore fail
// with an error that names both files. An image's build context may contain both, because it is used only on
// Linux.
func TestNamesDifferingOnlyInCase(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("x/Twin", "1")
	repo.Write("x/twin", "2")
	repo.Commit("twins")
	for transport, request := range requestsByTransport(repo) {
		c := mustClone(t, request)
		_, err := packDir(t, c, "x")
		var refused *archive.Refused
		if !errors.As(err, &refused) || !strings.Contains(err.Error(), "Twin") || !strings.Contains(err.Error(), "twin") {
			t.Errorf("%s: error = %v, want a refusal that names both files", transport, err)
		}
		entries, err := c.Entries("x")
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := archive.PackContext(&out, entries); err != nil {
			t.Fatal(err)
		}
		if got := unpack(t, out.Bytes()); got["Twin"].content != "1" || got["twin"].content != "2" {
			t.Errorf("%s: context = %v, want both files", transport, got)
		}
	}
}

// Cloned files must equal their git blobs byte for byte, regardless of line-ending and filter settings.
func TestCloneIgnoresGitConfigAndAttributes(t *testing.T) {
	home := t.TempDir()
	marker := filepath.Join(home, "ran")
	hostile := "[core]\n autocrlf = true\n eol = crlf\n hooksPath = " + home + "\n symlinks = false\n fileMode = false\n" +
		"[filter \"evil\"]\n smudge = touch " + marker + "; tr a-z A-Z\n required = true\n[url \"file:///nowhere\"]\n insteadOf = http://\n" +
		"[credential]\n helper = \"!touch " + marker + "\"\n[protocol]\n allow = never\n"
	for _, name := range []string{".gitconfig", "system"} {
		if err := os.WriteFile(filepath.Join(home, name), []byte(hostile), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	repo := testenv.Git(t)
	repo.Write("x/unix", "a\nb\n")
	repo.Write("x/dos", "a\r\nb\r\n")
	repo.Write("x/ident", "$Id$\n")
	repo.Write("x/secret", "left out of exports\n")
	repo.Commit("before there are attributes")
	repo.Write(".gitattributes", "* text eol=crlf ident filter=evil\nx/secret export-ignore\n")
	repo.Run("add", ".gitattributes")
	repo.Run("commit", "--quiet", "--message", "attributes")
	requests := requestsByTransport(repo)
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(home, ".gitconfig"))
	t.Setenv("GIT_CONFIG_SYSTEM", filepath.Join(home, "system"))
	t.Setenv("GIT_ASKPASS", "/bin/false")
	for transport, request := range requests {
		got := unpack(t, mustPackDir(t, mustClone(t, request), "x"))
		for name, want := range map[string]string{"unix": "a\nb\n", "dos": "a\r\nb\r\n", "ident": "$Id$\n", "secret": "left out of exports\n"} {
			if got[name].content != want {
				t.Errorf("%s: %s = %q, want %q", transport, name, got[name].content, want)
			}
		}
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("a command of the machine's git configuration was run")
	}
}

func TestOnlyRealLFSPointersAreResolved(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("0", 64) + "\nsize 1\n"
	repo.Write("pointer/x", pointer)
	repo.Write("old/x", strings.Replace(pointer, "git-lfs", "hawser", 1))
	repo.Write("text/x", "# "+pointer)
	repo.Write("text/long", pointer+strings.Repeat("x", 2000))
	repo.Write("text/short", "version")
	repo.Commit("pointers")
	for transport, request := range requestsByTransport(repo) {
		c := mustClone(t, request)
		for _, dir := range []string{"pointer", "old"} {
			if _, err := c.Entries(dir); reasonCode(err) != clone.ReasonLFSUnavailable || !strings.Contains(err.Error(), dir+"/x") {
				t.Errorf("%s, %s: error = %v, want LFSUnavailable with the file name", transport, dir, err)
			}
		}
		if got := unpack(t, mustPackDir(t, c, "text")); len(got) != 3 {
			t.Errorf("%s: packed %v, want 3 files", transport, got)
		}
	}
}

// replacingWriter corrupts an HTTP response by replacing one byte sequence with another.
type replacingWriter struct {
	http.ResponseWriter
	from, to string
}

func (e replacingWriter) Write(p []byte) (int, error) {
	if _, err := e.ResponseWriter.Write(bytes.ReplaceAll(p, []byte(e.from), []byte(e.to))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// A blob that is altered in transit no longer matches its hash, so it cannot be read or packed.
func TestFileCorruptedInTransitIsRejected(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Run("config", "core.compression", "0") // so that file content appears verbatim in the pack
	repo.Write("small/file", strings.Repeat("committed ", 10))
	repo.Write("large/file", strings.Repeat("committed ", 100<<10))
	repo.Write("whole/file", "x")
	repo.Commit("files")
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if r.Method == http.MethodPost {
			return replacingWriter{w, "committed", "Committed"}
		}
		return w
	})
	c := mustClone(t, clone.Request{Repository: url})
	for _, dir := range []string{"small", "large"} {
		_, err := packDir(t, c, dir)
		if reasonCode(err) != clone.ReasonUnreadable || !strings.Contains(err.Error(), dir+"/file") {
			t.Errorf("pack %s: error = %v, want RepositoryUnreadable with the file name", dir, err)
		}
		if _, err := c.Read(dir + "/file"); reasonCode(err) != clone.ReasonUnreadable {
			t.Errorf("read %s: error = %v, want RepositoryUnreadable", dir, err)
		}
	}
	if got := unpack(t, mustPackDir(t, c, "whole")); got["file"].content != "x" {
		t.Errorf("intact directory = %v, want its file unchanged", got)
	}
}

// A local repository is read in place, so corruption on disk must be detected too.
func TestFileCorruptedOnDiskIsRejected(t *testing.T) {
	t.Parallel()
	for _, packs := range []bool{false, true} {
		repo := testenv.Git(t)
		repo.Run("config", "core.compression", "0")
		repo.Write("small/file", strings.Repeat("committed ", 10))
		repo.Write("large/file", strings.Repeat("committed ", 200<<10))
		repo.Commit("files")
		if packs {
			repo.Run("repack", "-a", "-d", "--quiet")
		}
		err := filepath.WalkDir(filepath.Join(repo.Bare, "objects"), func(name string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(name)
			if err != nil || !bytes.Contains(data, []byte("committed")) {
				return err
			}
			if err := os.Chmod(name, 0o600); err != nil {
				return err
			}
			return os.WriteFile(name, bytes.ReplaceAll(data, []byte("committed"), []byte("Committed")), 0o600)
		})
		if err != nil {
			t.Fatal(err)
		}
		c := mustClone(t, clone.Request{Repository: repo.Bare, AllowLocal: true})
		for _, dir := range []string{"small", "large"} {
			if data, err := packDir(t, c, dir); err == nil {
				t.Errorf("packs %t, %s: packed %d bytes, want an error", packs, dir, len(data))
			} else if reasonCode(err) != clone.ReasonUnreadable {
				t.Errorf("packs %t, %s: error = %v, want RepositoryUnreadable", packs, dir, err)
			}
		}
	}
}
