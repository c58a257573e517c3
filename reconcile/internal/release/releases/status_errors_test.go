package releases_test

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (l *lab) summary(module string) api.ModuleSummary {
	return reconciletest.Do(l.Mesh, api.ModuleOverview, api.ModuleOverviewIn{Search: module}).Modules[0]
}

func TestErrorsAfterAReleaseMakeAModuleFailing(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.log = nil
	l.reportErrors(map[string]errorrate.Status{"2": {Verdict: errorrate.Worse, Outage: errorrate.Counts{Requests: 300, Errors: 290}}})
	l.apply(l.lastPushed("n2"))
	m := l.summary("blog")
	if m.State != api.ModuleFailing || m.Problem.Fault.Reason != schema.FaultServerErrors || !strings.Contains(m.Problem.Cause, "290 of 300") {
		t.Errorf("state = %s, problem = %+v, want it failing with the counts", m.State, m.Problem)
	}
	if want := "blog v2, is the cause: mesh rollback blog"; !strings.Contains(m.Next, want) {
		t.Errorf("next = %q, want %q", m.Next, want)
	}
	l.Transact(func(tx pgx.Tx) error {
		return l.Host.Context().Work.Enqueue(t.Context(), tx, "module.health", "all", time.Time{})
	})
	reconciletest.Until(t, "module.failing is published", func() (published bool) {
		l.check(l.Pool.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM mesh.outbox WHERE type = 'module.failing' AND subject = 'module/blog')`).Scan(&published))
		return published
	})
	l.wantLog("")
}

func TestPendingConfigIsBehindAndARollbackIsNot(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql", Node: "n1"})
	reconciletest.Do(l.Mesh, api.ConfigChange, api.ConfigChangeIn{Module: "wiki", Set: map[string]string{"NOTE": "pending"}})
	l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantBehindModules("shop", "wiki")
	if m := l.summary("wiki"); m.Health != api.HealthBehind || !m.Behind {
		t.Errorf("wiki = %+v, want it behind", m)
	}
	if m := l.summary("blog"); !m.RolledBack || m.Behind || m.Deployed.Commit.Hash != reconciletest.Hex40("blog1") {
		t.Errorf("blog = %+v, want it rolled back to the first commit, and not behind", m)
	}
}
