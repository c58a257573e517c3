package builds_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestDoctorWarnsAboutAnOldReleaseUntilTheNextIsBuilt(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	for _, step := range []struct {
		version     string
		days        int
		built, want bool
	}{{"1", 170, true, false}, {"2", 190, true, true}, {"3", 0, false, true}, {"4", 0, true, false}} {
		m.Source("controller", step.version)
		_, err := m.Pool.Exec(t.Context(), `INSERT INTO catalogue.commits (hash, subject, author, committed_at) VALUES ($1, '', '', now() - make_interval(days => $2))`,
			reconciletest.Hex40("controller"+step.version), step.days)
		if err != nil {
			t.Fatal(err)
		}
		if step.built {
			m.Hold(reconciletest.Result(reconciletest.Manifest("controller", step.version, reconciletest.Current)))
		}
		findings := reconciletest.Do(m, api.SystemSelfCheck, api.None{}).Findings
		if got := slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Check == "release.old" }); got != step.want {
			t.Errorf("%+v: findings = %+v", step, findings)
		}
	}
}
