package main

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestAuditLogRecordsHowACallEnded(t *testing.T) {
	m := newShopMesh(t)
	m.run("deploy", "shop", "-y").wantExit(exitDone)
	m.run("role", "put", "granter", "mesh:iam:*").wantExit(exitDone)
	qa := m.addOperator("qa", "--role", "deployer", "--on", "module/shop")
	qa.run("call", "releases/start", `{"module":"shop","place":{"module":"shop","settings":{"mode":"x"}}}`).wantExit(exitFailed)
	qa.run("call", "releases/watch", `{"id":999}`).wantExit(exitFailed)
	m.run("call", "releases/start", `{"module":"absent"}`).wantExit(exitFailed)
	m.addOperator("hr", "--role", "granter").run("operator", "grant", "hr", "admin").wantExit(exitFailed)

	var got []string
	for _, r := range slices.Backward(decodeOutput[api.AuditListOut](m.run("audit", "ls", "-o", "json").wantExit(exitDone)).Records) {
		if r.Method == "releases/start" || r.Outcome == api.CodeForbidden {
			got = append(got, r.Caller+" "+r.Method+" "+r.Outcome)
		}
	}
	want := []string{
		"anna releases/start BEGUN", "anna releases/start DONE",
		"qa releases/start BEGUN", "qa releases/start FORBIDDEN", "qa releases/watch FORBIDDEN",
		"anna releases/start BEGUN", "anna releases/start FAILED",
		"hr operators/grant FORBIDDEN",
	}
	if !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
	m.run("audit", "verify").wantExit(exitDone).wantStdout("0 problems")
}
