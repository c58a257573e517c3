package capacity_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// stopControllerUntil simulates an outage of the controller, after which the nodes report again.
func (m *mesh) stopControllerUntil(end time.Time) {
	m.Kill(m.Hosts[0])
	m.Advance(end.Sub(m.Now()))
	m.AddController()
	m.sendReports()
}

// usageEvents returns the ID and the core-hours of each usage.recorded.
func (m *mesh) usageEvents() []string {
	m.t.Helper()
	rows, _ := m.Store.Query(m.t.Context(), `
SELECT format('%s=%s', data ->> 'id', (data -> 'used' ->> 'cpu')::float8 / 1000) FROM mesh.outbox WHERE type = 'usage.recorded' ORDER BY id`)
	events, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		m.t.Fatal(err)
	}
	return events
}

func (m *mesh) exportedCoreHours(from, to time.Time) (all []string) {
	m.t.Helper()
	for _, usage := range mustCall(m, api.CapacityExport, api.UsageExportIn{AllTenants: true, From: from, To: to}).Tenants {
		all = append(all, fmt.Sprint(usage.Tenant, "=", usage.Used["cpu"]/1000))
	}
	return all
}

func (m *mesh) reserveCoresFor(tenant string, cores int64, end time.Time) api.Reservation {
	in := coresRequest(cores)
	in.Wanted.Tenant, in.Wanted.To = tenant, end
	return m.reserve(in)
}

var february = time.Date(2030, 2, 1, 0, 0, 0, 0, time.UTC)

func TestUsageAddsUpAcrossOutageAtEndOfMonth(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.stopControllerUntil(february.Add(-90 * time.Minute))
	m.addNode("n1", 0, nil)
	acme := m.reserveCoresFor("acme", 2, time.Time{})
	m.reserveCoresFor("brief", 4, february.Add(15*time.Minute)) // expires during the outage
	m.reserveCoresFor("", 1, february)
	m.advanceClockWithHeartbeats(6 * time.Minute)
	m.stopControllerUntil(february.Add(90 * time.Minute))
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: acme.ID})
	m.Advance(time.Minute)

	want := []string{
		"acme/2030-01-31T22:00:00Z=1", "brief/2030-01-31T22:00:00Z=2", "acme/2030-01-31T23:00:00Z=2", "brief/2030-01-31T23:00:00Z=4",
		"acme/2030-02-01T00:00:00Z=2", "brief/2030-02-01T00:00:00Z=1",
	}
	expectEqual(t, "events after the outage", m.usageEvents(), want)
	m.stopControllerUntil(february.Add(130 * time.Minute))
	expectEqual(t, "events after the last hour", m.usageEvents(), append(want, "acme/2030-02-01T01:00:00Z=1"))

	for _, stored := range []string{"hours", "days"} {
		expectEqual(t, "January in "+stored, m.exportedCoreHours(february.AddDate(0, -1, 0), february), []string{"=1.5", "acme=3", "brief=6"})
		expectEqual(t, "February in "+stored, m.exportedCoreHours(february, february.AddDate(0, 1, 0)), []string{"acme=3", "brief=1"})
		m.stopControllerUntil(m.Now().AddDate(0, 0, 9))
	}
	expectEqual(t, "records after the rollup", m.queryInt(`SELECT count(*) FROM mesh.capacity_usage WHERE tenant = 'acme' AND what = 'cpu'`), 2)
}

func TestUsageIsPublishedByHourAfterOutageOfTenDays(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.reserveCoresFor("acme", 1, time.Time{})
	m.advanceClockWithHeartbeats(6 * time.Minute)
	m.stopControllerUntil(m.Now().AddDate(0, 0, 10))
	m.inTx(func(tx pgx.Tx) error {
		return m.Context().Work.Enqueue(t.Context(), tx, "capacity.rollup", "all", time.Time{})
	})
	m.Advance(30 * time.Second)
	events := m.usageEvents()
	expectEqual(t, "number of events", len(events), 240)
	for _, event := range events {
		expectEqual(t, "core-hours in "+event, event[len("acme/2030-01-01T00:00:00Z"):], "=1")
	}
}

func TestHourIsNotPublishedWhileReservationIsUncounted(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	locked := m.reserveCoresFor("acme", 1, time.Time{})
	m.reserveCoresFor("acme", 2, time.Time{})
	m.advanceClockWithHeartbeats(6 * time.Minute)
	tx, err := m.Store.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `SELECT FROM mesh.reservations WHERE id = $1 FOR UPDATE`, locked.ID); err != nil {
		t.Fatal(err)
	}
	m.stopControllerUntil(m.Now().Add(time.Hour))
	expectEqual(t, "events while a reservation is locked", m.usageEvents(), nil)
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.advanceClockWithHeartbeats(6 * time.Minute)
	expectEqual(t, "events", m.usageEvents(), []string{"acme/2030-01-01T00:00:00Z=3"})
}

func TestUsageFollowsChangedStartTime(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	start := m.Now()
	for module, hours := range map[string][]int{"later": {1, 3}, "earlier": {3, 1}} {
		m.recordBuild(module, nil)
		for _, from := range hours {
			wanted := coresRequest(1).Wanted
			wanted.From = start.Add(time.Duration(from) * time.Hour)
			mustCall(m, api.PlacementPut, api.PlaceIn{Module: module, Tenant: module, Wanted: &wanted})
		}
	}
	m.stopControllerUntil(start.Add(4 * time.Hour))
	expectEqual(t, "core-hours", m.exportedCoreHours(start, m.Now()), []string{"earlier=3", "later=1"})
}
