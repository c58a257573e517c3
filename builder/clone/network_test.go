package clone_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Builds may not reach loopback addresses, so the default policy denies every server in these tests.
var defaultPolicy = relay.Policy{}

func TestPolicyRefusesServersThatTheContentNames(t *testing.T) {
	t.Parallel()
	submodule := func(s *lfsServer, url string) clone.Request {
		s.Write(".gitmodules", formatGitmodules(map[string]string{"site/lib": url}))
		commitGitlinks(s.Repo, map[string]string{"site/lib": strings.Repeat("1", 40)})
		return clone.Request{Repository: s.url, Credential: lfsCredential}
	}
	lfs := func(s *lfsServer, link, config string) clone.Request {
		s.link = func(string) map[string]any { return map[string]any{"href": link} }
		s.Write(".lfsconfig", config)
		s.writeLFS("site/a", "content")
		s.Commit("a large file")
		return clone.Request{Repository: s.url, Credential: lfsCredential}
	}
	// redirect serves the repository again, and redirects its path /moved to the denied server.
	redirect := func(s *lfsServer, denied string) string {
		s.url = s.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
			if _, rest, moved := strings.Cut(r.URL.RequestURI(), "/moved"); moved {
				http.Redirect(w, r, "http://"+denied+"/x.git"+rest, http.StatusFound)
			} else if strings.Contains(r.URL.Path, "/info/lfs/") {
				s.serveBatch(w, r)
			} else {
				return w
			}
			return nil
		})
		return s.url + "/moved"
	}
	for name, prepare := range map[string]func(s *lfsServer, denied string) clone.Request{
		"submodule":          func(s *lfsServer, denied string) clone.Request { return submodule(s, "http://"+denied+"/x.git") },
		"submodule redirect": func(s *lfsServer, denied string) clone.Request { return submodule(s, redirect(s, denied)) },
		"submodule by name": func(s *lfsServer, denied string) clone.Request {
			return submodule(s, "http://"+strings.Replace(denied, "127.0.0.1", "localhost", 1)+"/x.git")
		},
		"link":          func(s *lfsServer, denied string) clone.Request { return lfs(s, "http://"+denied+"/x", "") },
		"link redirect": func(s *lfsServer, denied string) clone.Request { return lfs(s, redirect(s, denied), "") },
		"lfsconfig": func(s *lfsServer, denied string) clone.Request {
			return lfs(s, "", "[lfs]\nurl = http://"+denied+"/x\n")
		},
		"git-lfs-authenticate": func(s *lfsServer, denied string) clone.Request {
			lfs(s, "", "")
			ssh := testenv.GitSSH(s.t, filepath.Dir(s.Bare))
			ssh.Responses.Store("git-lfs-authenticate /repo.git download", `{"href": "http://`+denied+`/x"}`)
			return clone.Request{Repository: ssh.URL("repo.git"), Credential: ssh.Credential()}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			denied := httptest.NewUnstartedServer(http.NotFoundHandler())
			denied.Config.ConnState = func(net.Conn, http.ConnState) { t.Error("the denied server received a connection") }
			denied.Start()
			defer denied.Close()
			request := prepare(newLFSServer(t), denied.Listener.Addr().String())
			request.Policy = defaultPolicy
			if _, err := mustClone(t, request).Entries("site"); reasonCode(err) != clone.ReasonAddress || !strings.Contains(err.Error(), "loopback") {
				t.Errorf("error = %v (%s), want %s for a loopback address", err, reasonCode(err), clone.ReasonAddress)
			}
		})
	}
}

// commitSiblingSubmodule commits the submodule site/lib, whose repository is on the same server.
func commitSiblingSubmodule(t *testing.T, s *lfsServer) {
	t.Helper()
	lib := testenv.Git(t)
	lib.Write("file", "of the submodule")
	commit := lib.Commit("lib")
	addSiblingRepo(t, s.Repo, lib, "lib.git")
	s.Write(".gitmodules", formatGitmodules(map[string]string{"site/lib": "../lib.git"}))
	commitGitlinks(s.Repo, map[string]string{"site/lib": commit})
}

func TestPolicyDoesNotApplyToTheRepositorysOwnServer(t *testing.T) {
	t.Parallel()
	s := newLFSServer(t)
	s.writeLFS("site/a", "large")
	commitSiblingSubmodule(t, s)
	c := mustClone(t, clone.Request{Repository: s.url, Credential: lfsCredential, Policy: defaultPolicy})
	if got := unpack(t, mustPackDir(t, c, "site")); got["a"].content != "large" || got["lib/file"].content != "of the submodule" {
		t.Errorf("files = %v, want the Git LFS object and the submodule", got)
	}
}

func TestPolicyDoesNotApplyToTheServerThatTheRepositoryRedirectsTo(t *testing.T) {
	t.Parallel()
	s := newLFSServer(t)
	commitSiblingSubmodule(t, s)
	host, path, _ := strings.Cut(strings.TrimPrefix(s.URL(), "http://"), "/")
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://"+host+r.URL.RequestURI(), http.StatusFound)
	}))
	defer old.Close()
	c := mustClone(t, clone.Request{Repository: old.URL + "/" + path, Policy: defaultPolicy})
	if got := unpack(t, mustPackDir(t, c, "site")); got["lib/file"].content != "of the submodule" {
		t.Errorf("files = %v, want the submodule", got)
	}
}

type failingPolicy struct{}

func (failingPolicy) CheckAddress(context.Context, netip.AddrPort) error { return os.ErrPermission }

func TestPolicyFailureIsNotARefusal(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	s := newLFSServer(t)
	s.Write(".lfsconfig", "[lfs]\nurl = "+other.URL+"/x\n")
	s.writeLFS("large/a", "content")
	s.Write(".gitmodules", formatGitmodules(map[string]string{"site/lib": other.URL + "/x.git"}))
	commitGitlinks(s.Repo, map[string]string{"site/lib": strings.Repeat("1", 40)})
	c := mustClone(t, clone.Request{Repository: s.url, Credential: lfsCredential, Policy: failingPolicy{}})
	for _, dir := range []string{"site", "large"} {
		if _, err := c.Entries(dir); reasonCode(err) != clone.ReasonUnreachable || !strings.Contains(err.Error(), os.ErrPermission.Error()) {
			t.Errorf("%s: error = %v (%s), want %s with the cause", dir, err, reasonCode(err), clone.ReasonUnreachable)
		}
	}
}
