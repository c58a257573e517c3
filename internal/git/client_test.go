package git_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(args ...string) error{"fetch": fetchInChild, "fetch-until-deadline": fetchUntilDeadline})
	testenv.Run(m)
}

// fetchInChild fetches the URL args[0] into the directory args[1], with args[2] as the memory limit.
func fetchInChild(args ...string) error {
	memory, err := strconv.ParseInt(args[2], 10, 64)
	if err != nil {
		return err
	}
	c, err := git.New(git.Config{Dir: args[1], MemoryBytes: memory})
	if err != nil {
		return err
	}
	got, err := c.Fetch(context.Background(), args[0], "main", nil)
	if err != nil {
		return err
	}
	return got.Close()
}

func newClient(t *testing.T, config git.Config) *git.Client {
	t.Helper()
	if config.Dir == "" {
		config.Dir = t.TempDir()
	}
	c, err := git.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// writeRandomFile writes n incompressible bytes to a file.
func writeRandomFile(t *testing.T, repo *testenv.Repo, path string, n int) {
	t.Helper()
	content := make([]byte, n)
	if _, err := rand.Read(content); err != nil {
		t.Fatal(err)
	}
	repo.Write(path, string(content))
}

func TestRefResolution(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("module.json", "{}")
	first := repo.Commit("first")
	repo.Run("tag", "--annotate", "--message", "one", "v1")
	repo.Run("tag", "light")
	repo.Run("branch", "v1")
	repo.Write("file", "x")
	second := repo.Commit("second")
	repo.Run("update-ref", "refs/heads/v1", second)
	c := newClient(t, git.Config{})
	for _, address := range []string{repo.URL(), repo.Bare, "file://" + repo.Bare} {
		for ref, want := range map[string]git.Head{
			"":                {Ref: "refs/heads/main", Commit: second},
			"main":            {Ref: "refs/heads/main", Commit: second},
			"refs/heads/main": {Ref: "refs/heads/main", Commit: second},
			"refs/heads/v1":   {Ref: "refs/heads/v1", Commit: second},
			"refs/tags/v1":    {Ref: "refs/tags/v1", Commit: first}, // an annotated tag resolves to its commit, not to the tag object
			"light":           {Ref: "refs/tags/light", Commit: first},
		} {
			head, err := c.LsRemote(t.Context(), address, ref, nil)
			if err != nil || head != want {
				t.Errorf("%s %q: %+v, %v; want %+v", address, ref, head, err, want)
			}
			commit, err := c.Fetch(t.Context(), address, ref, nil)
			if err != nil {
				t.Errorf("%s %q: %v", address, ref, err)
				continue
			}
			if commit.Head != want || commit.CommittedAt.IsZero() {
				t.Errorf("%s %q: Fetch = %+v, want %+v with a commit time", address, ref, commit.Head, want)
			}
			_ = commit.Close()
		}
		for _, ref := range []string{"none", "refs/heads/none"} {
			if _, err := c.LsRemote(t.Context(), address, ref, nil); git.ReasonOf(err) != git.RefNotFound {
				t.Errorf("%s %q: error = %v, want RefNotFound", address, ref, err)
			}
		}
	}
}

func TestLargeFetchUsesDiskAndCleansUp(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeRandomFile(t, repo, "large", 3<<20)
	repo.Commit("first")
	dir := t.TempDir()
	stale := filepath.Join(dir, "fetch-left-behind")
	if err := os.MkdirAll(stale, 0o755); err != nil {
		t.Fatal(err)
	}
	c := newClient(t, git.Config{Dir: dir, MemoryBytes: 1 << 20})
	if _, err := os.Stat(stale); !errors.Is(err, os.ErrNotExist) {
		t.Error("New did not remove the stale pack directory")
	}
	commit, err := c.Fetch(t.Context(), repo.URL(), "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if dirs, _ := filepath.Glob(filepath.Join(dir, "fetch-*")); len(dirs) != 1 {
		t.Errorf("fetch directories = %v, want one", dirs)
	}
	if blob, err := object.GetBlob(commit.Objects, plumbing.NewHash(repo.Run("rev-parse", "HEAD:large"))); err != nil || blob.Size != 3<<20 {
		t.Errorf("blob = %+v, %v, want 3 MiB", blob, err)
	}
	if err := commit.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
		t.Errorf("leftover files = %v, want none", left)
	}
}

func TestOversizedFetchFailsAndCleansUp(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeRandomFile(t, repo, "large", 2<<20)
	repo.Commit("first")
	bomb := testenv.Git(t)
	bomb.Write("large", strings.Repeat("x", 32<<20))
	bomb.Commit("first")
	dir := t.TempDir()
	c := newClient(t, git.Config{Dir: dir, MemoryBytes: 256 << 10, MaxBytes: 1 << 20})
	for _, url := range []string{repo.URL(), bomb.URL()} {
		if _, err := c.Fetch(t.Context(), url, "", nil); git.ReasonOf(err) != git.TooLarge {
			t.Errorf("error = %v, want TooLarge", err)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
		t.Errorf("leftover files = %v, want none", left)
	}
}

func TestCredentialIsSentAndRedacted(t *testing.T) {
	t.Parallel()
	const secret = "canary-5f0c/&+secret"
	var sent string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, sent, _ = r.BasicAuth()
		http.Error(w, "go away with "+sent+" \x1b[31m"+strings.Repeat("long ", 1000), http.StatusForbidden)
	}))
	t.Cleanup(server.Close)
	c := newClient(t, git.Config{})
	_, err := c.LsRemote(t.Context(), server.URL+"/x.git", "", &git.Credential{Password: secret})
	if sent != secret || git.ReasonOf(err) != git.AuthenticationFailed {
		t.Fatalf("password = %q, error = %v, want the secret and AuthenticationFailed", sent, err)
	}
	if text := err.Error(); strings.Contains(text, "canary") || strings.Contains(text, "\x1b") || len(text) > 500 {
		t.Errorf("error has %d bytes: %q, want it redacted, printable and at most 500 bytes", len(text), text)
	}
}

func TestEmptyErrorBodyLeavesNoTrailingColon(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	t.Cleanup(server.Close)
	_, err := newClient(t, git.Config{}).LsRemote(t.Context(), server.URL+"/x.git", "", nil)
	var refused *git.Error
	if !errors.As(err, &refused) || !strings.HasSuffix(refused.Message, "authentication required") {
		t.Errorf("error = %v, want it to end in \"authentication required\"", err)
	}
}

func TestInvalidAddressesAreRejected(t *testing.T) {
	t.Parallel()
	c := newClient(t, git.Config{})
	for _, address := range []string{
		"ext::sh -c true", "ftp://example.org/x", "https://user:canary@example.org/x", "https://canary@example.org/x",
		"relative", "", "https://", "https:///x", "file://host/x", "-x",
		"git://example.org/x",
	} {
		_, err := c.LsRemote(t.Context(), address, "", nil)
		if git.ReasonOf(err) != git.Invalid || strings.Contains(err.Error(), "canary") {
			t.Errorf("%q: error = %v, want Invalid without the credential", address, err)
		}
	}
}

func TestConnectionErrorContainsURLOnce(t *testing.T) {
	t.Parallel()
	const address = "http://127.0.0.1:1/x.git"
	_, err := newClient(t, git.Config{}).LsRemote(t.Context(), address, "", nil)
	if want := "Unreachable: " + address + ": dial tcp 127.0.0.1:1: connect: connection refused"; err == nil || err.Error() != want {
		t.Errorf("error = %v\nwant %s", err, want)
	}
}

// A server that accepts a connection and never responds must not block the caller past its deadline.
func TestLsRemoteTimesOutOnSilentServer(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 8)
	go func() {
		defer close(accepted)
		for {
			conn, err := silent.Accept()
			if err != nil {
				return
			}
			accepted <- conn
		}
	}()
	t.Cleanup(func() {
		_ = silent.Close()
		for conn := range accepted {
			_ = conn.Close()
		}
	})
	c, key := newClient(t, git.Config{}), testenv.GitSSH(t, t.TempDir()).Credential()
	for _, address := range []string{"http://%s/x.git", "ssh://%s/x.git"} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		_, err := c.LsRemote(ctx, fmt.Sprintf(address, silent.Addr()), "", key)
		cancel()
		if git.ReasonOf(err) != git.Unreachable || !strings.Contains(err.Error(), ": timed out") {
			t.Errorf("%s: err = %v, want a timeout", address, err)
		}
	}
}

// stallingWriter writes a limited number of bytes and then blocks until the client disconnects.
type stallingWriter struct {
	http.ResponseWriter
	remaining    int
	disconnected <-chan struct{}
}

func (f *stallingWriter) Write(p []byte) (int, error) {
	n := min(len(p), f.remaining)
	f.remaining -= n
	if _, err := f.ResponseWriter.Write(p[:n]); err != nil || n == len(p) {
		return n, err
	}
	_ = http.NewResponseController(f.ResponseWriter).Flush()
	<-f.disconnected
	return n, io.ErrClosedPipe
}

// A fetch fails if the server stalls in the middle of a pack, even without a deadline.
func TestFetchIdleTimeout(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeRandomFile(t, repo, "large", 1<<20)
	repo.Commit("first")
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if r.Method == http.MethodPost {
			return &stallingWriter{w, 1 << 19, r.Context().Done()}
		}
		return w
	})
	dir := t.TempDir()
	_, err := newClient(t, git.Config{Dir: dir, IdleTimeout: 200 * time.Millisecond}).Fetch(t.Context(), url, "main", nil)
	if git.ReasonOf(err) != git.Unreachable || !strings.Contains(err.Error(), "no data received for 200ms") {
		t.Errorf("error = %v, want an idle timeout", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("leftover files = %v, %v, want none", left, err)
	}
}

// The error for a missing repository directory suggests a remote URL, because the path may exist on the
// user's machine but not where the catalogue runs.
func TestMissingDirectoryErrorSuggestsRemoteURL(t *testing.T) {
	t.Parallel()
	_, err := git.Directory(filepath.Join(t.TempDir(), "shop"))
	if git.ReasonOf(err) != git.Unreachable || !strings.Contains(err.Error(), "that reads the repository") ||
		!strings.Contains(err.Error(), "http or ssh address") {
		t.Errorf("error = %v, want Unreachable with a hint to use a remote address", err)
	}
}
