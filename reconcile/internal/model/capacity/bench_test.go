package capacity_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

// insertNodes inserts healthy nodes with 64 cores and 8 GPUs each directly into the database.
func (m *mesh) insertNodes(nodes int) {
	m.t.Helper()
	// Use a constant clock. The simulated one reads a table on every call, which would distort the results.
	m.exec(`CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE AS $$ SELECT '2030-01-01 00:00:00Z'::timestamptz $$`)
	m.exec(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint, platform)
SELECT 'n' || i, '10.0.0.1', int4send(i), int4send(i), i, 'linux/amd64' FROM generate_series(1, $1::int) i`, nodes)
	m.exec(`INSERT INTO mesh.node_health (node, healthy, cause) SELECT name, true, '' FROM mesh.nodes`)
	m.exec(`INSERT INTO mesh.node_capacity (node, cpu, memory, disk, reported) SELECT name, 64000, 256::bigint << 30, 0, '' FROM mesh.nodes`)
	m.exec(`INSERT INTO mesh.atoms (node, class, name) SELECT name, 'gpu', '/dev/gpu' || i FROM mesh.nodes, generate_series(1, 8) i`)
	// Analyse only the filled tables. Analysing the empty ones would produce query plans that assume they
	// stay empty.
	m.exec(`ANALYZE mesh.nodes, mesh.node_health, mesh.node_capacity, mesh.atoms`)
}

// insertFutureReservations inserts reservations of one GPU for one day, starting at least a year from now.
func (m *mesh) insertFutureReservations(reservations int) {
	m.t.Helper()
	if reservations == 0 {
		return
	}
	m.exec(`
INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, demand, seed, priority, spot, starts_at, created_by, booked_at)
SELECT 'later' || i, 'booked', '', 'default', '', false, '{}', '{}', '{}', 0, 0, false,
  mesh.mesh_now() + interval '1 year' + interval '1 day' * (i / 40000), 'b', mesh.mesh_now()
FROM generate_series(0, $1::int - 1) i`, reservations)
	m.exec(`
INSERT INTO mesh.allocations (id, reservation, node, holder, cpu, memory, disk, whole, starts_at, ends_at)
SELECT id, id, 'n' || (substr(id, 6)::int % 5000 + 1), 'reservation ' || id, 0, 0, 0, false, starts_at,
  starts_at + interval '1 day' FROM mesh.reservations WHERE id LIKE 'later%'`)
	m.exec(`
INSERT INTO mesh.bookings (allocation, atom, node, holder, starts_at, ends_at)
SELECT l.id, d.id, l.node, l.holder, l.starts_at,
  l.ends_at FROM mesh.allocations l JOIN mesh.atoms d ON d.node = l.node AND d.class = 'gpu' AND d.name = '/dev/gpu' || (substr(l.id, 6)::int / 5000 % 8 + 1)
WHERE l.id LIKE 'later%'`)
	m.exec(`ANALYZE`)
}

// BenchmarkReserve makes 16 concurrent API calls that create reservations in a mesh of 5,000 nodes. Each case
// runs twice: on an empty mesh, and with 100,000 future reservations already booked.
func BenchmarkReserve(b *testing.B) {
	for _, later := range []int{0, 100_000} {
		for name, in := range map[string]api.ReservationIn{"plain": coresRequest(1), "for a day": coresRequest(1), "a device for a day": gpuRequest(1)} {
			if name != "plain" {
				in.Wanted.To = simulator.Start.Add(24 * time.Hour)
			}
			m := newMesh(b, nil) // a new mesh per case, so that earlier bookings do not slow it down
			m.insertNodes(5000)
			m.insertFutureReservations(later)
			b.Run(fmt.Sprintf("%s/nodes=5000/later=%d", name, later), func(b *testing.B) {
				b.SetParallelism(16 / runtime.GOMAXPROCS(0))
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if r, err := api.ReservationCreate.Do(b.Context(), m, in); err != nil || r.State != api.ReservationBooked {
							b.Errorf("%s: %s, %v", r.State, r.Reason, err)
							return
						}
					}
				})
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "booked/s")
			})
		}
	}
}
