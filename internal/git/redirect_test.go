package git_test

import (
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Redirects are followed, as for a renamed repository, but the credential is sent only to the original
// server.
func TestRedirectDoesNotLeakCredential(t *testing.T) {
	t.Parallel()
	const password = "canary-word"
	repo := testenv.Git(t)
	repo.Write("file", "x")
	commit := repo.Commit("first")
	var leaked atomic.Bool
	elsewhere := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if _, given, _ := r.BasicAuth(); given == password {
			leaked.Store(true)
		}
		return w
	})
	var renamed, crossHost string
	forge := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if _, given, _ := r.BasicAuth(); given != password {
			http.Error(w, "who are you", http.StatusUnauthorized)
			return nil
		}
		name, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		var target string
		switch name {
		case path.Base(renamed):
			target = "/repo.git/" + rest
		case path.Base(crossHost):
			target = elsewhere + "/" + rest
		default:
			return w
		}
		if r.URL.RawQuery != "" {
			target += "?" + r.URL.RawQuery
		}
		http.Redirect(w, r, target, http.StatusMovedPermanently)
		return nil
	})
	renamed, crossHost = strings.Replace(forge, "repo.git", "old.git", 1), strings.Replace(forge, "repo.git", "away.git", 1)
	c := newClient(t, git.Config{})
	credential := &git.Credential{Password: password}
	for _, url := range []string{renamed, crossHost} {
		got, err := c.Fetch(t.Context(), url, "", credential)
		if err != nil || got.Commit != commit {
			t.Errorf("Fetch(%s) = %+v, %v, want the first commit", url, got, err)
			continue
		}
		if err := got.Close(); err != nil {
			t.Error(err)
		}
	}
	if leaked.Load() {
		t.Error("the credential was sent to another server")
	}
}
