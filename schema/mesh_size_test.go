package schema

import (
	"runtime"
	"strings"
	"testing"
)

// meshWithLists returns a mesh.json in which a field has entries that each have a list of addresses.
func meshWithLists(field, entry string, entries, length int) []byte {
	list := strings.TrimSuffix(strings.Repeat(`"192.0.2.100",`, length), ",")
	all := make([]string, entries)
	for i := range all {
		all[i] = strings.NewReplacer("NAME", "m"+strings.Repeat("a", i%50)+strings.Repeat("b", i/50), "LIST", list).Replace(entry)
	}
	return []byte(`{"schema": 1, "` + field + `": [` + strings.Join(all, ",") + `]}`)
}

func TestParseMeshBoundsItsWorkOnLargeLists(t *testing.T) {
	const addresses, role = `{"target": "NAME", "from": [LIST]}`, `{"name": "NAME", "actions": [LIST]}`
	for name, c := range map[string]struct {
		text []byte
		want string // in the error
	}{
		"no address":            {meshWithLists("allowed-addresses", addresses, 1, 0), "from: has 0 entries"},
		"an empty address":      {meshWithLists("allowed-addresses", `{"target": "NAME", "from": [LIST, ""]}`, 1, 1), "from[1]: must be a non-empty string"},
		"one address too many":  {meshWithLists("allowed-addresses", addresses, 1, 5001), "from: has 5001 entries; list 1 to 5000"},
		"ten times too many":    {meshWithLists("allowed-addresses", addresses, 1, 50_000), "from: has 50000 entries"},
		"many full lists":       {meshWithLists("allowed-addresses", addresses, 199, 5000), ""},
		"too many full lists":   {meshWithLists("allowed-addresses", addresses, 200, 5000), "more than 1000000 values"},
		"other oversized lists": {meshWithLists("roles", role, 9, 100_000), "roles[8].actions: is too large"},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := ParseMesh("mesh.json", c.text)
			runtime.ReadMemStats(&after)
			if (err != nil) != (c.want != "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("error = %.300v, want %q", err, c.want)
			}
			if got := (after.TotalAlloc - before.TotalAlloc) >> 20; got > 512 {
				t.Errorf("allocated memory = %d MiB, want at most 512", got)
			}
		})
	}
}
