package monitoring_test

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestMetricsAuthProtectsOnlyMetrics(t *testing.T) {
	m := newMesh(t, 1, 1, func(config *reconcile.Config) { config.MetricsAuth = true })
	for _, c := range []struct {
		path, token string
		want        int
	}{
		{"/metrics", "", http.StatusUnauthorized}, {"/metrics", m.token, http.StatusOK}, {"/healthz", "", http.StatusOK}, {"/readyz", "", http.StatusOK},
	} {
		if got := m.get(t.Context(), c.path, c.token); got.Code != c.want {
			t.Errorf("GET %s with token %q = %d, want %d", c.path, c.token, got.Code, c.want)
		}
	}
	m.exec(`UPDATE mesh.declarations SET body = $1`, schema.Declaration{Resources: []schema.Resource{
		{ID: "ingress/server", Type: schema.TypeService, Args: []string{"--metrics=:9180", "--metrics-auth=true"}},
	}})
	if got := m.mustGet(t.Context(), api.MetricsTargetsPath); !regexp.MustCompile(`"__param_token":"[0-9a-f]{64}"`).MatchString(got) {
		t.Errorf("targets = %s, want the ingress with its token", got)
	}
}
