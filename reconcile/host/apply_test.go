package host_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func httpGet(t testing.TB, url string) string {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	data, _ := io.ReadAll(response.Body)
	return string(data)
}

func TestConvergeCreatesAndRemovesEveryResourceType(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	program := appBinary(t)
	source, digest := n.pushArchive(map[string]string{"bin/app*": program, "index.html": "archived"})
	inContainer, inService := testenv.FreePort(t), testenv.FreePort(t)
	resources := []schema.Resource{
		{ID: "web/data", Type: schema.TypeDirectory, Path: "/var/lib/mesh/web", Mode: "0750"},
		{ID: "web/config", Type: schema.TypeFile, Path: "/etc/mesh/web/text", Content: new("from a file"), After: []string{"web/data"}},
		{ID: "web/site", Type: schema.TypeArchive, Path: "/srv/site", Source: source, Digest: digest},
		{
			ID: "web/server", Type: schema.TypeContainer, Image: n.image, Command: []string{"serve", ":80", "/config/text"},
			Mounts: []schema.Mount{{Source: "/etc/mesh/web", Target: "/config", ReadOnly: true}},
			Ports:  []schema.Port{{Container: 80, Host: inContainer, Address: "127.0.0.1"}},
			Health: &schema.Health{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", inContainer)}, After: []string{"web/config"},
		},
		{
			ID: "web/daemon", Type: schema.TypeService, Exec: "/srv/site/bin/app",
			Args:   []string{"serve", fmt.Sprintf("127.0.0.1:%d", inService), "/srv/site/index.html"},
			Health: &schema.Health{TCP: fmt.Sprintf("127.0.0.1:%d", inService)}, After: []string{"web/site"},
		},
	}
	n.mustApply(resources...)
	if got := httpGet(t, fmt.Sprintf("http://127.0.0.1:%d/", inContainer)); got != "from a file" {
		t.Errorf("container response = %q, want \"from a file\"", got)
	}
	if got := httpGet(t, fmt.Sprintf("http://127.0.0.1:%d/", inService)); got != "archived" {
		t.Errorf("service response = %q, want archived", got)
	}
	if info, err := os.Stat(n.localPath("/var/lib/mesh/web")); err != nil || info.Mode().Perm() != 0o750 {
		t.Errorf("Stat = %v, %v; want mode 0750", info, err)
	}
	report := n.host.Observe(context.Background())
	for _, r := range report.Resources {
		if r.Phase != host.PhaseApplied && r.Phase != host.PhaseRunning {
			t.Errorf("%s: phase = %s (%s), want applied or running", r.ID, r.Phase, r.Message)
		}
	}
	if report.Applied != 1 || report.Outcome != host.OutcomeApplied {
		t.Errorf("applied generation = %d, outcome = %s; want 1, applied", report.Applied, report.Outcome)
	}
	steps, err := n.host.Plan(context.Background())
	check(t, err)
	if len(steps) != 0 {
		t.Errorf("plan after applying = %v, want no steps", steps)
	}
	before := n.inspectContainer("web/server")
	n.mustApply() // an empty declaration
	if _, err := n.engine.Inspect(context.Background(), before.ID); err == nil {
		t.Error("the container was not removed")
	}
	if got := httpGet(t, fmt.Sprintf("http://127.0.0.1:%d/", inService)); !strings.Contains(got, "refused") {
		t.Errorf("service response = %q, want connection refused", got)
	}
	for _, gone := range []string{"/etc/mesh/web/text", "/srv/site"} {
		if _, err := os.Lstat(n.localPath(gone)); err == nil {
			t.Errorf("%s was not removed", gone)
		}
	}
	if _, err := os.Stat(n.localPath("/var/lib/mesh/web")); err != nil {
		t.Errorf("the data directory was removed: %v", err)
	}
}
