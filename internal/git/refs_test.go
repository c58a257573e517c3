package git_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// refChecker resolves and fetches refs over every transport.
type refChecker struct {
	*testing.T
	client  *git.Client
	remotes []testenv.Remote
}

func newRefChecker(t *testing.T, repo *testenv.Repo) refChecker {
	return refChecker{t, newClient(t, git.Config{}), repo.Remotes()}
}

func (s refChecker) expectRef(step, ref, name, commit string) {
	s.Helper()
	want := git.Head{Ref: name, Commit: commit}
	for _, r := range s.remotes {
		head, err := s.client.LsRemote(s.Context(), r.URL, ref, r.Credential)
		if err != nil || head.Commit != commit || (head.Ref != "" && head.Ref != name) {
			s.Errorf("%s, %s: ref %q is %+v, %v; want %+v", step, r.Name, ref, head, err, want)
		}
		got, err := s.client.Fetch(s.Context(), r.URL, ref, r.Credential)
		if err != nil || got.Head != want {
			s.Errorf("%s, %s: Fetch(%q) = %+v, %v; want %+v", step, r.Name, ref, got, err, want)
			continue
		}
		if err := got.Close(); err != nil {
			s.Error(err)
		}
	}
}

func (s refChecker) expectFailure(step, ref string, reason git.Reason) {
	s.Helper()
	for _, r := range s.remotes {
		_, err := s.client.Fetch(s.Context(), r.URL, ref, r.Credential)
		if git.ReasonOf(err) != reason {
			s.Errorf("%s, %s: ref %q: %v, want %s", step, r.Name, ref, err, reason)
		}
	}
}

func TestFetchAfterForcePushAndGC(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "old")
	old := repo.Commit("old")
	s := newRefChecker(t, repo)
	s.expectRef("before", "main", "refs/heads/main", old)
	repo.Write("file", "new")
	repo.Run("commit", "--quiet", "--all", "--amend", "--message", "new")
	changed := repo.Run("rev-parse", "HEAD")
	repo.Run("reflog", "expire", "--expire=now", "--all")
	repo.Run("gc", "--quiet", "--prune=now")
	s.expectRef("after", "main", "refs/heads/main", changed)
	s.expectFailure("collected", old, git.RefNotFound)
}

func TestFetchAfterBranchChanges(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	s := newRefChecker(t, repo)
	s.expectFailure("nothing pushed", "", git.EmptyRepository)
	s.expectFailure("nothing pushed", "main", git.EmptyRepository)
	repo.Write("file", "1")
	first := repo.Commit("first")
	s.expectRef("first push", "", "refs/heads/main", first)
	repo.Run("branch", "side")
	repo.Write("file", "2")
	second := repo.Commit("second")
	s.expectRef("two branches", "side", "refs/heads/side", first)
	repo.Run("branch", "-D", "side")
	s.expectFailure("deleted", "side", git.RefNotFound)
	repo.Run("branch", "side")
	s.expectRef("recreated", "side", "refs/heads/side", second)
	repo.Run("branch", "-m", "main", "trunk")
	s.expectRef("default branch renamed", "", "refs/heads/trunk", second)
	s.expectFailure("default branch renamed", "main", git.RefNotFound)
	repo.Run("symbolic-ref", "HEAD", "refs/heads/gone")
	s.expectFailure("HEAD dangles", "", git.RefNotFound)
	s.expectRef("HEAD dangles", "trunk", "refs/heads/trunk", second)
	repo.Run("update-ref", "--no-deref", "HEAD", first)
	s.expectRef("HEAD detached", "", "refs/heads/side", first)
}

func TestFetchTagsAndCommitHashes(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "1")
	first := repo.Commit("first")
	repo.Run("tag", "light")
	repo.Run("tag", "--annotate", "--message", "x", "noted")
	repo.Run("tag", "--annotate", "--message", "x", "nested", "noted")
	repo.Run("tag", "tree", "HEAD^{tree}")
	repo.Write("file", "2")
	second := repo.Commit("second")
	repo.Run("checkout", "--quiet", "--detach")
	repo.Write("file", "tagged only")
	below := repo.Commit("below a tag")
	repo.Write("file", "tagged only, twice")
	repo.Commit("at a tag")
	repo.Run("tag", "apart")
	repo.Run("checkout", "--quiet", "main")
	s := newRefChecker(t, repo)
	for _, tag := range []string{"light", "noted", "nested"} {
		s.expectRef("before", tag, "refs/tags/"+tag, first)
	}
	s.expectFailure("tag of a tree", "tree", git.RefNotFound)
	s.expectRef("a tip", second, "refs/heads/main", second)
	s.expectRef("ancestor of a tag", below, "refs/tags/apart", below)
	s.expectFailure("unknown commit", strings.Repeat("1", 40), git.RefNotFound)
	repo.Run("tag", "--delete", "light", "noted", "nested")
	s.expectRef("commit without a ref", first, "refs/heads/main", first)
	repo.Run("tag", "light")
	repo.Run("tag", "--annotate", "--message", "x", "noted")
	for _, tag := range []string{"light", "noted"} {
		s.expectRef("moved", tag, "refs/tags/"+tag, second)
	}
}

func TestFetchRefusesAnAmbiguousName(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "1")
	commit := repo.Commit("first")
	repo.Run("tag", "live")
	repo.Run("branch", "live", "main")
	s := newRefChecker(t, repo)
	s.expectFailure("short name", "live", git.RefAmbiguous)
	s.expectRef("tag", "refs/tags/live", "refs/tags/live", commit)
	s.expectRef("branch", "heads/live", "refs/heads/live", commit)
}

func TestFetchFollowsTheHighestMatchingTag(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	s := newRefChecker(t, repo)
	s.expectFailure("nothing pushed", "v1.*", git.EmptyRepository)
	commits := map[string]string{}
	for _, tag := range []string{"v1.10.0", "v1.9.0", "v1.11.0-rc1", "v2.0.0"} {
		repo.Write("file", tag)
		commits[tag] = repo.Commit(tag)
		repo.Run("tag", "--annotate", "--message", tag, tag)
	}
	repo.Run("branch", "v1.12.0")
	s.expectRef("releases", "v1.*", "refs/tags/v1.10.0", commits["v1.10.0"])
	s.expectFailure("only a pre-release", "v1.11.*", git.RefNotFound)
}

// If a force push happens between the ref advertisement and the pack request, Fetch resolves the ref again.
func TestFetchRetriesWhenRefMoves(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "1")
	old := repo.Commit("old")
	var moves atomic.Int32
	moves.Store(2) // rewrite the branch only during the first fetch attempt, which makes two HTTP requests
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if left := moves.Add(-1); r.Method == http.MethodPost && left >= 0 {
			repo.Run("commit", "--quiet", "--amend", "--message", fmt.Sprint("new ", left))
			repo.Run("reflog", "expire", "--expire=now", "--all")
			repo.Run("gc", "--quiet", "--prune=now")
		}
		return w
	})
	c := newClient(t, git.Config{})
	got, err := c.Fetch(t.Context(), url, "main", nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Commit == old || got.Commit != repo.Run("rev-parse", "main") {
		t.Errorf("commit = %s, want the one that replaced %s", got.Commit, old)
	}
	moves.Store(100)
	if _, err := c.Fetch(t.Context(), url, "main", nil); git.ReasonOf(err) != git.RefNotFound || !strings.Contains(err.Error(), "changed on the server during every attempt") {
		t.Errorf("constantly moving ref: error = %v, want RefNotFound", err)
	}
}

// Every transport must report the unsupported object format as the cause.
func TestSHA256RepositoryIsRejected(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	if err := os.RemoveAll(repo.Bare); err != nil {
		t.Fatal(err)
	}
	repo.Run("init", "--quiet", "--bare", "--initial-branch=main", "--object-format=sha256", repo.Bare)
	repo.Write("file", "x")
	repo.Commit("first")
	s := newRefChecker(t, repo)
	served := httptest.NewServer(&gitserve.Handler{Root: filepath.Dir(repo.Bare)})
	t.Cleanup(served.Close)
	s.remotes = append(s.remotes, testenv.Remote{Name: "gitserve", URL: served.URL + "/repo.git"})
	for _, r := range s.remotes {
		_, lsErr := s.client.LsRemote(t.Context(), r.URL, "main", r.Credential)
		_, fetchErr := s.client.Fetch(t.Context(), r.URL, "", r.Credential)
		for _, err := range []error{lsErr, fetchErr} {
			if git.ReasonOf(err) != git.UnsupportedFormat || !strings.Contains(err.Error(), "SHA-256") {
				t.Errorf("%s: error = %v, want UnsupportedFormat mentioning SHA-256", r.Name, err)
			}
		}
	}
}

func TestServerWithAPrivateCAIsRejected(t *testing.T) {
	t.Parallel()
	testenv.Git(t).Remotes() // adds the other tests' certificate to the system roots, which Go loads only once
	server := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	_, err := newClient(t, git.Config{}).LsRemote(t.Context(), server.URL+"/repo.git", "", nil)
	if failure, ok := errors.AsType[*git.Error](err); !ok || failure.Reason != git.CertificateUnknown || !strings.Contains(failure.Remedy, "ca-bundle") {
		t.Errorf("error = %#v, want CertificateUnknown with ca-bundle in its remedy", err)
	}
}
