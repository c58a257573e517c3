package main

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// newSeededOperator returns an operator of a [reconciletest.Seeded] mesh. Without grants, it has all permissions.
func newSeededOperator(t testing.TB, nodes, modules int, grants ...api.Grant) *operator {
	m := reconciletest.Seeded(t, nodes, modules)
	m.ReportUsage()
	o := newOperator(t, m.Handler())
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", o.file.Token) })
	if len(grants) > 0 {
		o.file.Token = reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "max", Grants: grants}).Token
		o.saveContext(o.file)
	}
	return o
}

func TestLimitedOperatorReadsOwnModule(t *testing.T) {
	const own = "app-0005"
	o := newSeededOperator(t, 3, 6, api.Grant{Role: "viewer", Scope: "module/" + own})
	for _, args := range [][]string{
		{"status"}, {"status", own}, {"ps"}, {"module", "ls"}, {"module", "show", own}, {"builds"}, {"builds", "show", own},
		{"why", own}, {"graph"}, {"route", "ls"}, {"job", "ls"}, {"node", "show", "node-0000"},
	} {
		if r := o.run(args...); r.code != 0 || !strings.Contains(r.stdout, own) || strings.Contains(r.stdout, "app-0000") {
			t.Errorf("mesh %v exited with %d and printed:\n%s%s\nwant only %s", args, r.code, r.stdout, r.stderr, own)
		}
	}
	o.run("history", own).wantExit(0).wantStdout("deploy", "succeeded")
	o.run("why", "app-0000").wantExit(exitFailed).wantStderr("max lacks permission mesh:modules:read on module/app-0000")
}

// BenchmarkStatus measures the whole command, over HTTPS, with 1,000 nodes and 1,000 modules.
func BenchmarkStatus(b *testing.B) {
	o := newSeededOperator(b, 1000, 1000)
	o.run("status").wantExit(0).wantStdout(reconciletest.SeededModule(999))
	for b.Loop() {
		o.run("status").wantExit(0)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
}
