package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestOperatorRemovalListsWhatThePersonLeaves(t *testing.T) {
	m := newMeshWithShop(t)
	file := filepath.Join(t.TempDir(), "leaver.json")
	as := " --context " + file
	for _, command := range []string{
		"operator add leaver --role admin --out " + file,
		"operator add bo --role viewer --out -",
		"config set blog API_KEY=" + secretValue,
		"config set shop UNREAD=" + secretValue,
		"operator add spare --role maintainer --on module/shop --out -" + as,
		"operator grant bo admin --on module/shop" + as,
		"oidc grant friends admin" + as,
		"webhook add " + newReceiverURL(t) + " --format slack" + as,
		"config set shop LEFT=behind" + as,
		"config get blog API_KEY" + as,
		"backup key" + as,
	} {
		m.run(strings.Fields(command)...).wantExit(exitDone)
	}
	m.runWithInput(t.Context(), secretValue, nil, strings.Fields("secret give shop licence"+as)...).wantExit(exitDone)
	m.Transact(func(tx pgx.Tx) error { // a real stream needs a host
		record := extension.AuditRecord{Caller: "leaver", Method: "tunnels/database", Resources: []string{"module/shop"}, Outcome: extension.AuditDone}
		return extension.Audit(t.Context(), tx, record)
	})

	m.run("operator", "rm", "bo", "--dry-run").wantExit(exitDone).wantStdout("found nothing")
	m.run("operator", "rm", "leaver").wantExit(exitUsage).wantStderr("leaver leaves behind")
	out := m.run("operator", "rm", "leaver", "-y").wantExit(exitDone).wantStdout("removed operator leaver").wantStderr(
		"mesh operator token spare", "mesh operator revoke 'bo' admin --on 'module/shop'", "mesh oidc revoke 'friends' admin", "mesh webhook rm",
		"mesh config unset shop LEFT", "blog: may know API_KEY", "mesh secret ls shop", "database shop: read its login", "mesh backup key --replace")
	if strings.Contains(out.stderr, secretValue) || strings.Contains(out.stderr, "UNREAD") {
		t.Errorf("the list has a secret, or a variable that was not read:\n%s", out.stderr)
	}

	for _, command := range []string{"operator token spare --out -", "operator revoke bo admin --on module/shop", "config unset shop LEFT"} {
		m.run(strings.Fields(command)...).wantExit(exitDone)
	}
	left := m.run("operator", "rm", "leaver", "--dry-run").wantExit(exitDone).wantStdout("mesh webhook rm").wantStderr("no operator leaver").stdout
	for _, replaced := range []string{"token spare", "role bo", "LEFT"} {
		if strings.Contains(left, replaced) {
			t.Errorf("the list still has %q:\n%s", replaced, left)
		}
	}
}

func TestOperatorRemovalNeedsNoAdministrator(t *testing.T) {
	m := newMesh(t)
	file := filepath.Join(t.TempDir(), "hr.json")
	m.run("role", "put", "people", "mesh:iam:*").wantExit(exitDone)
	m.run("operator", "add", "hr", "--role", "people", "--out", file).wantExit(exitDone)
	m.run("operator", "add", "intern", "--role", "people", "--out", "-").wantExit(exitDone)
	m.run("--context", file, "operator", "rm", "intern", "-y").wantExit(exitDone).wantStderr("hr is not an administrator")
}
