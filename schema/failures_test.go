package schema

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestFailuresAreInferredOnlyForOlderHosts(t *testing.T) {
	resources := []ResourceStatus{
		{ID: "web/a", Message: "rolled back: unhealthy"},
		{ID: "web/b", Message: "put back: unhealthy"},
		{ID: "web/c", Message: "put back with web/b"},
		{ID: "db/a", Message: "rolled back 3 transactions"},
		{ID: "db/b"},
	}
	inferred := []string{"web/a", "web/b", "web/c"}
	for name, c := range map[string]struct {
		cause, section string
		want           Failures
	}{
		"older host":                 {"web/a: unhealthy: status 500", "", Failures{"web/a", inferred}},
		"older host, node's failure": {"open /var/lib/mesh: disk full", "", Failures{"", inferred}},
		"older host, refusal":        {"declaration refused: web/a: unknown field", "", Failures{"", inferred}},
		"any wording":                {"it is down", `{"resource":"db/b","rolledBack":["db/b"]}`, Failures{"db/b", []string{"db/b"}}},
		"misleading messages":        {"web/a: unhealthy", `{}`, Failures{}},
		"cleared cause":              {"", `{"resource":"db/b"}`, Failures{}},
	} {
		report := Report{Cause: c.cause, Resources: resources}
		if c.section != "" {
			report.Inventory = map[string]json.RawMessage{InventoryFailures: json.RawMessage(c.section)}
		}
		if got := report.Failures(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: failures = %+v, want %+v", name, got, c.want)
		}
	}
}
