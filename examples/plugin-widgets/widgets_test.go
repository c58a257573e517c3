package widgets_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	widgets "example.org/plugin-widgets"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func TestMain(m *testing.M) { simulator.Main(m) }

func newSimulation(t *testing.T) *simulator.Simulation {
	t.Helper()
	t.Parallel()
	return simulator.New(t, extension.Config{Plugins: []extension.Extension{widgets.Plugin()}})
}

// queryRowsAsText returns a query's result as text, with spaces between columns and "; " between rows.
func queryRowsAsText(t *testing.T, s *simulator.Simulation, sql string, args ...any) string {
	t.Helper()
	rows, err := s.Store.Query(t.Context(), sql, args...)
	if err != nil {
		t.Fatal(err)
	}
	found, err := pgx.CollectRows(rows, func(r pgx.CollectableRow) (string, error) {
		values, err := r.Values()
		return strings.TrimSpace(fmt.Sprintln(values...)), err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(found, "; ")
}

func createWidget(t *testing.T, s *simulator.Simulation, tenant, widget string) {
	t.Helper()
	if _, err := widgets.Poke.At(widgets.ID).Do(t.Context(), s, widgets.PokeIn{TenantID: tenant, WidgetID: widget}); err != nil {
		t.Fatal(err)
	}
}

func TestPokeCreatesWidgetAndPublishesEvent(t *testing.T) {
	s := newSimulation(t)
	response, err := s.Post(t.Context(), "/api/mesh/plugins/acme/widgets/poke", []byte(`{"tenantId":"a","widgetId":"w"}`))
	if err != nil || string(response) != `{"poked":"w"}` {
		t.Fatalf("response = %s, %v; want widget w poked", response, err)
	}
	if got := queryRowsAsText(t, s, `SELECT type, tenant, subject, data->>'widgetId' FROM mesh.outbox`); got != "acme.widget-poked a widget/w w" {
		t.Errorf("event = %q, want acme.widget-poked for widget w of tenant a", got)
	}
	s.Settle()
	if got := queryRowsAsText(t, s, `SELECT * FROM mesh.plg_acme_counts`); got != "a 1" {
		t.Errorf("counts = %q, want 1 for tenant a", got)
	}
}

func TestPokeRejectsInvalidInput(t *testing.T) {
	s := newSimulation(t)
	for _, body := range []string{`{"tenantId":"a b","widgetId":"w"}`, `{"tenantId":"a","widgetId":"W"}`, `{"tenantId":"a","widgetId":"w","more":1}`} {
		var refusal *api.Error
		if _, err := s.Post(t.Context(), "/api/mesh/plugins/acme/widgets/poke", []byte(body)); !errors.As(err, &refusal) || refusal.Code != api.CodeInvalidInput {
			t.Errorf("%s: err = %v, want INVALID_INPUT", body, err)
		}
	}
	if got := queryRowsAsText(t, s, `SELECT * FROM mesh.plg_acme_widgets`); got != "" {
		t.Errorf("widgets = %q, want none", got)
	}
}

func TestOpenAPIDescribesPoke(t *testing.T) {
	s := newSimulation(t)
	text, err := s.Hosts[0].OpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	var document struct {
		Paths map[string]map[string]struct {
			Action    string   `json:"x-mesh-action"`
			Kind      string   `json:"x-mesh-kind"`
			Resources []string `json:"x-mesh-resources"`
			Validated bool     `json:"x-mesh-validated"`
		}
	}
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	poke := document.Paths["/api/mesh/plugins/acme/widgets/poke"]["post"]
	if poke.Action != "mesh:acme:poke" || poke.Kind != api.Mutation || len(poke.Resources) != 1 || poke.Resources[0] != "tenant" || !poke.Validated {
		t.Errorf("operation = %+v, want a validated mesh:acme:poke mutation on a tenant", poke)
	}
}

func TestSweepRunsEveryTenMinutes(t *testing.T) {
	s := newSimulation(t)
	s.Settle()
	createWidget(t, s, "a", "w")
	s.Settle()
	// Insert a widget without queueing a recount, so that only the periodic recount of all tenants can find
	// it.
	if _, err := s.Store.Exec(t.Context(), `INSERT INTO mesh.plg_acme_widgets (id, tenant) VALUES ('v', 'a')`); err != nil {
		t.Fatal(err)
	}
	s.Advance(9 * time.Minute)
	if got := queryRowsAsText(t, s, `SELECT * FROM mesh.plg_acme_counts`); got != "a 1" {
		t.Errorf("counts after 9 minutes = %q, want 1 for tenant a", got)
	}
	s.Advance(time.Minute)
	if got := queryRowsAsText(t, s, `SELECT * FROM mesh.plg_acme_counts`); got != "a 2" {
		t.Errorf("counts after 10 minutes = %q, want 2 for tenant a", got)
	}
}

func TestRecountIsIdempotent(t *testing.T) {
	s := newSimulation(t)
	createWidget(t, s, "a", "w")
	for range 2 {
		s.Settle()
		if got := queryRowsAsText(t, s, `SELECT * FROM mesh.plg_acme_counts`); got != "a 1" {
			t.Errorf("counts = %q, want 1 for tenant a", got)
		}
		err := s.Context().Transact(t.Context(), func(tx pgx.Tx) error {
			return s.Context().Work.Enqueue(t.Context(), tx, "acme.widgets", "tenant/a", time.Time{})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestSelfCheckWarnsAboveOneMillionWidgets(t *testing.T) {
	s := newSimulation(t)
	for widgets, want := range map[int]int{1_000_000: 0, 1_000_001: 1} {
		if _, err := s.Store.Exec(t.Context(), `INSERT INTO mesh.plg_acme_counts VALUES ('a', $1) ON CONFLICT (tenant) DO UPDATE SET widgets = $1`,
			widgets); err != nil {
			t.Fatal(err)
		}
		found := s.Hosts[0].SelfCheck(t.Context()).Findings
		if len(found) != want || (want == 1 && (found[0].Check != "acme.widgets" || found[0].Severity != extension.SeverityWarning || found[0].Fix == "")) {
			t.Errorf("%d widgets: findings = %+v, want %d acme.widgets warnings", widgets, found, want)
		}
	}
}

func TestTenantDeletionRemovesWidgetsInBatches(t *testing.T) {
	s := newSimulation(t)
	for _, c := range []struct {
		widgets int
		want    string
	}{{250, "SYNC_AGAIN SYNC_AGAIN DONE DONE"}, {100, "SYNC_AGAIN DONE DONE"}} {
		if _, err := s.Store.Exec(t.Context(), `INSERT INTO mesh.plg_acme_widgets (id, tenant) SELECT 'w' || i, 'a' FROM generate_series(1, $1) i`,
			c.widgets); err != nil {
			t.Fatal(err)
		}
		var outcomes []string
		for range strings.Fields(c.want) {
			outcome, err := s.Context().TenantDeleted(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			outcomes = append(outcomes, outcome)
		}
		if got := strings.Join(outcomes, " "); got != c.want {
			t.Errorf("%d widgets: outcomes = %q, want %q", c.widgets, got, c.want)
		}
	}
}
