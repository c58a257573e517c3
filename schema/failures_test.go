package schema

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestFailuresIgnoreTheMessages(t *testing.T) {
	resources := []ResourceStatus{{ID: "web/a", Message: "rolled back: unhealthy"}, {ID: "db/b"}}
	for name, c := range map[string]struct {
		cause, section string
		want           Failures
	}{
		"any wording":         {"it is down", `{"resource":"db/b","rolledBack":["db/b"]}`, Failures{"db/b", []string{"db/b"}}},
		"misleading messages": {"web/a: unhealthy", `{}`, Failures{}},
		"cleared cause":       {"", `{"resource":"db/b"}`, Failures{}},
	} {
		report := Report{Cause: c.cause, Resources: resources}
		report.Inventory = map[string]json.RawMessage{InventoryFailures: json.RawMessage(c.section)}
		if got := report.Failures(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: failures = %+v, want %+v", name, got, c.want)
		}
	}
}
