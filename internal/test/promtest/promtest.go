// Package promtest runs a real Prometheus on the files that `mesh monitoring init` writes.
package promtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/promconfig"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Prometheus is a running server.
type Prometheus struct {
	t   testing.TB
	url string
	log testenv.Buffer
}

// Start runs Prometheus on loopback until the test ends. It shortens the intervals in dir's configuration.
func Start(t testing.TB, dir string) *Prometheus {
	t.Helper()
	config := filepath.Join(dir, promconfig.ConfigFile)
	text, err := os.ReadFile(config)
	if err == nil {
		err = os.WriteFile(config, regexp.MustCompile(`_interval: \w+`).ReplaceAll(text, []byte("_interval: 3s")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	address := testenv.FreeAddress(t)
	p := &Prometheus{t: t, url: "http://" + address}
	cmd := exec.CommandContext(t.Context(), testenv.RequireInstalled(t, "prometheus"),
		"--config.file", config, "--storage.tsdb.path", t.TempDir(), "--web.listen-address", address)
	cmd.Stderr, cmd.SysProcAttr = &p.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return p
}

// Await waits until every query returns a value other than NaN.
func (p *Prometheus) Await(queries ...string) {
	p.t.Helper()
	pending := slices.Clone(queries)
	testenv.Eventually(p.t, 2*time.Minute, "every query returns data", func() bool {
		pending = slices.DeleteFunc(pending, p.returnsData)
		return len(pending) == 0
	}, func() string {
		var targets struct {
			ActiveTargets []struct{ ScrapeURL, Health, LastError string }
		}
		err := p.get("/api/v1/targets", &targets)
		return fmt.Sprintf("no data for:\n%s\ntargets: %+v, %v\n%s", strings.Join(pending, "\n"), targets, err, p.log.String())
	})
}

func (p *Prometheus) returnsData(query string) bool {
	var vector struct{ Result []struct{ Value [2]any } }
	err := p.get("/api/v1/query?query="+url.QueryEscape(query), &vector)
	return err == nil && slices.ContainsFunc(vector.Result, func(sample struct{ Value [2]any }) bool { return sample.Value[1] != "NaN" })
}

func (p *Prometheus) get(path string, data any) error {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, p.url+path, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return json.NewDecoder(response.Body).Decode(&struct{ Data any }{data})
}

// DashboardQueries returns the queries of the Grafana dashboard's panels and variables, with "All" selected.
func DashboardQueries(t testing.TB) []string {
	t.Helper()
	var dashboard struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(promconfig.Grafana), &dashboard); err != nil {
		t.Fatal(err)
	}
	var queries []string
	for _, variable := range dashboard.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, regexp.MustCompile(`^label_values\((\w+), (\w+)\)$`).ReplaceAllString(variable.Query, `$1{$2!=""}`))
		}
	}
	expand := strings.NewReplacer("$node", ".*", "$module", ".*", "$__rate_interval", "5m")
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" && len(panel.Targets) == 0 {
			t.Fatalf("panel %q has no query", panel.Title)
		}
		for _, target := range panel.Targets {
			queries = append(queries, expand.Replace(target.Expr))
		}
	}
	return queries
}

// RuleMetrics returns the names of Mesh's metrics that the alert rules use.
func RuleMetrics() []string {
	return slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`\bmesh_\w+`).FindAllString(promconfig.Rules, -1))))
}
