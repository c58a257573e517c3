//go:build compat

package compat

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// exposures returns the findings of mesh doctor about servers that are more open than in a new installation.
func (in *installation) exposures() []api.Finding {
	var check api.SelfCheck
	must(in.t, json.Unmarshal([]byte(in.runShell("mesh doctor -o json || true")), &check))
	return slices.DeleteFunc(check.Findings, func(f api.Finding) bool { return !strings.HasPrefix(f.Check, "exposure.") })
}

// checkDoctorTightensUpgradedMesh runs the fixes of mesh doctor, and checks what can be read without a credential.
func (in *installation) checkDoctorTightensUpgradedMesh() {
	t := in.t
	in.runMesh("unassign", "ledger", "--node", "second") // its host has stopped, so it cannot be deployed
	openServers := func() string {
		open := in.runShell(`. "$DIR/addresses.sh"
if git ls-remote "$git_url/apps.git" >/dev/null 2>&1; then echo git; fi
if curl -fsk --noproxy '*' "https://$address:$controller_port/metrics" >/dev/null; then echo metrics; fi`)
		url, _, _ := strings.Cut(in.databaseCredential().URL, "?")
		if exec.CommandContext(t.Context(), "psql", "-c", "SELECT 1", url+"?sslmode=disable").Run() == nil {
			open += " postgres"
		}
		return strings.Join(strings.Fields(open), " ")
	}
	startOfDatabase := func() string { return in.runSQL(in.databaseCredential().URL, "SELECT pg_postmaster_start_time()") }
	assertEqual(t, "open servers after the upgrade", openServers(), "postgres")
	testenv.Eventually(t, testenv.Timeout, "the internal ports are closed", func() bool {
		return strings.Contains(in.runMesh("network", "access"), "the internal ports are closed")
	})
	started := startOfDatabase()

	for _, finding := range in.exposures() {
		t.Log(finding.Fix)
		in.runShell(`mesh() { command mesh --yes "$@"; }; ` + finding.Fix)
	}
	if left := in.exposures(); len(left) > 0 {
		t.Errorf("findings after the fixes = %+v, want none", left)
	}
	assertEqual(t, "open servers after the fixes", openServers(), "")
	assertEqual(t, "start of the database server", startOfDatabase(), started)
	assertEqual(t, "rows over TLS", in.runSQL(in.databaseCredential().URL, "SELECT sum(n) FROM numbers"), "5050")
	in.runMesh("build", "--no-cache", "placed")
	in.runShell(`. "$DIR/addresses.sh"; mesh repo git ls-remote --exit-code "$git_url/apps.git"`)
}
