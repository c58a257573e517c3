package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func (m *mesh) applyDocument(document string, flags ...string) result {
	return m.runWithInput(m.t.Context(), document, nil, append([]string{"apply", "-f", "-", "-y"}, flags...)...)
}

// wantRoundTrip checks that the export contains the texts, and that applying it changes nothing.
func (m *mesh) wantRoundTrip(texts ...string) (exported string) {
	m.t.Helper()
	r := m.run("export").wantExit(exitDone)
	exported = r.wantContains("stdout", withoutEmptyLists(r.stdout), texts).stdout
	m.applyDocument(exported, "--prune").wantExit(exitDone).wantStdout("the mesh matches the document")
	return exported
}

func TestExportApplyRoundTripWithPoliciesAndOverrides(t *testing.T) {
	m := newMeshForExport(t)
	m.Source("worker", "1")
	m.Hold(builtResult("worker", "1", func(m *schema.Manifest) {
		m.Requires, m.Settings = []schema.Requirement{{Name: "postgresql"}}, map[string]schema.Setting{"threads": {Type: "integer"}}
		for _, id := range []string{"mail", "queue"} {
			m.Resources = append(m.Resources, schema.Resource{ID: id, Type: schema.TypeContainer, Image: m.Resources[0].Image})
		}
	}))
	ca := httptest.NewTLSServer(http.NotFoundHandler())
	defer ca.Close()
	document := strings.Replace(readGuideCodeBlock("and sharing\n\n```json\n"), "https://ca.example", ca.URL, 1)
	m.applyDocument(document, "--dry-run").wantExit(exitDone)
	m.applyDocument(strings.Replace(document, `"cpu"`, `"ram"`, 1)).wantExit(exitUsage).wantStderr("quota sales", "use memory")
	m.applyDocument(strings.Replace(document, `"queue"`, `"typo"`, 1)).wantExit(exitUsage).wantStderr("count worker/typo", "mail, queue")
	m.applyDocument(strings.Replace(document, `"count": 3`, `"count": 1`, 1)).wantExit(exitUsage).wantStderr("one copy shares no volume")
	m.wantRoundTrip(documentedExport())

	m.applyDocument(document).wantExit(exitDone)
	m.wantRoundTrip(strings.Split(document, "\n")...)

	m.run("assign", "worker", "--node", "n1", "--set", "threads=2").wantExit(exitDone)
	const override = `"overrides": {"n2": {"settings": {"threads": "16"}}}`
	exported := m.wantRoundTrip(`{"threads": "2"}, "heal": true, ` + override)
	m.applyDocument(strings.Replace(exported, `"heal": true, `, "", 1)).wantExit(exitDone).wantStdout("worker  no heal (was true)\n")
	m.wantRoundTrip(`{"threads": "2"}, ` + override)

	const emptied = `"environments": [], "quotas": [], "stopped": [], "counts": [], "shares": [], "shared-hosts": [], "acme": {}, "nodes"`
	original := strings.Replace(documentedExport(), `"nodes"`, emptied, 1)
	m.applyDocument(original).wantExit(exitDone)
	m.wantRoundTrip("staging", "sales", "owner", "queue", "shop.example.org")
	m.applyDocument(original, "--prune").wantExit(exitDone)
	m.wantRoundTrip(documentedExport())
	m.applyDocument(`{"schema": 1, "pools": []}`, "--prune").wantExit(exitDone).wantStdout("spare  archived", "1 removed")
}
