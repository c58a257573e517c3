package releases_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestWorkOfADeletedReleaseEnds(t *testing.T) {
	l := newDeployedLab(t)
	c := l.Host.Context()
	l.check(c.Transact(t.Context(), func(tx pgx.Tx) error { return c.Work.EnqueueMany(t.Context(), tx, "release", []string{"125"}) }))
	testenv.Eventually(t, time.Minute, "the work has ended", func() bool {
		var queued bool
		l.check(l.Pool.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM mesh.work WHERE kind = 'release' AND key = '125')`).Scan(&queued))
		return !queued
	})
}
