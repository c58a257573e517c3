package host

import (
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// recordedDirectory matches the place of an installation while its data was recorded.
var recordedDirectory = regexp.MustCompile(`/var/tmp/compat\d+/mesh`)

func TestHostRestartsNothingOfEachRelease(t *testing.T) {
	t.Parallel()
	released.Each(t, 1, func(t *testing.T, data released.Data) {
		layout := NewLayout(data.Path("node"))
		owned := recordedDirectory.ReplaceAll(data.Read(t, "node/state/owned.json"), []byte(data.Dir))
		if err := os.WriteFile(layout.statePath("owned.json"), owned, 0o600); err != nil {
			t.Fatal(err)
		}
		services := takeServiceRecords(t, layout)
		config, err := LoadConfig(layout.ConfigFile())
		if err != nil {
			t.Fatal(err)
		}
		config.Engine = serveContainers(t, data.Read(t, released.ContainersFile))
		config.ProxyPort = testenv.FreePort(t)
		var warnings testenv.Buffer
		h, err := Open(config, layout, slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})))
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		declaration := h.node.currentDeclaration()
		if declaration == nil || warnings.String() != "" {
			t.Fatalf("the host could not read its state: %s", warnings.String())
		}

		steps, err := h.Plan(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range steps { // the data lacks the programs and directories, so the host would create those
			if step.Type == schema.TypeContainer || (step.Action != Create && step.Action != Update) {
				t.Errorf("the host plans to %s", step)
			}
		}
		for _, w := range h.resolver.resolveResources(declaration.Resources, declaration.Resources) {
			got := serviceHashes{w.Spec, w.Trigger}
			if w.Type == schema.TypeService && got != services[w.ID] {
				t.Errorf("hashes of service %s = %+v, want %+v", w.ID, got, services[w.ID])
			}
		}
	})
}

// serviceHashes are what the host compares to decide whether to restart a service.
type serviceHashes struct{ Spec, Trigger string }

// takeServiceRecords deletes the records of the services, which a host would start, and returns their hashes by ID.
func takeServiceRecords(t *testing.T, layout Layout) map[string]serviceHashes {
	t.Helper()
	names, _ := filepath.Glob(layout.statePath("services", "*.json"))
	hashes := map[string]serviceHashes{}
	for _, name := range names {
		var record struct{ ID, Spec, Trigger string }
		if err := files.ReadJSON(name, &record); err != nil {
			t.Fatal(err)
		}
		hashes[record.ID] = serviceHashes{record.Spec, record.Trigger}
	}
	if err := os.RemoveAll(layout.statePath("services")); err != nil {
		t.Fatal(err)
	}
	return hashes
}

// serveContainers returns the address of an engine that has the containers in the output of docker inspect.
func serveContainers(t *testing.T, inspected []byte) string {
	t.Helper()
	var containers []map[string]any
	if err := json.Unmarshal(inspected, &containers); err != nil {
		t.Fatal(err)
	}
	var list []any
	responses := map[string]any{"/_ping": "OK"}
	for _, c := range containers {
		list = append(list, map[string]any{"Id": c["Id"], "Labels": c["Config"].(map[string]any)["Labels"]})
		responses["/containers/"+c["Id"].(string)+"/json"] = c
	}
	responses["/containers/json"] = list

	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "engine"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		response, found := responses[strings.TrimPrefix(r.URL.Path, "/v1.41")]
		if !found {
			http.NotFound(w, r)
			return
		}
		json.NewEncoder(w).Encode(response)
	}))
	return "unix://" + listener.Addr().String()
}
