package git_test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Azure DevOps answers a fetch that does not request multi_ack with status 400. Its URLs have no ".git", and may
// contain spaces.
func TestFetchFromServerThatRequiresMultiACK(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	first := repo.Commit("first")
	second := repo.Commit("second")
	const project = "/org/My Project/_git/app"
	served := repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		body, _ := io.ReadAll(r.Body)
		rest, found := strings.CutPrefix(r.URL.Path, project)
		if !found || (r.Method == http.MethodPost && !bytes.Contains(body, []byte("multi_ack"))) {
			http.Error(w, "TF401041: Clients must support multi-ack.", http.StatusBadRequest)
			return nil
		}
		r.URL.Path, r.Body = "/repo.git"+rest, io.NopCloser(bytes.NewReader(body))
		return w
	})
	address := strings.TrimSuffix(served, "/repo.git") + "/org/My%20Project/_git/app"
	c := newClient(t, git.Config{})
	for ref, want := range map[string]string{"main": second, first: first} { // a shallow fetch and a full one
		commit, err := c.Fetch(t.Context(), address, ref, nil)
		if err != nil || commit.Commit != want {
			t.Fatalf("Fetch(%s) = %+v, %v, want commit %s", ref, commit, err, want)
		}
		if err := commit.Close(); err != nil {
			t.Error(err)
		}
	}
}
