package placeflags

import "testing"

func TestUntilAndToSetTheSameTime(t *testing.T) {
	t.Parallel()
	const end = "2040-01-31T08:00:00Z"
	for name, flags := range map[string]RequirementFlags{"--until": {until: end}, "--to": {to: end}} {
		if got, err := flags.ParseRequirements(); err != nil || got.To.Year() != 2040 {
			t.Errorf("end with %s = %v, %v, want %s", name, got.To, err, end)
		}
	}
}
