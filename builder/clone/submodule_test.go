package clone_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// addGitlink stages a submodule entry without checking that the commit exists.
func addGitlink(repo *testenv.Repo, path, commit string) {
	repo.Run("update-index", "--add", "--cacheinfo", "160000,"+commit+","+path)
}

// commitGitlinks commits the work tree together with submodule entries (gitlinks), given as commit hashes by
// path.
func commitGitlinks(repo *testenv.Repo, links map[string]string) {
	repo.Run("add", "--all")
	for path, commit := range links {
		addGitlink(repo, path, commit)
	}
	repo.Run("commit", "--quiet", "--message", "submodules")
}

func formatGitmodules(addresses map[string]string) string {
	var b strings.Builder
	for path, url := range addresses {
		fmt.Fprintf(&b, "[submodule %q]\n\tpath = %s\n\turl = %s\n", "name of "+path, path, url)
	}
	return b.String()
}

// addSiblingRepo copies a repository next to repo, so that the URL ../name resolves to it.
func addSiblingRepo(t *testing.T, repo, copied *testenv.Repo, name string) {
	t.Helper()
	if err := os.CopyFS(filepath.Join(filepath.Dir(repo.Bare), name), os.DirFS(copied.Bare)); err != nil {
		t.Fatal(err)
	}
}

func TestSubmodulesUseRecordedCommits(t *testing.T) {
	t.Parallel()
	inner := testenv.Git(t)
	inner.Write("deepest", "deepest")
	innermost := inner.Commit("inner")
	lib := testenv.Git(t)
	lib.Write("version", "1")
	lib.Write("sub/tool", "tool")
	lib.Write(".gitmodules", formatGitmodules(map[string]string{"third": "../inner.git"}))
	commitGitlinks(lib, map[string]string{"third": innermost})
	recorded := lib.Run("rev-parse", "HEAD")
	lib.Write("version", "2")
	lib.Run("commit", "--quiet", "--all", "--message", "the tip, which nobody recorded")
	repo := testenv.Git(t)
	repo.Write("m/module.json", "{}")
	repo.Write("other/file", "x")
	repo.Write(".gitmodules", formatGitmodules(map[string]string{"m/lib": "../lib.git", "other/broken": "http://127.0.0.1:1/x.git"}))
	commitGitlinks(repo, map[string]string{"m/lib": recorded, "other/broken": recorded})
	addSiblingRepo(t, repo, lib, "lib.git")
	addSiblingRepo(t, repo, inner, "inner.git")
	requests := requestsByTransport(repo)
	requests["local override"] = clone.Request{Repository: "https://watched.example.org/repo.git", From: repo.Bare, AllowLocal: true}
	for transport, req := range requests {
		c := mustClone(t, req)
		got := unpack(t, mustPackDir(t, c, "m"))
		for name, want := range map[string]string{"lib/version": "1", "lib/sub/tool": "tool", "lib/third/deepest": "deepest"} {
			if got[name].content != want {
				t.Errorf("%s: %s is %q, want %q", transport, name, got[name].content, want)
			}
		}
		if got := unpack(t, mustPackDir(t, c, "m/lib/sub")); got["tool"].content != "tool" {
			t.Errorf("%s: submodule directory = %v, want the file tool", transport, got)
		}
		if data, err := c.Read("m/lib/version"); err != nil || string(data) != "1" {
			t.Errorf("%s: Read = %q, %v; want 1", transport, data, err)
		}
		if !c.Exists("m/lib/sub") || c.Exists("m/lib/none") {
			t.Errorf("%s: Exists must be true for m/lib/sub and false for m/lib/none", req.Repository)
		}
		if _, err := c.Entries("other"); reasonCode(err) != clone.ReasonUnreachable || !strings.Contains(err.Error(), "submodule other/broken") {
			t.Errorf("%s: error = %v, want RepositoryUnreachable for submodule other/broken", transport, err)
		}
	}
}

func TestUnsafeSubmoduleURLsAreRefused(t *testing.T) {
	t.Parallel()
	local := testenv.Git(t)
	local.Write("secret", "of the builder's own disk")
	commit := local.Commit("local")
	repo := testenv.Git(t)
	addresses := map[string]string{
		"file/s": "file://" + local.Bare, "path/s": local.Bare, "scheme/s": "ext::sh -c id", "option/s": "--upload-pack=id",
		"password/s": "https://u:canary@127.0.0.1/x",
	}
	links := map[string]string{"unnamed/s": commit}
	for path := range addresses {
		links[path] = commit
	}
	repo.Write("plain/file", "x")
	repo.Write(".gitmodules", formatGitmodules(addresses))
	commitGitlinks(repo, links)
	url := repo.URL()
	c := mustClone(t, clone.Request{Repository: url, AllowLocal: true})
	for path := range links {
		_, err := c.Entries(filepath.Dir(path))
		if reasonCode(err) != clone.ReasonSubmodule || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: error = %v, want SubmoduleRefused with the path and no password", path, err)
		}
	}
	if got := unpack(t, mustPackDir(t, c, "plain")); len(got) != 1 {
		t.Errorf("unrelated directory = %v, want one file", got)
	}
}

func TestSubmoduleNestingIsLimited(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "x")
	first := repo.Commit("first")
	// Nest the repository in itself as a submodule. A commit cannot contain its own hash, so each level
	// refers to the previous commit.
	for range 12 {
		repo.Write(".gitmodules", formatGitmodules(map[string]string{"s": "./"}))
		commitGitlinks(repo, map[string]string{"s": first})
		first = repo.Run("rev-parse", "HEAD")
	}
	c := mustClone(t, clone.Request{Repository: repo.URL()})
	if _, err := c.Entries(""); reasonCode(err) != clone.ReasonSubmodule || !strings.Contains(err.Error(), "nested more than 8 deep") {
		t.Errorf("error = %v, want the nesting limit", err)
	}
}

func TestCredentialIsNotSentToOtherServers(t *testing.T) {
	t.Parallel()
	const token = "canary-token"
	var mu sync.Mutex
	seen := map[string]bool{}
	gate := func(name string) func(http.ResponseWriter, *http.Request) http.ResponseWriter {
		return func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
			mu.Lock()
			defer mu.Unlock()
			_, password, _ := r.BasicAuth()
			seen[name] = seen[name] || password == token
			return w
		}
	}
	lib := testenv.Git(t)
	lib.Write("file", "x")
	commit := lib.Commit("lib")
	other := lib.URLWithMiddleware(gate("other"))
	repo := testenv.Git(t)
	addSiblingRepo(t, repo, lib, "lib.git")
	repo.Write(".gitmodules", formatGitmodules(map[string]string{"other": other, "own": "../lib.git"}))
	commitGitlinks(repo, map[string]string{"other": commit, "own": commit})
	url := repo.URLWithMiddleware(gate("own"))
	c := mustClone(t, clone.Request{Repository: url, Credential: &git.Credential{Password: token}})
	if got := unpack(t, mustPackDir(t, c, "")); len(got) != 3 {
		t.Errorf("packed %v, want 3 files", got)
	}
	if !seen["own"] || seen["other"] {
		t.Errorf("servers that received the token = %v, want only own", seen)
	}
}

// listContext returns the names in the build context of a Dockerfile at the root.
func listContext(c *clone.Clone) ([]string, error) {
	image, err := plan.Module{Module: &schema.Module{}, Files: c}.Image(plan.Step{Dockerfile: "Dockerfile"})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, entry := range image.Context {
		names = append(names, entry.Name)
	}
	return names, nil
}

func TestUnusedSubmoduleIsNotFetched(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		update, dockerignore string
		isFetched            bool
	}{
		"update = none":          {update: "\tupdate = none\n"},
		"ignored":                {dockerignore: "test/e2e"},
		"ignored parent":         {dockerignore: "test"},
		"exception elsewhere":    {dockerignore: "*\n!src\n!test/*.md"},
		"used":                   {isFetched: true},
		"exception inside":       {dockerignore: "test\n!test/*/data", isFetched: true},
		"exception at any depth": {dockerignore: "test\n!**/*.md", isFetched: true},
	} {
		t.Run(name, func(t *testing.T) {
			repo := testenv.Git(t)
			repo.Write("Dockerfile", "FROM scratch\nCOPY . /src\n")
			repo.Write("src/main", "x")
			repo.Write(".dockerignore", c.dockerignore)
			repo.Write(".gitmodules", formatGitmodules(map[string]string{"test/e2e": "../not-readable.git"})+c.update)
			commitGitlinks(repo, map[string]string{"test/e2e": strings.Repeat("1", 40)})
			names, err := listContext(mustClone(t, clone.Request{Repository: repo.URL()}))
			if failure, failed := errors.AsType[*fault.Error](err); failed && c.isFetched {
				if !strings.Contains(failure.Remedy, "update = none") {
					t.Errorf("remedy = %q, want one for a submodule", failure.Remedy)
				}
				return
			}
			if err != nil || c.isFetched || !slices.Contains(names, "src/main") || slices.Contains(names, "test/e2e") {
				t.Errorf("context = %q, error = %v; want a fetch of the submodule: %t", names, err, c.isFetched)
			}
		})
	}
}

func TestSubmoduleOnTheSameServerUsesTheParentsTransport(t *testing.T) {
	t.Parallel()
	lib := testenv.Git(t)
	lib.Write("file", "x")
	commit := lib.Commit("lib")
	repo := testenv.Git(t)
	addSiblingRepo(t, repo, lib, "lib.git")
	const token = "token"
	web := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if _, password, _ := r.BasicAuth(); password != token {
			w.WriteHeader(http.StatusUnauthorized)
			return httptest.NewRecorder()
		}
		return w
	})
	ssh := testenv.GitSSH(t, filepath.Dir(repo.Bare))
	repo.Write(".gitmodules", formatGitmodules(map[string]string{
		"ssh": ssh.URL("lib.git"), "scp": "git@127.0.0.1:lib.git", "web": strings.Replace(web, "repo.git", "lib.git", 1),
	}))
	commitGitlinks(repo, map[string]string{"ssh": commit, "scp": commit, "web": commit})
	withToken := mustClone(t, clone.Request{Repository: web, Credential: &git.Credential{Password: token}})
	withKey := mustClone(t, clone.Request{Repository: ssh.URL("repo.git"), Credential: ssh.Credential()})
	for name, c := range map[string]*clone.Clone{"ssh/file": withToken, "scp/file": withToken, "web/file": withKey} {
		if data, err := c.Read(name); err != nil || string(data) != "x" {
			t.Errorf("Read(%q) = %q, %v; want x", name, data, err)
		}
	}
}
