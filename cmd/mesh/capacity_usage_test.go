package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestCapacityUsageExportsCSV(t *testing.T) {
	m := newMesh(t)
	start := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -20)
	_, err := m.Pool.Exec(t.Context(), `
INSERT INTO mesh.capacity_usage (tenant, what, at, amount) VALUES ('acme', 'cpu', $1, 1500 * 3600), ('acme', 'memory', $1, 2e9 * 3600),
  ('=1+1', 'gpu', $1, 900), ('', 'gpu', $1, 3600), ('acme', 'cpu', $1::timestamptz + interval '24 hours', 3600)`, start)
	if err != nil {
		t.Fatal(err)
	}
	since, until := start.Format(time.RFC3339), start.AddDate(0, 0, 1).Format(time.RFC3339)
	usage := func(args ...string) result {
		return m.run(append([]string{"capacity", "usage", "--since", since, "--until", until}, args...)...)
	}
	want := fmt.Sprintf(`tenant,resource,amount,unit,since,until
"","gpu",1.000000,hours,%[1]s
"'=1+1","gpu",0.250000,hours,%[1]s
"acme","cpu",1.500000,core hours,%[1]s
"acme","memory",2.000000,GB hours,%[1]s
`, since+","+until)
	if got := usage("--all-tenants", "--csv").wantExit(exitDone); got.stdout != want || got.stderr != "" {
		t.Errorf("output = %s%s, want %s", got.stdout, got.stderr, want)
	}
	if got := usage("--tenant", "acme").wantExit(exitDone).wantStdout("1.5 core hours").stdout; strings.Contains(got, "gpu") {
		t.Errorf("usage of acme = %s, want no other tenant", got)
	}
	usage("--since", start.Add(5*time.Hour).Format(time.RFC3339)).wantExit(exitUsage).wantStderr("use " + since)
	usage("--since", "500h", "--until", "", "--csv").wantExit(exitDone).wantStderr("the period is ")
	usage("--until", "-2h").wantExit(exitDone).wantStderr("not fully recorded yet")
	usage("--until", since).wantExit(exitUsage).wantStderr("must end after it starts")
	usage("--until", "february").wantExit(exitUsage).wantStderr("--until february: expected")
	usage("--all-tenants", "--tenant", "acme").wantExit(exitUsage).wantStderr("either one tenant or all")
	usage("--csv", "-o", "json").wantExit(exitUsage)
}
