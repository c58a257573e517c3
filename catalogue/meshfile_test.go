package catalogue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// recordedMeshFile returns the commit, JSON content and error stored for a repository's mesh.json, joined by
// spaces. It returns "" if none is stored.
func (r *catalogueFixture) recordedMeshFile(url string) string {
	r.t.Helper()
	var text string
	err := r.pool.QueryRow(r.t.Context(), `
SELECT coalesce(max(f.commit || ' ' || coalesce(f.document::text, '-') || ' ' || f.error), '')
FROM catalogue.mesh_files f JOIN catalogue.repositories r ON r.id = f.repository_id WHERE r.url = $1`, url).Scan(&text)
	if err != nil {
		r.t.Fatal(err)
	}
	return text
}

func TestMeshFileIsParsedOnlyInSelectedRepository(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("mesh.json", `{"schema": 1, "assignments": []}`)
	first := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), first)
	if got := r.recordedMeshFile(repo.URL()); got != first+" - " {
		t.Errorf("mesh.json of an unselected repository = %q, want no document", got)
	}
	waitForMeshFile := func(description, want string) {
		t.Helper()
		r.eventually(description, func() (bool, string) {
			got := r.recordedMeshFile(repo.URL())
			return strings.HasPrefix(got, want), fmt.Sprintf("%q, want %q", got, want)
		})
	}
	r.execSQL(`SELECT catalogue.request_decide_repository($1, true)`, repo.URL())
	waitForMeshFile("mesh.json is parsed once the repository is selected", first+` {"schema": 1, "assignments": []} `)

	// A commit that does not touch mesh.json does not change the commit hash stored for that file.
	repo.Write("README", "elsewhere")
	second := repo.Commit("second")
	r.requestRefresh(repo.URL())
	r.waitForCommit(repo.URL(), second)
	waitForMeshFile("mesh.json keeps its commit", first+` {"schema"`)

	repo.Write("mesh.json", `{"schema": 1, "assignment": []}`)
	third := repo.Commit("third")
	r.requestRefresh(repo.URL())
	waitForMeshFile("mesh.json is invalid", third+` - mesh.json:1:15: assignment: not a field of mesh.json; did you mean "assignments"?`)

	repo.Run("rm", "mesh.json")
	r.waitForCommit(repo.URL(), func() string { hash := repo.Commit("fourth"); r.requestRefresh(repo.URL()); return hash }())
	if got := r.recordedMeshFile(repo.URL()); got != "" {
		t.Errorf("deleted mesh.json = %q, want no record", got)
	}
	r.execSQL(`SELECT catalogue.request_remove_repository($1)`, repo.URL())
	var decides bool
	if err := r.pool.QueryRow(t.Context(), `SELECT bool_or(decides) FROM catalogue.repositories`).Scan(&decides); err != nil || decides {
		t.Errorf("a removed repository is still selected (error: %v)", err)
	}
}
