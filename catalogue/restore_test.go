package catalogue_test

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
)

// The controller stores a new snapshot on a registered server, so the address of a lost machine would fail every launch.
func TestRewriteRepositoryURLsForgetsOnlyAServerThatMoved(t *testing.T) {
	t.Parallel()
	r := startCatalogue(t)
	const moved, other = "192.0.2.1:7404", "192.0.2.2:7404"
	if _, err := r.pool.Exec(t.Context(), `INSERT INTO catalogue.git_servers VALUES ($1, false), ($2, false)`, moved, other); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name, from, to string
		want           []string
	}{
		{"the same address", "https://" + moved + "/", "https://" + moved + "/", []string{moved, other}},
		{"one repository", "https://" + moved + "/mesh.git", "https://git.example/mesh.git", []string{moved, other}},
		{"a new address", "https://" + moved + "/", "https://192.0.2.5:7404/", []string{other}},
	} {
		t.Run(step.name, func(t *testing.T) {
			err := pgx.BeginFunc(t.Context(), r.pool, func(tx pgx.Tx) error { return catalogue.RewriteRepositoryURLs(t.Context(), tx, step.from, step.to) })
			if err != nil {
				t.Fatal(err)
			}
			got, err := catalogue.GitServerAddresses(t.Context(), r.pool)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, step.want) {
				t.Errorf("git servers = %v, want %v", got, step.want)
			}
		})
	}
}
