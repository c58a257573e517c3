package reconciletest

// ReportUsage adds resource use to the stored report of every node. A node uses 1 of 4 cores, 2 of 8 GiB of memory and
// 60 of 100 GiB of disk. Each container and service uses 0.05 cores and 64 MiB, with limits of 0.5 cores and 256 MiB.
func (m *Mesh) ReportUsage() {
	m.T.Helper()
	_, err := m.Pool.Exec(m.T.Context(), `
UPDATE mesh.reports SET body = jsonb_set(body, '{inventory}', coalesce(body->'inventory', '{}') || jsonb_build_object(
  'capacity', '{"cpu": 4000, "memory": 8589934592, "disk": 107374182400}'::jsonb,
  'usage', '{"cpu": 1000, "cpuMinute": 1000, "memory": 2147483648, "disk": 64424509440}'::jsonb || jsonb_build_object('workloads', (
    SELECT jsonb_object_agg(r->>'id', '{"cpu": 50, "memory": 67108864, "cpuLimit": 500, "memoryLimit": 268435456}'::jsonb)
    FROM jsonb_array_elements(body->'resources') AS r WHERE r->>'type' IN ('container', 'service')))))`)
	if err != nil {
		m.T.Fatal(err)
	}
}
