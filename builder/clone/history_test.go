package clone_test

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// commitAt commits a file with the given Unix time. Empty content deletes the file.
func commitAt(stream *bufio.Writer, at int, name, content string) {
	fmt.Fprintf(stream, "commit refs/heads/main\ncommitter a <a@example.org> %d +0000\ndata 0\n", at)
	if content == "" {
		fmt.Fprintf(stream, "D %s\n", name)
	} else {
		fmt.Fprintf(stream, "M 100644 inline %s\ndata %d\n%s\n", name, len(content), content)
	}
}

func assertChangedAt(t *testing.T, label string, c *clone.Clone, want map[string]int64) {
	t.Helper()
	for pattern, at := range want {
		if got, err := c.ChangedAt(pattern); err != nil || got.Unix() != at {
			t.Errorf("%s: ChangedAt(%q) = %d, %v; want %d", label, pattern, got.Unix(), err, at)
		}
	}
}

func TestChangedAt(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Import(func(stream *bufio.Writer) {
		commitAt(stream, 100, "package.json", "1")
		commitAt(stream, 200, "package-lock.json", "1")
		commitAt(stream, 300, "site/[id]/a", "1")
		commitAt(stream, 400, "package-lock.json", "")
		commitAt(stream, 400, "site/same-second", "1")
		commitAt(stream, 50, "wrong-clock", "1")
	})
	for name, request := range requestsByTransport(repo) {
		assertChangedAt(t, name, mustClone(t, request), map[string]int64{
			"package.json": 100, "site/[id]": 300, "*/*/a": 300, "package*.json": 400, "site": 401, "wrong-clock": 402, ".": 402,
		})
	}
}

func TestChangedAtLimitsTheHistory(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	var large strings.Builder
	for large.Len() < 2<<20 {
		large.WriteString(rand.Text())
	}
	repo.Import(func(stream *bufio.Writer) {
		commitAt(stream, 1, "old", "1")
		for at := 2; at < 1100; at++ {
			commitAt(stream, at, "counter", fmt.Sprint(at))
		}
		commitAt(stream, 1100, "large", large.String())
		commitAt(stream, 1101, "large", "")
	})
	// The large file would exceed this limit, so its content must not be fetched.
	assertChangedAt(t, "long history", mustClone(t, clone.Request{Repository: repo.URL(), Limit: 1 << 20}), map[string]int64{"old": 102, "counter": 1099})
	assertChangedAt(t, "history over the limit", mustClone(t, clone.Request{Repository: repo.URL(), Limit: 4 << 10}), map[string]int64{"old": 1101})
}

// meteredServer counts the bytes that a git server sends, and can hide its support for filters.
type meteredServer struct {
	http.ResponseWriter
	sent        *atomic.Int64
	hidesFilter bool
}

func (s meteredServer) Write(data []byte) (int, error) {
	s.sent.Add(int64(len(data)))
	if s.hidesFilter {
		data = bytes.Replace(data, []byte(" filter"), []byte(" hidden"), 1)
	}
	return s.ResponseWriter.Write(data)
}

// serveDeletedFiles serves a repository with one small file, which once had so many files of 1 MiB. It returns a URL by kind of server.
func serveDeletedFiles(t testing.TB, count int, sent *atomic.Int64) map[string]string {
	repo := testenv.Git(t)
	repo.Import(func(stream *bufio.Writer) {
		commitAt(stream, 1, "kept", "1")
		content := make([]byte, 1<<20)
		for i := range count {
			rand.Read(content)
			commitAt(stream, 2+i, "asset", string(content))
		}
		commitAt(stream, 1000, "asset", "")
	})
	own := &gitserve.Handler{Root: filepath.Dir(repo.Bare)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { own.ServeHTTP(meteredServer{w, sent, false}, r) }))
	t.Cleanup(server.Close)
	return map[string]string{
		"built-in": server.URL + "/repo.git",
		"filter":   repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter { return meteredServer{w, sent, false} }),
		"no filter": repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
			return meteredServer{w, sent, r.Method == http.MethodGet}
		}),
	}
}

func TestChangedAtDownloadsNoDeletedFiles(t *testing.T) {
	t.Parallel()
	var sent atomic.Int64
	urls := serveDeletedFiles(t, 1, &sent)
	for server, want := range map[string]int64{"built-in": 1, "filter": 1, "no filter": 1000} {
		sent.Store(0)
		assertChangedAt(t, server, mustClone(t, clone.Request{Repository: urls[server]}), map[string]int64{"kept": want})
		if got := sent.Load(); got > 20<<10 {
			t.Errorf("%s: downloaded %d bytes, want at most 20 KiB", server, got)
		}
	}
}

// BenchmarkDownloadWithDeletedFiles measures what a build downloads from a repository that once had 240 MiB. The target is 1 MB.
func BenchmarkDownloadWithDeletedFiles(b *testing.B) {
	var sent atomic.Int64
	for server, url := range serveDeletedFiles(b, 240, &sent) {
		b.Run(server, func(b *testing.B) {
			for b.Loop() {
				sent.Store(0)
				c, err := clone.Get(b.Context(), clone.Request{Repository: url, Directory: b.TempDir()})
				if err != nil {
					b.Fatal(err)
				}
				_, err = c.ChangedAt("kept")
				if err := errors.Join(err, c.Close()); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(sent.Load()), "bytes-downloaded")
			if sent.Load() > 1e6 {
				b.Errorf("downloaded %d bytes, want at most 1 MB", sent.Load())
			}
		})
	}
}

func TestPartChangedAt(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Import(func(stream *bufio.Writer) {
		commitAt(stream, 100, "app/file", "new/1")
		commitAt(stream, 150, "recreated", "same/1")
		commitAt(stream, 200, "app/file", "old/1")
		commitAt(stream, 300, "app/file", "new/2")
		commitAt(stream, 400, "recreated", "")
		commitAt(stream, 500, "recreated", "same/2")
		commitAt(stream, 600, "recreated", "same/3")
		commitAt(stream, 700, "app/file", "new/3")
		commitAt(stream, 800, "single", "same/1")
	})
	check := func(label string, request clone.Request, want map[string]int64) {
		t.Helper()
		c := mustClone(t, request)
		for name, at := range want {
			got, err := c.PartChangedAt(name, func(content []byte) []byte { return []byte(path.Dir(string(content))) })
			if err != nil || got.Unix() != at {
				t.Errorf("%s: PartChangedAt(%q) = %d, %v; want %d", label, name, got.Unix(), err, at)
			}
		}
	}
	lastChanges := map[string]int64{"app/file": 700, "recreated": 600, "single": 800}
	check("a server that sends no single files", clone.Request{Repository: repo.URL()}, lastChanges)
	for _, option := range []string{"uploadpack.allowReachableSHA1InWant", "uploadpack.allowAnySHA1InWant"} {
		repo.Run("config", option, "true")
		for transport, request := range requestsByTransport(repo) {
			check(option+", "+transport, request, map[string]int64{"app/file": 300, "recreated": 500, "single": 800})
		}
	}
	partial := t.TempDir()
	if out, err := exec.Command("git", "clone", "--filter=blob:none", repo.URL(), partial).CombinedOutput(); err != nil {
		t.Fatalf("git clone: %v\n%s", err, out)
	}
	check("a local partial clone", clone.Request{Repository: partial, AllowLocal: true}, lastChanges)
}
