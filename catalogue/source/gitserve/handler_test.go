package gitserve_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// serveRepository serves a repository with three commits, nested trees, an annotated tag, and both packed and
// loose objects. It returns the repository and its URL.
func serveRepository(t *testing.T) (*testenv.Repo, string) {
	t.Helper()
	repo := testenv.Git(t)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 40 {
		content := make([]byte, 3000)
		for j := range content {
			content[j] = byte('a' + random.IntN(26))
		}
		repo.Write(fmt.Sprintf("deep/%d/er/file", i), string(content))
	}
	repo.Write("empty", "")
	repo.Write("module.json", `{"name":"x"}`)
	repo.Commit("first")
	repo.Write("deep/1/er/file", strings.Repeat("x", 100_000))
	repo.Commit("second")
	repo.Run("gc", "--quiet")
	repo.Write("deep/2/er/file", "loose")
	repo.Commit("third")
	repo.Run("tag", "--annotate", "--message", "a tag", "v1")
	server := httptest.NewServer(&gitserve.Handler{Root: filepath.Dir(repo.Bare)})
	t.Cleanup(server.Close)
	return repo, server.URL + "/" + filepath.Base(repo.Bare)
}

// runGit runs the git program without the machine's configuration.
func runGit(t *testing.T, dir string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0"}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func mustRunGit(t *testing.T, dir string, args ...string) string {
	t.Helper()
	out, err := runGit(t, dir, args...)
	if err != nil {
		t.Fatalf("git %v: %v: %s", args, err, out)
	}
	return out
}

func TestFullAndShallowClone(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	head := repo.Run("rev-parse", "HEAD")
	for _, version := range []string{"0", "2"} {
		for _, depth := range []int{0, 1, 2} {
			args := []string{"-c", "protocol.version=" + version, "clone", "--quiet"}
			want := 3
			if depth > 0 {
				args, want = append(args, fmt.Sprintf("--depth=%d", depth)), depth
			}
			dir := filepath.Join(t.TempDir(), "clone")
			mustRunGit(t, "", append(args, url, dir)...)
			if got := mustRunGit(t, dir, "rev-parse", "HEAD"); got != head {
				t.Errorf("depth %d: head %s, want %s", depth, got, head)
			}
			if got := mustRunGit(t, dir, "rev-list", "--count", "HEAD"); got != fmt.Sprint(want) {
				t.Errorf("depth %d: %s commits, want %d", depth, got, want)
			}
			if out := mustRunGit(t, dir, "fsck", "--full", "--strict"); strings.Contains(out, "missing") {
				t.Errorf("depth %d: fsck found missing objects: %s", depth, out)
			}
			if depth != 1 {
				continue
			}
			mustRunGit(t, dir, "fetch", "--quiet", "--unshallow")
			if got := mustRunGit(t, dir, "rev-list", "--count", "HEAD"); got != "3" {
				t.Errorf("got %s commits after --unshallow, want 3", got)
			}
			mustRunGit(t, dir, "fsck", "--full")
		}
	}
}

func TestPartialCloneFetchesOnlyReachableFiles(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	for filter, omits := range map[string]bool{"blob:none": true, "tree:0": false} {
		dir := filepath.Join(t.TempDir(), "clone")
		mustRunGit(t, "", "clone", "--quiet", "--filter="+filter, url, dir)
		if objects := mustRunGit(t, dir, "rev-list", "--objects", "--missing=print", "HEAD"); strings.Contains(objects, "?") != omits {
			t.Errorf("%s: old files are omitted = %t, want %t", filter, !omits, omits)
		}
		const old = "HEAD~2:deep/1/er/file"
		if got, want := mustRunGit(t, dir, "show", old), repo.Run("show", old); got != want {
			t.Errorf("%s: old file = %.20q, want %.20q", filter, got, want)
		}
		repo.Write("uncommitted", "secret")
		if out, err := runGit(t, dir, "fetch", "origin", repo.Run("hash-object", "-w", filepath.Join(repo.Dir, "uncommitted"))); err == nil {
			t.Errorf("%s: fetched a file that no commit has: %s", filter, out)
		}
	}
}

func TestIncrementalFetch(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	dir, shallow := filepath.Join(t.TempDir(), "clone"), filepath.Join(t.TempDir(), "shallow")
	mustRunGit(t, "", "clone", "--quiet", url, dir)
	mustRunGit(t, "", "clone", "--quiet", "--depth=1", url, shallow)
	repo.Write("more", "more")
	hash := repo.Commit("fourth")
	for _, clone := range []string{dir, shallow} {
		mustRunGit(t, clone, "pull", "--quiet")
		if got := mustRunGit(t, clone, "rev-parse", "HEAD"); got != hash {
			t.Errorf("pulled %s, want %s", got, hash)
		}
		mustRunGit(t, clone, "fsck", "--full")
	}
	if out := mustRunGit(t, dir, "count-objects", "-v"); !strings.Contains(out, "packs: 1") {
		t.Errorf("count-objects = %s, want 1 pack after a small fetch", out)
	}
}

func TestSourceClientFetchesFromHandler(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	client, err := source.New(source.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	for _, ref := range []string{"", "main", "v1"} {
		snapshot, err := client.Fetch(t.Context(), url, ref, nil)
		if err != nil {
			t.Fatalf("fetch %q: %v", ref, err)
		}
		files, err := snapshot.Walk(t.Context(), nil)
		if err != nil || len(files) != 1 || snapshot.Head.Commit != repo.Run("rev-parse", "HEAD") {
			t.Errorf("ref %q: error = %v, files = %+v, head = %+v, want one file at HEAD", ref, err, files, snapshot.Head)
		}
		_ = snapshot.Close()
	}
}

func TestHandlerRejectsPushesAndOtherPaths(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	dir := filepath.Join(t.TempDir(), "clone")
	mustRunGit(t, "", "clone", "--quiet", url, dir)
	before := repo.Run("for-each-ref")
	if out, err := runGit(t, dir, "push", "origin", "HEAD:refs/heads/other"); err == nil {
		t.Errorf("push succeeded: %s", out)
	}
	if after := repo.Run("for-each-ref"); after != before {
		t.Errorf("refs changed from %s to %s", before, after)
	}
	if out, err := runGit(t, "", "ls-remote", strings.TrimSuffix(url, "repo.git")+"nowhere.git"); err == nil {
		t.Errorf("ls-remote of an unknown repository succeeded: %s", out)
	}
	for _, path := range []string{"/../repo.git/info/refs?service=git-upload-pack", "/HEAD", "/info/refs", "/objects/info/packs"} {
		response, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		if response.StatusCode == http.StatusOK && !strings.Contains(path, "..") {
			t.Errorf("GET %s = %s, want an error", path, response.Status)
		}
	}
	outside := httptest.NewRequest(http.MethodGet, "/x/info/refs?service=git-upload-pack", nil)
	outside.URL.Path = "/../" + filepath.Base(filepath.Dir(repo.Bare)) + "/repo.git/info/refs"
	recorder := httptest.NewRecorder()
	(&gitserve.Handler{Root: filepath.Dir(repo.Bare)}).ServeHTTP(recorder, outside)
	if recorder.Code != http.StatusNotFound {
		t.Errorf("path outside the root: status = %d, want 404", recorder.Code)
	}
}

// A commit removed from history must not be fetchable by its hash.
func TestUnreachableCommitIsRejected(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	repo.Write("secret", "secret")
	secret := repo.Commit("secret")
	repo.Run("reset", "--quiet", "--hard", "HEAD~1")
	request := fmt.Sprintf("0032want %s\n00000009done\n", secret)
	response, err := http.Post(url+"/git-upload-pack", "application/x-git-upload-pack-request", bytes.NewBufferString(request))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusBadRequest {
		t.Errorf("status = %s, want 400", response.Status)
	}
}

func TestIncompressibleFilesAreServed(t *testing.T) {
	t.Parallel()
	repo, url := serveRepository(t)
	for i, size := range []int{65_515, 100_000, 1 << 20} {
		content := make([]byte, size)
		rand.NewChaCha8([32]byte{byte(i)}).Read(content)
		repo.Write(fmt.Sprint("random-", size), string(content))
	}
	repo.Commit("incompressible")
	for _, storage := range []string{"loose", "packed"} {
		dir := filepath.Join(t.TempDir(), storage)
		mustRunGit(t, "", "clone", "--quiet", url, dir)
		mustRunGit(t, dir, "fsck", "--full", "--strict")
		mustRunGit(t, repo.Bare, "gc", "--quiet")
	}
}
