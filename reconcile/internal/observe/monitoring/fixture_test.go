package monitoring_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// mesh is a seeded mesh in which every node and workload reports the same use.
type mesh struct {
	*reconciletest.Mesh
	handler http.Handler
	token   string // of a metrics scraper
}

func newMesh(t testing.TB, nodes, modules int, options ...func(*reconcile.Config)) mesh {
	m := mesh{Mesh: reconciletest.Seeded(t, nodes, modules, func(config *reconcile.Config) {
		ca, err := pki.NewCA("lab")
		check(t, err)
		config.Certificate, config.Key, err = ca.Issue("controller", []string{pki.ControllerName})
		check(t, err)
		for _, apply := range options {
			apply(config)
		}
	})}
	m.Uses(inventory.Registry{URL: fmt.Sprintf("https://127.0.0.1:%d", testenv.FreePort(t))}) // a scrape connects to it
	m.ReportUsage()
	m.handler, m.token = m.Handler(), m.addOperator("prometheus", api.Grant{Role: api.RoleMetricsScraper})
	return m
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m mesh) exec(sql string, args ...any) {
	m.T.Helper()
	_, err := m.Pool.Exec(m.T.Context(), sql, args...)
	check(m.T, err)
}

func (m mesh) addOperator(name string, grant api.Grant) (token string) {
	return reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{grant}}).Token
}

func (m mesh) get(ctx context.Context, path, token string) *httptest.ResponseRecorder {
	request, response := httptest.NewRequestWithContext(ctx, http.MethodGet, "https://controller.test:7408"+path, nil), httptest.NewRecorder()
	request.Header.Set("Authorization", "Bearer "+token)
	m.handler.ServeHTTP(response, request)
	return response
}

func (m mesh) mustGet(ctx context.Context, path string) string {
	m.T.Helper()
	response := m.get(ctx, path, m.token)
	if response.Code != http.StatusOK {
		m.T.Fatalf("GET %s = %d: %s", path, response.Code, response.Body)
	}
	return response.Body.String()
}

func wantJSON(t *testing.T, got any, want string) {
	t.Helper()
	if text, err := json.Marshal(got); err != nil || string(text) != want {
		t.Errorf("got  %s, %v\nwant %s", text, err, want)
	}
}

// errorCode returns the code of an API call's error, or "" if it succeeded.
func errorCode[Out any](_ Out, err error) string {
	if problem, ok := errors.AsType[*api.Error](err); ok {
		return problem.Code
	}
	if err != nil {
		return err.Error()
	}
	return ""
}
