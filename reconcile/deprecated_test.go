package reconcile_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
)

func TestForDeployStillRunsItsCheck(t *testing.T) {
	m := newMeshWithAnAddress(t)
	ended := func(pgx.Tx) error { return &api.Error{Code: api.CodeConflict, Message: "the deploy has ended"} }
	ctx := builds.ForDeploy(t.Context(), ended) //nolint:staticcheck // released API must keep working
	_, err := api.BuildRequest.Do(ctx, m, api.BuildRequestIn{Modules: []string{"shop"}})
	if !api.HasCode(err, api.CodeConflict) {
		t.Errorf("error = %v, want the check's conflict", err)
	}
}
